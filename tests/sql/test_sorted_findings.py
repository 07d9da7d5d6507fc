"""Plans sort the findings into changed, adopted and tolerated ones."""

import pytest

from tests.support.states.findings import ANYWHERE, Team, aws, port

TYPE = "google_container_node_pool"  # kl.tolerated_fields has its node_count and its version
A, B = f"{TYPE}.a", f"{TYPE}.b"
GROWN = "node_count 1 -> 2"
UNKNOWN = {"(unknown)": True}


def thing(address=A, **values):
    return aws(address, **{"id": "a", "node_count": 1, "version": "old"} | values)


def setting(**arguments):
    """Return the plan of a block that sets these arguments, and leaves the others."""
    return lambda start: start | arguments


@pytest.fixture
def team(backend):
    team = Team(backend)
    team.apply(thing())
    return team


def apply_another(team, *resources):
    team.apply(*resources, aws(B))


@pytest.mark.parametrize(
    ("plan", "before", "after"),
    [
        (setting(node_count=1), "changed", "changed"),
        (setting(node_count=3), "changed", "changed"),
        (setting(node_count=UNKNOWN), "changed", "changed"),
        (lambda _: None, "changed", "changed"),
        (setting(node_count=2), "changed", "settled"),
        (setting(), "tolerated", "tolerated"),
        (lambda start: {"node_count": max(start["node_count"], 1.5)}, "tolerated", "tolerated"),
    ],
)
def test_the_plans_decide_the_kind(team, plan, before, after):
    team.refresh(thing(node_count=2))
    assert team.sort(plan) == {A: before}
    apply_another(team, thing(node_count=2))
    assert team.sort(plan) == {A: after}


@pytest.mark.variant
def test_a_plan_that_unsets_a_computed_argument_undoes_it(team):
    team.describe(
        TYPE, attributes=[{"name": "open", "type": "bool", "optional": True, "computed": True}]
    )
    team.apply(thing(open=False))
    team.refresh(thing(open=True))
    assert team.sort(setting(open=False)) == {A: "changed"}


@pytest.mark.variant
def test_unknown_effective_tags_may_undo_a_removed_tag(team):
    team.apply(thing(tags={}, tags_all={"team": "a"}))
    team.refresh(thing(tags={}, tags_all={}))
    assert team.sort(setting(tags_all=UNKNOWN)) == {A: "changed"}


@pytest.mark.variant
def test_only_a_field_of_the_table_is_tolerated(team):
    def cluster(count, size, zone):
        pool = [{"node_count": count, "vm_size": size, "zone": zone}]
        return aws("azurerm_kubernetes_cluster.a", default_node_pool=pool)

    team.apply(cluster(1, "s", 1))
    team.refresh(cluster(2, "m", 2))
    team.sort(lambda start: {"default_node_pool": [start["default_node_pool"][0] | {"zone": 1}]})
    assert {
        row["summary"].partition(".")[2]: (row["drift_kind"], row["is_hidden_from_plan"])
        for row in team.call("list_findings")
    } == {
        "node_count 1 -> 2": ("tolerated", True),
        'vm_size "s" -> "m"': ("changed", True),
        "zone 1 -> 2": ("changed", False),
    }
    (row,) = team.call("list_drift")
    assert row["drift_kind"] == "changed"
    assert [change.get("tolerated") for change in row["changes"]] == [None, None, True]


@pytest.mark.variant
def test_a_dynamic_value_is_tolerated_only_while_all_of_its_drift_is(team):
    def manifest(**spec):
        return aws("kubernetes_manifest.a", object={"type": "any", "value": {"spec": spec}})

    def night(**spec):
        team.refresh(manifest(**spec))
        team.sort(setting())
        return list(team.kinds().values()), len(team.news())

    team.apply(manifest())
    assert night(replicas=2) == (["tolerated"], 1)
    assert night(replicas=3) == (["tolerated"], 0)
    team.apply(manifest(replicas=3, image="v2"))
    assert night(replicas=4, image="v2") == (["tolerated"], 0)
    assert night(replicas=4, image="v2", paused=True) == (["changed"], 1)
    assert night(replicas=5, image="v2", paused=True) == (["changed"], 0)
    team.call("accept_drift", addresses=["kubernetes_manifest.a"], reason="agreed")
    assert night(replicas=6, image="v2", paused=True) == (["tolerated"], 0)


