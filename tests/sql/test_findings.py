"""What opens a finding, what ends it, and what an acceptance covers."""

import json

import pytest

from tests.support.states.documents import lock_info
from tests.support.states.findings import Team, aws

A, B = "x_thing.a", "x_thing.b"
UNKNOWN = {"(unknown)": True}


def thing(address=A, **values):
    return aws(address, **{"size": 1, "note": "old"} | values)


@pytest.fixture
def team(backend):
    team = Team(backend)
    team.blocks[A] = ["size", "note"]
    team.apply(thing(), thing(B))
    return team


def test_each_argument_ends_by_itself(team):
    team.refresh(thing(size=2, note="new"))
    assert team.news() == ["note", "size 1 → 2"]
    team.apply(thing(size=2, note="new"), thing(B, size=5))
    assert team.findings() == ['note "old" -> "new"', "size 1 -> 2"]
    team.apply(thing(size=3, note="new"), thing(B, size=5))
    assert team.findings() == ['note "old" -> "new"']
    team.refresh(thing(size=3))
    assert team.findings() == []


@pytest.mark.variant
def test_an_apply_of_a_slice_leaves_other_drift_current(team):
    team.call("create_slice", slice="b", writes=[B])
    team.refresh(thing(size=2), thing(B, size=2))
    query = "select address from kl.current_resource_drift where state_name = %(name)s order by 1"
    assert team.backend.rows(query) == [(A,), (B,)]
    part = team.backend.slice("b")
    part.lock(lock_info("apply")).raise_for_status()
    stored = part.get().json()
    written = stored | {"serial": stored["serial"] + 1, "resources": [thing(B, size=2, note="new")]}
    part.post(written, "apply").raise_for_status()
    assert team.backend.rows(query) == [(A,)]


def test_a_finding_is_announced_again_with_each_value(team):
    team.apply(thing(tags={}), thing(B))
    team.refresh(thing(size=2, tags={"a": "1"}))
    assert team.news() == ["size 1 → 2", "tags"]
    team.refresh(thing(size=3, tags={"a": "2"}))
    assert team.news() == ["size 1 → 3", "tags"]
    team.refresh(thing(size=3, tags={"a": "2", "b": ""}))
    assert team.news() == ["tags"]
    assert team.findings() == ["size 1 -> 3", 'tags.a + "2"', 'tags.b + ""']


@pytest.mark.variant
def test_a_partial_repair_is_news_only_beside_another_value(team):
    team.apply(thing(users=["a", "b"]), thing(B))
    for users, news in (("cde", ["users"]), ("acd", []), ("af", ["users"])):
        team.refresh(thing(users=list(users)))
        assert team.news() == news


@pytest.mark.variant
def test_a_value_that_other_elements_have_is_no_remainder_of_drift(team):
    def rules(*ports):
        return thing(rule=[{"protocol": "tcp", "port": number} for number in ports])

    team.apply(rules(80), thing(B))
    team.refresh(rules(22, 23))
    team.apply(rules(80, 443), thing(B))
    assert team.findings() == []


APP = {"name": "app", "image": "v1"}
DEBUG = APP | {"image": "debug", "privileged": True}


@pytest.mark.variant
@pytest.mark.parametrize("is_dynamic", [True, False])
@pytest.mark.parametrize(
    ("written", "lasts"),
    [
        ([APP | {"privileged": True}], True),
        ([DEBUG | {"image": "v2"}], True),
        ([APP], False),
        ([APP | {"image": "v2"}, {"name": "agent", "privileged": True}], False),
    ],
)
def test_a_finding_lasts_while_any_of_its_places_has_drift(team, is_dynamic, written, lasts):
    def pod(containers):
        return thing(spec={"type": "any", "value": containers} if is_dynamic else containers)

    team.apply(pod([APP]), thing(B))
    team.refresh(pod([{"name": "sidecar", "image": "shell"}, DEBUG]))
    assert team.news() == ["spec"]
    team.apply(pod(written), thing(B))
    assert bool(team.findings()) == lasts
    team.refresh()
    assert ["privileged" in summary for summary in team.findings()] == [True] * lasts
    assert team.news() == []


def test_an_acceptance_covers_its_value(team):
    team.refresh(thing(size=2))
    team.call("accept_drift", addresses=[A], reason="agreed")
    for size, findings in [(2, []), (3, ["size 2 -> 3"]), (2, []), (1, []), (2, ["size 1 -> 2"])]:
        team.refresh(thing(size=size))
        assert team.findings() == findings


@pytest.mark.variant
def test_an_accepted_value_that_an_apply_has_stored_is_the_intended_one(team):
    team.refresh(thing(size=2))
    team.call("accept_drift", addresses=[A], reason="agreed")
    team.apply(thing(size=2, note="edited"), thing(B))
    team.refresh(thing(size=1, note="edited"))
    assert team.findings() == ["size 2 -> 1"]


