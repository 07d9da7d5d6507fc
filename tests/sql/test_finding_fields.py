"""A finding is one value at any depth, or one element of a collection."""

import json

import pytest

from tests.support.states.findings import Team, aws

A = "x_thing.a"
FIELDS = [
    {"name": "name", "type": "string", "optional": True},
    {"name": "path", "type": "string", "optional": True},
    {"name": "code", "type": "number", "optional": True, "computed": True},
    {"name": "seen", "type": "number", "computed": True},
]


@pytest.fixture
def team(backend):
    team = Team(backend)
    team.apply()
    team.describe(
        attributes=[
            {"name": "users", "type": ["set", "string"], "optional": True},
            {"name": "policy", "type": "string", "optional": True},
            {"name": "labels", "type": ["map", "string"], "optional": True},
        ],
        block_types=[
            {"type_name": "check", "nesting": "LIST", "block": {"attributes": FIELDS}},
            {"type_name": "disk", "nesting": "SET", "block": {"attributes": FIELDS}},
        ],
    )
    return team


def checked(*checks, **more):
    return aws(A, check=[{"path": path, "code": code} for path, code in checks], **more)


def policy(*actions):
    statements = [{"Effect": "Allow", "Action": action} for action in actions]
    return aws(A, policy=json.dumps({"Version": "1", "Statement": statements}))


@pytest.mark.variant
@pytest.mark.parametrize("others", [[], [("/other", 200)]])
def test_a_write_ends_only_the_fields_that_it_sets(team, others):
    wide = f"check[{len(others)}].code 200 -> 499"
    team.apply(checked(*others, ("/old", 200)))
    team.refresh(checked(*others, ("/old", 499)))
    assert team.news() == ["check.code 200 → 499"]
    team.refresh(checked(*others, ("/", 499)))
    assert team.news() == ["check.path"]

    team.apply(checked(*others, ("/new", 499)))
    assert team.findings() == [wide]
    team.refresh()
    assert (team.findings(), team.news()) == ([wide], [])
    team.apply(checked(*others, ("/new", 299)))
    assert team.findings() == []


@pytest.mark.variant
def test_each_new_element_of_a_set_is_a_finding(team):
    team.apply(aws(A, users=["ann"]))
    team.refresh(aws(A, users=["ann", "bob"]))
    assert team.news() == ["users + an element"]
    team.refresh(aws(A, users=["ann", "bob", "eve"]))
    assert team.findings() == ['users[1] + "bob"', 'users[2] + "eve"']
    assert team.news() == ["users + an element"]
    team.refresh(aws(A, users=["ann", "eve"]))
    assert (team.findings(), team.news()) == (['users[1] + "eve"'], [])
    team.refresh(aws(A, users=["eve"]))
    assert team.findings() == ['users[0] + "eve"', 'users[0] - "ann"']
    team.refresh(aws(A, users=["ann"]))
    assert team.findings() == []


@pytest.mark.slow
def test_each_statement_of_a_policy_is_a_finding(team):
    team.apply(policy("get", "put"))
    team.refresh(policy("get", "*"))
    assert team.findings() == ['policy.Statement[1].Action "put" -> "*"']
    assert team.news() == ["policy"]
    team.refresh(policy("get", ["put"]))
    assert team.findings() == []
    for actions in (["drop"], ["drop", "list"]):
        team.refresh(policy("get", "put", *actions))
        assert (len(team.findings()), team.news()) == (len(actions), ["policy + an element"])
    team.refresh(policy("drop", "get", "put"))
    assert team.findings() == ['policy.Statement[0] + {"Action": "drop", "Effect": "Allow"}']
    team.apply(policy("get", "put"))
    assert team.findings() == []


@pytest.mark.slow
def test_a_set_without_certain_partners_is_one_finding(team):
    def disks(*codes, path="/"):
        return aws(
            A,
            disk=[
                {"name": "a", "path": "/", "code": codes[0]},
                {"name": "b", "path": path, "code": codes[1]},
            ],
        )

    team.apply(disks(1, 1))
    team.refresh(disks(2, 1))
    assert team.news() == ["disk 1 → 2"]
    team.refresh(disks(3, 1))
    assert team.news() == ["disk 1 → 3"]
    team.refresh(disks(3, 2))
    assert (len(team.findings()), team.news()) == (1, ["disk"])
    team.apply(disks(3, 2), aws("x_thing.b"))
    team.refresh(disks(3, 1))
    team.apply(disks(3, 1, path="/new"))
    assert team.findings() == ["disk[0].code 1 -> 3"]
    team.apply(disks(1, 1, path="/new"))
    assert team.findings() == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nights", "is_news"),
    [
        (["a", "ab", "xb"], True),
        (["a", "ab", "xb", "x"], False),
        (["ab", "ax", "axc", "abc"], False),
    ],
)
def test_a_whole_policy_is_news_only_if_another_statement_differs(team, nights, is_news):
    team.apply(policy(*nights[0]))
    for actions in nights[1:]:
        team.news()
        team.refresh(policy(*actions))
    assert bool(team.news()) == is_news


@pytest.mark.variant
def test_a_removed_statement_is_not_shown_as_an_edit_of_the_next(team):
    team.apply(policy("get", "deny", "list"))
    team.refresh(policy("*", "list"))
    (summary,) = team.findings()
    assert 'policy.Statement[1] - {"Action": "deny"' in summary
    assert "list" not in summary