@pytest.mark.variant
@pytest.mark.parametrize(("arguments", "news"), [([], ["role"]), (["role"], [])])
def test_an_apply_that_stores_a_second_value_ends_it_only_if_its_block_sets_it(
    team, arguments, news
):
    team.apply(thing(role=""))
    team.refresh(thing(role="logs"))
    team.sort(setting())
    team.news()
    team.apply(thing(role="admin"))
    team.blocks[A] = arguments
    team.refresh()
    assert team.news() == news
    assert team.findings() == ['role "" -> "admin"'] * len(news)


def test_the_table_is_short_and_gives_reasons(team):
    ((rows, reasons),) = team.backend.rows(
        "select count(*), count(reason) from kl.tolerated_fields"
    )
    assert 0 < reasons == rows < 40


@pytest.mark.variant
def test_a_field_of_the_table_is_named_once_without_a_plan(team):
    def night(**values):
        team.refresh(thing(**values), in_root=False)
        return team.news()

    assert night(node_count=2) == ["node_count 1 → 2"]
    assert [night(node_count=count) for count in (3, 1, 4)] == [[]] * 3
    assert team.kinds() == {"node_count 1 -> 4": "changed"}
    team.sort(setting(node_count=1))
    assert team.news() == ["node_count 1 → 4"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plan", "kind", "hidden"),
    [
        (setting(), "changed", [True]),
        (setting(disks=[]), "changed", [False]),
        (lambda start: {"disks": start["disks"] or [{"name": "a", "id": UNKNOWN}]}, "settled", []),
    ],
)
def test_a_plan_may_know_only_a_part_of_an_element(team, plan, kind, hidden):
    team.apply(thing(disks=[]))
    team.refresh(thing(disks=[{"name": "a", "id": "d-1"}]))
    apply_another(team, thing(disks=[{"name": "a", "id": "d-1"}]))
    assert team.sort(plan) == {A: kind}
    assert [row["is_hidden_from_plan"] for row in team.call("list_findings")] == hidden


@pytest.mark.variant
def test_only_a_finding_that_the_first_plan_leaves_needs_the_second(team):
    team.refresh(thing(node_count=2))
    (row,) = team.call("findings_to_plan")
    assert (row["live"], row["earlier"]) == ({"node_count": 2}, {"node_count": 1})
    for node_count, is_needed in ((2, True), (1, False)):
        plans = {A: {"reading": row["reading"], "from_live": {"node_count": node_count}}}
        (result,) = team.call("sort_findings", plans=plans)
        assert (result["kind"], result["needs_second_plan"]) == ("changed", is_needed)


@pytest.mark.variant
def test_a_plan_from_an_outdated_reading_is_not_used(team):
    team.refresh(thing(node_count=2))
    assert team.sort(setting(), reading=0) == {}


@pytest.mark.variant
def test_a_failed_refresh_is_planned_from_what_it_has_read(team):
    apply_another(team, thing())
    team.refresh(thing(node_count=2), unread=[B])
    assert team.sort(setting()) == {A: "tolerated"}


@pytest.mark.variant
def test_without_a_plan_a_finding_keeps_its_kind_and_says_why(team):
    def problems():
        return [(row["drift_kind"], row["plan_problem"]) for row in team.call("list_findings")]

    team.refresh(thing(node_count=2), in_root=False)
    assert problems() == [("changed", "it needs a refresh in the root module")]
    team.sort(setting(), inputs="1")
    team.refresh(thing(node_count=3), in_root=False)
    assert problems() == [("tolerated", None)]

    (row,) = team.call("findings_to_plan")
    team.call(
        "sort_findings", plans={A: {"reading": row["reading"], "inputs": "2", "problem": "no"}}
    )
    assert problems() == [("tolerated", "no")]
    assert team.call("findings_to_plan")[0]["inputs"] is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plan", "reads_data", "holds", "holds_after_apply"),
    [
        (setting(), False, True, True),
        (setting(), True, False, False),
        (setting(node_count=1), True, True, True),
        (setting(node_count=2), False, True, False),
    ],
)
def test_when_a_plan_still_holds(team, plan, reads_data, holds, holds_after_apply):
    def inputs():
        return team.call("findings_to_plan")[0]["inputs"]

    team.refresh(thing(node_count=2))
    team.sort(plan, inputs="1", reads_data=reads_data)
    team.refresh()
    assert (inputs() == "1") == holds
    apply_another(team, thing(node_count=2))
    assert (inputs() == "1") == holds_after_apply
    team.refresh(thing(node_count=3))
    assert inputs() is None


