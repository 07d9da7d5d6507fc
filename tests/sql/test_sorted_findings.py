"""Plans sort the findings into changed, adopted and tolerated ones."""

import pytest

from tests.support.findings import ANYWHERE, Team, aws, port

A, B = "x_thing.a", "x_thing.b"
GROWN = "size 1 -> 2"
UNKNOWN = {"(unknown)": True}


def thing(address=A, **values):
    return aws(address, **{"id": "a", "size": 1, "note": "old"} | values)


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
        (setting(size=1), "changed", "changed"),
        (setting(size=3), "changed", "changed"),
        (setting(size=UNKNOWN), "changed", "changed"),
        (lambda _: None, "changed", "changed"),
        (setting(size=2), "changed", "settled"),
        (setting(), "tolerated", "tolerated"),
        (lambda start: {"size": max(start["size"], 1.5)}, "tolerated", "tolerated"),
    ],
)
def test_the_plans_decide_the_kind(team, plan, before, after):
    team.refresh(thing(size=2))
    assert team.sort(plan) == {A: before}
    apply_another(team, thing(size=2))
    assert team.sort(plan) == {A: after}


def test_a_plan_that_unsets_a_computed_argument_undoes_it(team):
    team.describe(attributes=[{"name": "open", "type": "bool", "optional": True, "computed": True}])
    team.apply(thing(open=False))
    team.refresh(thing(open=True))
    assert team.sort(setting(open=False)) == {A: "changed"}


def test_unknown_effective_tags_may_undo_a_removed_tag(team):
    team.apply(thing(tags={}, tags_all={"team": "a"}))
    team.refresh(thing(tags={}, tags_all={}))
    assert team.sort(setting(tags_all=UNKNOWN)) == {A: "changed"}


def test_each_field_has_its_own_kind(team):
    def check(path, code):
        return [{"path": path, "code": code}]

    team.apply(thing(check=check("/a", 200)))
    team.refresh(thing(check=check("/b", 499)))
    team.sort(lambda start: {"check": check("/a", start["check"][0]["code"])})
    assert team.kinds() == {
        'check[0].path "/a" -> "/b"': "changed",
        "check[0].code 200 -> 499": "tolerated",
    }
    (row,) = team.call("list_drift")
    assert row["drift_kind"] == "changed"
    assert [change.get("tolerated") for change in row["changes"]] == [None, True]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plan", "kind"),
    [
        (setting(), "tolerated"),
        (setting(disks=[]), "changed"),
        (lambda start: {"disks": start["disks"] or [{"name": "a", "id": UNKNOWN}]}, "settled"),
    ],
)
def test_a_plan_may_know_only_a_part_of_an_element(team, plan, kind):
    team.apply(thing(disks=[]))
    team.refresh(thing(disks=[{"name": "a", "id": "d-1"}]))
    apply_another(team, thing(disks=[{"name": "a", "id": "d-1"}]))
    assert team.sort(plan) == {A: kind}


def test_only_a_finding_that_the_first_plan_leaves_needs_the_second(team):
    team.refresh(thing(size=2))
    (row,) = team.call("findings_to_plan")
    assert (row["live"], row["earlier"]) == ({"size": 2}, {"size": 1})
    for size, is_needed in ((2, True), (1, False)):
        plans = {A: {"reading": row["reading"], "from_live": {"size": size}}}
        (result,) = team.call("sort_findings", plans=plans)
        assert (result["kind"], result["needs_second_plan"]) == ("changed", is_needed)


def test_a_plan_from_an_outdated_reading_is_not_used(team):
    team.refresh(thing(size=2))
    assert team.sort(setting(), reading=0) == {}


def test_a_failed_refresh_is_planned_from_what_it_has_read(team):
    apply_another(team, thing())
    team.refresh(thing(size=2), unread=[B])
    assert team.sort(setting()) == {A: "tolerated"}


