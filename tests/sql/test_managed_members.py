"""A member of a list is no drift if a dependent names the list's object and holds the member."""

import pytest

from tests.support.states.findings import Team, aws

GROUP = "acme_group.admins"


def group(*members):
    return aws(GROUP, id="g-1", name="admins", member_ids=list(members))


def holder(label, *, depends_on=GROUP, kind="acme_membership", **attributes):
    block = aws(f"{kind}.{label}", **attributes or {"group_id": "g-1", "member_id": label})
    block["instances"][0]["dependencies"] = [depends_on]
    return block


@pytest.fixture
def team(backend):
    return Team(backend)


def test_only_the_member_without_a_holder_is_drift_until_it_is_adopted(team):
    team.apply(group(), holder("ann"))
    team.refresh(group("ann", "eve"))
    assert team.findings() == ['member_ids[1] + "eve"']
    team.apply(group("ann", "eve"), holder("ann"), holder("eve"))
    team.refresh()
    assert team.findings() == []


@pytest.mark.variant
def test_holders_can_add_exchange_and_remove_members(team):
    stored = []
    for members in (["ann"], ["bob"], [f"user{number}" for number in range(60)], []):
        team.apply(group(*stored), *map(holder, members))
        assert team.refresh(group(*members)) == {GROUP: "computed"}
        stored = members


@pytest.mark.variant
def test_a_former_member_that_returns_is_drift(team):
    team.apply(group("ann"), holder("ann"))
    team.apply(group("ann"))
    team.refresh(group())
    team.refresh(group("ann"))
    assert team.findings() == ['member_ids[0] + "ann"']


@pytest.mark.variant
def test_a_missing_member_is_drift_unless_it_has_lost_its_holder(team):
    team.apply(group("ann", "bob"), holder("ann"))
    team.apply(group("ann", "bob"), holder("ann", group="admins", member_id="ann"))
    team.refresh(group())
    assert team.findings() == ['member_ids[0] - "ann"', 'member_ids[1] - "bob"']


@pytest.mark.variant
def test_an_exchange_does_not_hide_an_intruder(team):
    team.apply(group("ann"), holder("ann"))
    team.apply(group("ann"), holder("bob"))
    team.refresh(group("bob", "eve"))
    (finding,) = team.findings()
    assert "eve" in finding
    team.refresh(group("bob"))
    assert team.findings() == []


@pytest.mark.variant
@pytest.mark.parametrize(
    "lookalike",
    [
        holder("eve", group_id="g-2", member_id="eve"),
        holder("eve", group_id="g-1", alias="eve"),
        holder("eve", name="admins", member_id="eve"),
        holder("eve", database="admins", member_id="eve"),
        holder("eve", depends_on="acme_group.other"),
        holder("eve", kind="data.acme_membership"),
    ],
    ids=[
        "another group",
        "another argument",
        "a namesake",
        "another type",
        "no dependent",
        "a data source",
    ],
)
def test_a_lookalike_is_no_holder(team, lookalike):
    team.apply(group(), lookalike)
    team.refresh(group("eve"))
    assert team.findings() == ['member_ids[0] + "eve"']


@pytest.mark.variant
def test_a_computed_attribute_holds_no_member(team):
    team.apply(group(), holder("eve", kind="acme_report"))
    team.describe("acme_report", attributes=[{"name": "member_id", "computed": True}])
    team.refresh(group("eve"))
    assert team.findings() == ['member_ids[0] + "eve"']


@pytest.mark.variant
def test_a_list_that_the_block_sets_has_no_holders(team):
    team.apply(group(), holder("ann"))
    team.blocks[GROUP] = ["member_ids"]
    team.refresh(group("ann"))
    assert team.findings() == ['member_ids[0] + "ann"']