def test_tolerated_drift_is_not_counted_but_is_current(team):
    team.refresh(thing(version="new"))
    apply_another(team, thing(version="new"))
    team.refresh(thing(version="new", node_count=2))
    team.sort(setting(version="old"))
    current = "select drift_kind from kl.current_resource_drift where state_name = %(name)s"
    assert team.backend.rows(current) == [("changed",)]
    team.refresh(thing(node_count=2))
    assert team.backend.rows(current) == [("changed",)]
    assert [row["drift_kind"] for row in team.call("list_drift")] == ["tolerated"]
    assert not any(row["drifted"] for row in team.call("count_resources"))


@pytest.mark.variant
def test_a_tolerated_field_is_named_only_the_first_time(team):
    def night(address=A, plan=None, **values):
        team.refresh(thing(address, **values))
        team.sort(plan or setting())
        return team.news()

    assert night(node_count=2) == ["node_count 1 → 2"]
    assert [night(node_count=node_count) for node_count in (3, 1, 2, 1)] == [[]] * 4
    team.call("move_resources", moves=[{"address": A, "to": B}], apply=True)
    prune = "select from kl.prune_state(%(name)s, '0 seconds', true)"
    team.backend.server.rows(prune, name=team.backend.name)
    assert night(B, node_count=4, version="new") == ["version"]
    assert night(B, setting(node_count=1), node_count=4, version="new") == ["node_count 1 → 4"]
    assert night(B, setting(node_count=1), node_count=4, version="new") == []


@pytest.mark.slow
def test_a_field_that_no_message_has_named_is_still_news(team):
    for node_count in (2, 1, 2):
        team.refresh(thing(node_count=node_count))
        team.sort(setting())
    assert team.news() == ["node_count 1 → 2"]


@pytest.mark.variant
def test_an_ignore_rule_covers_a_tolerated_finding_while_it_lasts(team):
    team.refresh(thing(node_count=2))
    team.sort(setting())
    team.call("ignore_drift", address=A, attribute="node_count", reason="expected")
    assert team.kinds() == {}
    team.call("remove_drift_rule", address=A, attribute="node_count")
    assert team.kinds() == {GROWN: "tolerated"}


@pytest.mark.variant
def test_a_plan_that_overwrites_tolerated_drift_is_a_revert(team):
    team.refresh(thing(node_count=2))
    team.sort(setting())
    change = {
        "address": A,
        "type": TYPE,
        "current": {"node_count": 2},
        "planned": {"node_count": 1},
    }
    assert team.call("reverted_drift", changes=[change]) == [
        {"address": A, "attribute": "node_count"}
    ]


@pytest.mark.variant
@pytest.mark.parametrize(("arguments", "is_planned"), [([], False), (["ingress"], True)])
def test_a_shared_argument_is_never_tolerated(team, arguments, is_planned):
    def group(*ports):
        return aws("aws_security_group.web", id=team.backend.name, ingress=list(map(port, ports)))

    team.blocks["aws_security_group.web"] = arguments
    team.apply(group())
    team.refresh(group(22))
    assert team.call("findings_to_plan") == []
    apply_another(team, group(22))
    assert bool(team.sort(setting())) == is_planned
    assert team.kinds() == {f"ingress + tcp 22 {ANYWHERE}": "changed"}
    assert bool(team.sort(setting(ingress=[port(22)]))) == is_planned
    assert bool(team.findings()) != is_planned


@pytest.mark.variant
def test_the_worst_news_comes_first_and_like_news_shares_a_line(team):
    def everything(days, node_count, *ports):
        logs = [aws(f"aws_log.l{no}", days=days) for no in range(3)]
        ingress = list(map(port, ports))
        return (
            *logs,
            thing(node_count=node_count),
            aws("aws_security_group.web", id=team.backend.name, ingress=ingress),
        )

    team.apply(*everything(1, 1))
    team.refresh(*everything(2, 2, 22, 23))
    team.sort(setting(days=1))
    lines = {}
    for row in team.call("drift_news"):
        lines.setdefault(row["line"], []).append(row["change"])
    first, second, *others = (lines[number] for number in sorted(lines))
    assert {*first, *second} == {f"ingress + tcp {no} {ANYWHERE}" for no in (22, 23)}
    assert others == [["days 1 → 2"] * 3, ["node_count 1 → 2"]]