def test_a_deletion_is_announced_once_and_stays_accepted(team):
    for news in (["deleted (not confirmed)"] * 2, []):
        team.refresh(gone=[A, B])
        assert team.news() == news
    team.call("accept_drift", addresses=[A], reason="retired")
    team.refresh(gone=[A, B])
    assert team.findings() == [B]


@pytest.mark.variant
def test_a_deletion_ends_when_its_block_is_gone(team):
    team.refresh(gone=[A, B])
    team.apply(thing(B))
    del team.blocks[B]
    team.refresh(gone=[B])
    assert team.findings() == [A, B]  # Terraform's state still has the second
    team.apply()
    team.refresh()
    assert team.findings() == [A]


@pytest.mark.parametrize(("operation", "kind"), [("Plan", "changed"), ("Apply", "settled")])
def test_adoption_waits_for_an_apply_even_one_without_changes(team, operation, kind):
    team.refresh(thing(size=2))
    lock = lock_info("other", f"OperationType{operation}")
    team.backend.lock(lock).raise_for_status()
    team.backend.unlock(lock).raise_for_status()
    assert team.sort(lambda start: start | {"size": 2}) == {A: kind}


@pytest.mark.slow
@pytest.mark.parametrize(("planned", "is_listed"), [("ab", True), ("ba", False)])
def test_a_plan_adopts_a_list_only_in_its_new_order(team, planned, is_listed):
    def rules(order):
        return [{"path": path} for path in order]

    attributes = [{"name": "rules", "type": ["list", ["object", {}]], "optional": True}]
    schemas = {"x_thing": {"version": 0, "block": {"attributes": attributes}}}
    source = "registry.terraform.io/hashicorp/aws"
    team.call("cache_provider_schema", source=source, hash="1", provider={}, resources=schemas)
    team.apply(thing(rules=rules("ab")), thing(B))
    team.refresh(thing(rules=rules("ba")))
    team.apply(thing(rules=rules("ba")), thing(B))
    team.sort(lambda start: start | {"rules": rules(planned)})
    assert bool(team.findings()) == is_listed


@pytest.mark.slow
def test_a_plan_adopts_a_policy_in_another_order(team):
    def policy(*actions):
        return json.dumps({"Statement": [{"Action": actions}]})

    team.apply(thing(note=policy("get")), thing(B))
    team.refresh(thing(note=policy("get", "put")))
    team.apply(thing(note=policy("get", "put")), thing(B))
    assert len(team.findings()) == 1
    team.sort(lambda start: start | {"note": policy("put", "get")})
    assert team.findings() == []


@pytest.mark.variant
def test_a_document_in_which_only_a_secret_differs(team):
    team.apply(thing(note='{"password": "first"}'), thing(B))
    team.refresh(thing(note='{"password": "second"}'))
    assert team.findings() == ["note.password (sensitive value) -> (new sensitive value)"]


@pytest.mark.variant
def test_a_failed_refresh_keeps_findings_but_no_version(team):
    team.refresh(thing(B, size=2))
    before = team.backend.get().json()
    secret = thing(size=2, note="treetop", marks=["note"])
    for _ in range(2):
        team.refresh(secret, unread=[B])
    assert team.backend.get().json() == before
    assert team.findings() == [
        "note (sensitive value) -> (sensitive value)",
        "size 1 -> 2",
        "size 1 -> 2",
    ]
    history = "select count(*) from kl.resource_history where state_name = %(name)s"
    assert team.backend.rows(history) == [(3,)]
    assert team.backend.rows("select * from kl.verify_state(%(name)s)") == []

    server, name = team.backend.server, team.backend.name
    server.rows("select from kl.prune_state(%(name)s, '0 seconds', true)", name=name)
    assert len(team.findings()) == 3
    team.refresh(thing(), unread=[B])
    assert team.findings() == ["size 1 -> 2"]
    server.rows("select from kl.scrub_state(%(name)s, 'treetop', true)", name=name)
    assert server.rows("select * from kl.scrub_state(%(name)s, 'treetop')", name=name) == []


@pytest.mark.variant
def test_the_tags_of_a_nested_block_count(team):
    team.apply(thing(disk=[{"tags": {"a": "1"}}]), thing(B))
    team.refresh(thing(disk=[{"tags": {"a": "2"}}]))
    assert team.findings() == ['disk[0].tags.a "1" -> "2"']


@pytest.mark.variant
def test_tags_count_by_their_effective_value(team):
    team.apply(thing(tags={}, tags_all={"commit": "a"}), thing(B))
    team.refresh(thing(tags={"commit": "a"}, tags_all={"commit": "a"}))
    assert team.findings() == []
    team.refresh(thing(tags={}, tags_all={"commit": "b"}))
    assert team.findings() == ['tags.commit "a" -> "b"']