def test_without_a_plan_a_finding_keeps_its_kind_and_says_why(team):
    def problems():
        return [(row["drift_kind"], row["plan_problem"]) for row in team.call("list_findings")]

    team.refresh(thing(size=2), in_root=False)
    assert problems() == [("changed", "it needs a refresh in the root module")]
    team.sort(setting(), inputs="1")
    team.refresh(thing(size=3), in_root=False)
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
        (setting(size=1), True, True, True),
        (setting(size=2), False, True, False),
    ],
)
def test_when_a_plan_still_holds(team, plan, reads_data, holds, holds_after_apply):
    def inputs():
        return team.call("findings_to_plan")[0]["inputs"]

    team.refresh(thing(size=2))
    team.sort(plan, inputs="1", reads_data=reads_data)
    team.refresh()
    assert (inputs() == "1") == holds
    apply_another(team, thing(size=2))
    assert (inputs() == "1") == holds_after_apply
    team.refresh(thing(size=3))
    assert inputs() is None


def test_tolerated_drift_is_not_counted_but_is_current(team):
    team.refresh(thing(note="new"))
    apply_another(team, thing(note="new"))
    team.refresh(thing(note="new", size=2))
    team.sort(setting(note="old"))
    current = "select drift_kind from kl.current_resource_drift where state_name = %(name)s"
    assert team.backend.rows(current) == [("changed",)]
    team.refresh(thing(size=2))
    assert team.backend.rows(current) == [("changed",)]
    assert [row["drift_kind"] for row in team.call("list_drift")] == ["tolerated"]
    assert not any(row["drifted"] for row in team.call("count_resources"))


def test_a_tolerated_field_is_named_only_the_first_time(team):
    def night(address=A, plan=None, **values):
        team.refresh(thing(address, **values))
        team.sort(plan or setting())
        return team.news()

    assert night(size=2) == ["size 1 → 2"]
    assert [night(size=size) for size in (3, 1, 2, 1)] == [[]] * 4
    team.call("move_resources", moves=[{"address": A, "to": B}], apply=True)
    prune = "select from kl.prune_state(%(name)s, '0 seconds', true)"
    team.backend.server.rows(prune, name=team.backend.name)
    assert night(B, size=4, note="new") == ["note"]
    assert night(B, setting(size=1), size=4, note="new") == ["size 1 → 4"]
    assert night(B, setting(size=1), size=4, note="new") == []


@pytest.mark.slow
def test_a_new_block_beside_a_tolerated_field_is_news(team):
    team.apply(thing(check=[{"code": 1}]))
    for checks in ([{"code": 2}], [{"code": 2}, {"code": 3}]):
        team.refresh(thing(check=checks))
        team.sort(setting())
        assert len(team.news()) == 1


@pytest.mark.slow
def test_a_further_tolerated_element_is_news(team):
    team.apply(thing(users=[]))
    for users, news in ((["bob"], 1), (["bob", "eve"], 1), ([], 0), (["eve"], 0)):
        team.refresh(thing(users=users))
        team.sort(setting())
        assert len(team.news()) == news


@pytest.mark.slow
def test_a_field_that_no_message_has_named_is_still_news(team):
    for size in (2, 1, 2):
        team.refresh(thing(size=size))
        team.sort(setting())
    assert team.news() == ["size 1 → 2"]


def test_an_ignore_rule_covers_a_tolerated_finding_while_it_lasts(team):
    team.refresh(thing(size=2))
    team.sort(setting())
    team.call("ignore_drift", address=A, attribute="size", reason="expected")
    assert team.kinds() == {}
    team.call("remove_drift_rule", address=A, attribute="size")
    assert team.kinds() == {GROWN: "tolerated"}


def test_a_plan_that_overwrites_tolerated_drift_is_a_revert(team):
    team.refresh(thing(size=2))
    team.sort(setting())
    change = {"address": A, "type": "x_thing", "current": {"size": 2}, "planned": {"size": 1}}
    assert team.call("reverted_drift", changes=[change]) == [{"address": A, "attribute": "size"}]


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


def test_the_worst_news_comes_first_and_like_news_shares_a_line(team):
    def everything(days, size, *ports):
        logs = [aws(f"aws_log.l{no}", days=days) for no in range(3)]
        ingress = list(map(port, ports))
        return (
            *logs,
            thing(size=size),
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
    assert others == [["days 1 → 2"] * 3, ["size 1 → 2"]]