def disk(name, code=1, **more):
    return {"name": name, "code": code} | more


@pytest.mark.slow
@pytest.mark.parametrize(
    "nights",
    [
        [policy("get", "put"), policy("get", "*"), policy("get")],
        [policy("get"), policy("get", "put"), policy("get", "*")],
        [aws(A, users=users) for users in (["ann"], ["ann", "bob"], ["eve"], ["ann", "bob"])],
        [aws(A, disk=disks) for disks in ([disk("b")], [disk("b", 2)], [disk("a"), disk("b", 2)])],
        [
            aws(A, check=[disk("a", seen=1)]),
            aws(A, check=[disk("a", seen=1), disk("b", seen=1)]),
            aws(A, check=[disk("a", seen=2), disk("b", seen=2)]),
        ],
    ],
)
def test_drift_outlasts_a_new_shape_of_its_list_until_the_repair(team, nights):
    intended, *drifted = nights
    team.apply(intended)
    for found in drifted:
        team.refresh(found)
        assert len(team.findings()) == 1
    team.news()
    team.refresh(intended)
    assert (team.findings(), team.news()) == ([], [])


@pytest.mark.slow
def test_a_write_that_shifts_an_element_leaves_its_finding(team):
    team.apply(aws(A, disk=[disk("b")]))
    team.refresh(aws(A, disk=[disk("b", 2)]))
    team.news()
    team.apply(aws(A, disk=[disk("a"), disk("b", 2)]))
    team.refresh()
    assert (len(team.findings()), team.news()) == (1, [])

    team.refresh(aws(A, disk=[disk("a"), disk("b")]))
    assert team.sort(lambda _: {"disk": [disk("a"), disk("b")]}) == {A: "settled"}


@pytest.mark.slow
@pytest.mark.parametrize(("index", "count"), [(0, 1), (1, 0)])
def test_an_index_in_an_ignore_rule_selects_that_element(team, index, count):
    team.apply(aws(A, check=[disk("a")]))
    team.call("ignore_drift", address=A, attribute=f"check[{index}]", reason="expected")
    team.refresh(aws(A, check=[disk("a"), disk("b")]))
    assert len(team.findings()) == count


@pytest.mark.variant
def test_many_new_elements_are_one_finding(team):
    team.apply(aws(A, users=[]))
    team.refresh(aws(A, users=[f"user{no}" for no in range(51)]))
    assert len(team.findings()) == 1


@pytest.mark.variant
def test_a_computed_or_new_empty_field_is_no_finding(team):
    team.apply(aws(A, check=[{"code": 200, "seen": 1}]))
    assert team.refresh(aws(A, check=[{"code": 200, "seen": 2, "path": ""}])) == {A: "computed"}
    team.refresh(aws(A, check=[{"code": 499, "seen": 3, "path": ""}]))
    assert team.findings() == ["check[0].code 200 -> 499"]


def test_an_acceptance_covers_only_its_fields(team):
    team.apply(checked(("/old", 200)))
    team.refresh(checked(("/old", 499)))
    team.call("accept_drift", addresses=[A], reason="agreed")
    team.refresh(checked(("/", 499)))
    assert team.findings() == ['check[0].path "/old" -> "/"']


@pytest.mark.slow
@pytest.mark.parametrize("attribute", ["check[1].code", 'check[name="b"]'])
def test_an_ignore_rule_selects_a_field(team, attribute):
    def checks(code):
        return aws(A, check=[{"name": name, "code": code} for name in "ab"])

    team.apply(checks(1))
    team.refresh(checks(2))
    team.call("ignore_drift", address=A, attribute=attribute, reason="expected")
    assert team.findings() == ["check[0].code 1 -> 2"]
    team.refresh(checks(3))
    assert team.findings() == ["check[0].code 1 -> 3"]


def test_a_masked_value_is_one_finding_and_shows_no_key(team):
    team.apply(aws(A, labels={"a": "1"}, marks=["labels"]))
    team.refresh(aws(A, labels={"treetop": "1", "b": "2"}, marks=["labels"]))
    assert team.findings() == ["labels (sensitive value) -> (sensitive value)"]
    assert team.news() == ["labels"]


@pytest.mark.variant
def test_a_later_mask_hides_the_fields(team):
    team.apply(aws(A, labels={}))
    team.refresh(aws(A, labels={"treetop": "1", "b": "2"}))
    assert team.news() == ["labels", "labels"]
    team.apply(aws(A, labels={"treetop": "1", "b": "2"}, marks=["labels"]))
    (row,) = team.call("list_drift")
    masked = "(sensitive value)"
    assert row["changes"] == [{"path": "labels", "old": masked, "new": masked}]
    assert "treetop" not in str(team.call("list_findings"))


@pytest.mark.variant
def test_fields_follow_their_object_into_another_state(team, service):
    other = Team(service.backend())
    other.apply(aws("x_thing.b"))
    team.apply(checked(("/old", 200)))
    team.refresh(checked(("/", 499)))
    moves = [{"address": A, "to": A}]
    team.call("move_resources", moves=moves, to_state=other.backend.name, apply=True)
    paths = [[change["path"] for change in row["changes"]] for row in other.call("list_findings")]
    assert paths == [["check[0].code"], ["check[0].path"]]