@pytest.mark.variant
@pytest.mark.parametrize(
    ("stored", "live"),
    [
        ({"protocol": "-1", "to_port": 65535}, {"protocol": "-1", "to_port": 0}),
        ({"force": None}, {"force": False}),
        (
            {"policy": '{"Statement": [{"Action": ["a"], "AWS": ["x", "y"]}]}'},
            {"policy": '{"Statement":[{"AWS":["y","x"],"Action":"a"}]}'},
        ),
    ],
)
def test_another_spelling_is_no_finding(team, stored, live):
    team.apply(thing(**stored), thing(B))
    assert team.refresh(thing(**live)) == {A: "computed"}


@pytest.mark.variant
def test_a_set_has_no_order_in_findings_and_in_diffs(team):
    element = ["object", {"no": "number", "to": "string", "via": "string"}]
    attributes = [{"name": "ports", "type": ["set", element], "optional": True}]
    schemas = {"x_thing": {"version": 0, "block": {"attributes": attributes}}}
    source = "registry.terraform.io/hashicorp/aws"
    team.call("cache_provider_schema", source=source, hash="1", provider={}, resources=schemas)
    ssh, http, https = ({"no": no, "to": "a", "via": "b"} for no in (22, 80, 443))
    team.apply(thing(ports=[http, https]), thing(B))
    assert team.refresh(thing(ports=[https, http])) == {A: "normalized"}

    team.refresh(thing(ports=[ssh, https, http]))
    added = [{"path": "ports[0]", "new": ssh}]
    assert [row["changes"] for row in team.call("list_drift")] == [added]
    assert [row["changes"] for row in team.call("diff_versions")] == [added]


@pytest.mark.variant
def test_an_argument_that_a_newer_provider_adds_is_no_finding(team):
    schemas = {"x_thing": {"version": 0, "block": {"attributes": []}}}
    source = "registry.terraform.io/hashicorp/aws"
    team.call("cache_provider_schema", source=source, hash="1", provider={}, resources=schemas)
    assert team.refresh(thing(region="eu-west-1")) == {A: "computed"}


@pytest.mark.variant
def test_a_rollback_is_no_repair(team):
    team.refresh(thing(size=2))
    team.call("rollback_state", to="v1", apply=True)
    assert team.findings() == ["size 1 -> 2"]


@pytest.mark.parametrize(
    ("origin", "current", "planned", "is_revert"),
    [
        (None, {}, {"a": "1"}, False),
        (None, {"a": "1"}, None, True),
        ("0.1", 0.1, 2, False),
        ("1", "2", UNKNOWN, False),
        ('{"a":1,"b":2}', '{"b": 2, "a": 1}', "{}", False),
        ('{"a":1,"b":1}', '{"a":2,"b":1}', '{"a":2,"b":2}', False),
        ('{"a":1,"b":1}', '{"a":2,"b":1}', '{"a":1,"b":2}', True),
        ("{}", '{"enabled":false}', "{}", True),
        ("[0.1]", "[0.10000000000000000001]", "[0.1]", True),
        (["a"], ["a", "c"], ["a", "b", "c"], False),
        (["a"], ["a", "c"], ["a", "b"], True),
        (["a", "c"], ["a"], ["a", "b"], False),
        (["a", "c"], ["a"], ["a", "b", "c"], True),
        (["a", "b"], ["b", "a"], ["a", "b"], True),
        (["a", "b"], ["b", "a"], ["c", "b", "a"], False),
        ([{"a": 1, "b": None}, {"a": 2}], [{"a": 2}, {"a": 1, "b": ""}], [{"a": 1}], False),
        ([{"port": 1}], [{"port": 22}], [], True),
        ([{"port": 1}], [], [{"port": 1, "id": UNKNOWN}], True),
        ([], [{"port": 2, "note": ""}], [{"port": 1}, {"port": 2, "note": None}], False),
        ([{"gb": 1, "io": 1}], [{"gb": 2, "io": 1}], [{"gb": 2, "io": 2}], False),
        ([{"gb": 1, "io": 1}], [{"gb": 2, "io": 1}], [{"gb": 1, "io": 2}], True),
    ],
    ids=json.dumps,
)
def test_a_plan_reverts_only_the_drifted_part_of_a_value(
    unchanged, origin, current, planned, is_revert
):
    sides = {"unrefreshed": origin, "current": current, "planned": planned}
    change = {side: {"value": value} for side, value in sides.items()}
    found = unchanged.call("reverted_drift", changes=[change | {"address": A, "arguments": []}])
    assert found == [{"address": A, "attribute": "value"}] * is_revert


@pytest.mark.variant
@pytest.mark.parametrize(("value", "is_revert"), [("shop", False), ("set by hand", True)])
def test_a_plan_that_drops_a_former_default_tag_reverts_nothing(unchanged, value, is_revert):
    change = {
        "address": A,
        "unrefreshed": {"tags": None, "tags_all": {"team": "shop"}},
        "current": {"tags": {"team": value}, "tags_all": {"team": value}},
        "planned": {"tags": {}, "tags_all": {}},
    }
    assert bool(unchanged.call("reverted_drift", changes=[change])) == is_revert


@pytest.fixture(scope="module")
def unchanged(service):
    team = Team(service.backend())
    team.apply(thing())
    return team
