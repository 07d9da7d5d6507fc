"""Drift that hides in a computed attribute, or in what a plain apply has stored."""

import json

import pytest

from tests.support.states.findings import AWS, Team, aws

THING = "x_thing.a"
UNKNOWN = {"(unknown)": True}


def thing(**changed):
    usual = {"size": 1, "access": "closed", "iops": 100, "status": "ok", "etag": "1"}
    return aws(THING, **usual | changed)


@pytest.fixture
def unrefreshed(backend):
    team = Team(backend)
    team.blocks[THING] = ["size"]
    team.apply(thing())
    team.describe(
        attributes=[
            {"name": "id", "type": "string", "optional": True, "computed": True},
            {"name": "size", "type": "number", "optional": True},
            {"name": "access", "type": "string", "optional": True, "computed": True},
            {"name": "iops", "type": "number", "optional": True, "computed": True},
            {"name": "status", "type": "string", "computed": True},
            {"name": "etag", "type": "string", "computed": True},
            {"name": "accessor", "type": "string", "computed": True},
        ]
    )
    return team


@pytest.fixture
def team(unrefreshed):
    unrefreshed.refresh()
    return unrefreshed


def repair(start):
    """Plan as a provider that updates a failed object."""
    return start | {"status": "ok", "etag": UNKNOWN} if start.get("status") == "failed" else start


@pytest.mark.parametrize("ended_by", ["apply", pytest.param("hand", marks=pytest.mark.variant)])
def test_a_computed_value_that_a_plan_would_undo_is_drift(team, ended_by):
    team.refresh(thing(status="failed", etag="2"))
    team.sort(repair, changes_from_live=True, changes_from_earlier=False)
    assert team.news() == ["status"]
    team.refresh(thing(status="failed", etag="3"))
    assert team.kinds() == {'status "ok" -> "failed"': "changed"}

    (team.apply if ended_by == "apply" else team.refresh)(thing(etag="4"))
    assert team.findings() == []


def test_a_provider_that_plans_from_the_cloud_undoes_drift_in_both_plans(team):
    def status(image, generation):
        return json.dumps({"image": image, "generation": generation})

    team.apply(thing(status=status("app", 1)))
    team.refresh(thing(status=status("app", 2)))
    team.sort(lambda start: start, changes_from_live=False)
    assert team.findings() == []

    team.refresh(thing(status=status("other", 3)))
    planned = {"status": status("app", 4)}
    team.sort(lambda _start: planned, changes_from_live=True, changes_from_earlier=True)
    assert list(team.kinds().values()) == ["changed"]


@pytest.mark.variant
def test_noise_is_planned_once(team):
    team.refresh(thing(etag="2"))
    assert team.sort(lambda start: start, changes_from_live=False) == {THING: "settled"}
    team.refresh(thing(etag="3"))
    assert team.call("findings_to_plan") == []


def test_noise_is_no_input_of_the_plan_for_other_drift(team):
    def digest_after(found):
        team.refresh(found)
        [row] = team.call("findings_to_plan")
        return row["stored_digest"]

    first = digest_after(thing(access="open", etag="2"))
    assert digest_after(thing(access="open", etag="3")) == first
    assert digest_after(thing(access="public", etag="4")) != first


@pytest.mark.variant
def test_a_failed_plan_is_repeated_only_for_a_value_that_stays(team):
    team.refresh(thing(etag="2"))
    [row] = team.call("findings_to_plan")
    team.call("sort_findings", plans={THING: {"reading": row["reading"], "problem": "it failed"}})
    team.refresh(thing(etag="3"))
    assert team.call("findings_to_plan") == []
    team.refresh()
    assert len(team.call("findings_to_plan")) == 1


@pytest.mark.variant
def test_a_pending_edit_makes_no_computed_value_drift(team):
    team.refresh(thing(etag="2"))
    team.sort(lambda _start: {"etag": UNKNOWN}, changes_from_live=True, changes_from_earlier=True)
    assert team.findings() == []


@pytest.mark.variant
def test_other_drift_makes_no_computed_value_drift(team):
    team.refresh(thing(size=2, etag="2"))
    planned = {"size": 1, "etag": UNKNOWN}
    team.sort(lambda _start: planned, changes_from_live=True, changes_from_earlier=False)
    assert team.findings() == ["size 1 -> 2"]


def test_a_plain_apply_hides_no_drift_of_an_unset_argument(team):
    team.apply(thing(access="open", etag="2"))
    team.apply(thing(access="open", etag="3"))
    for _ in range(2):
        team.refresh()
        [finding] = team.call("list_findings")
        assert (finding["summary"], finding["is_older"]) == ('access "closed" -> "open"', True)
    team.refresh(thing())
    assert team.findings() == []


@pytest.mark.parametrize("size", [1, pytest.param(2, marks=pytest.mark.variant)])
def test_the_first_refresh_in_the_root_module_finds_stored_drift(unrefreshed, size):
    unrefreshed.apply(thing(size=size, access="open", etag="2"))
    unrefreshed.refresh(in_root=False)
    unrefreshed.refresh()
    assert unrefreshed.findings() == ['access "closed" -> "open"']
    assert unrefreshed.news() == ["counted"]


@pytest.mark.variant
def test_the_first_refresh_looks_back_thirty_days(unrefreshed, backend):
    unrefreshed.apply(thing(iops=200))
    with backend.server.database.connect("postgres") as conn:
        conn.execute(
            "update kl_internal.state_versions set created_at = created_at - interval '31 days'"
            " where state_id = (select id from kl_internal.states where name = %s)",
            [backend.name],
        )
    unrefreshed.apply(thing(iops=200, access="open"))
    unrefreshed.refresh()
    assert unrefreshed.findings() == ['access "closed" -> "open"']


@pytest.mark.variant
def test_a_block_that_is_newer_than_the_last_refresh_hides_no_drift(team):
    team.apply(thing(), aws("x_thing.b", access="closed"))
    team.apply(thing(), aws("x_thing.b", access="open"))
    team.refresh()
    assert team.findings() == ['access "closed" -> "open"']


@pytest.mark.variant
def test_stored_drift_that_was_repaired_is_no_finding(team):
    team.apply(thing(access="open"))
    team.apply(thing())
    team.refresh()
    assert team.findings() == []


@pytest.mark.variant
def test_an_apply_that_stores_a_repair_opens_no_finding(team):
    team.refresh(thing(access="open"))
    team.apply(thing(size=2, access="open"))
    team.apply(thing(size=2))
    team.refresh()
    assert team.findings() == []


@pytest.mark.variant
@pytest.mark.parametrize("stored_by", ["refresh", "apply"])
def test_a_repair_that_a_refresh_has_not_stored_opens_no_finding_later(team, stored_by):
    team.refresh(thing(access="open"))
    team.refresh(thing(), without_server=[AWS])
    assert team.findings() == []
    getattr(team, stored_by)(thing())
    team.refresh()
    assert team.findings() == []

    team.refresh(thing(access="open"))
    assert team.findings() == ['access "closed" -> "open"']


@pytest.mark.variant
@pytest.mark.parametrize(
    ("live", "findings"), [("closed", []), ("wide", ['access "closed" -> "wide"'])]
)
def test_a_finding_that_started_from_stored_drift_gets_the_applied_value(team, live, findings):
    team.apply(thing(access="open"))
    team.refresh(thing(access=live), in_root=False)
    team.refresh()
    assert team.findings() == findings


def test_an_update_hides_no_drift_of_an_unset_argument(team):
    team.apply(thing(size=2, access="open", iops=200))
    team.refresh()
    assert team.findings() == ['access "closed" -> "open"']


@pytest.mark.variant
@pytest.mark.parametrize(
    ("arguments", "written"),
    [(["size", "access"], thing(access="open")), (["size"], thing(size=2, iops=200))],
    ids=["the block sets it", "a side effect"],
)
def test_an_edit_of_the_block_is_no_drift(team, arguments, written):
    team.blocks[THING] = arguments
    team.apply(written)
    team.refresh()
    assert team.findings() == []


@pytest.mark.variant
def test_the_new_id_of_an_object_that_is_renamed_in_place_is_no_drift(team):
    team.apply(thing(accessor="kv_0a1b2c3d"))
    team.refresh()
    team.apply(thing(accessor="kv_0a1b2c3d", size=2, id="renamed"))
    team.refresh()
    assert team.findings() == []


@pytest.mark.variant
def test_a_value_that_the_provider_derives_is_adopted(team):
    team.apply(thing(access="open"))
    team.refresh()
    team.sort(lambda _start: {"access": "open"})
    assert team.findings() == []


@pytest.mark.variant
def test_a_plain_apply_is_not_said_to_have_left_a_kept_deletion(team):
    team.refresh(gone=[THING])
    team.apply(thing(), aws("x_other.b"))
    assert [row["is_older"] for row in team.call("list_findings")] == [False]


@pytest.mark.variant
def test_a_plain_apply_is_not_said_to_have_left_an_unstored_grant(team):
    def grant(*privileges):
        return aws("postgresql_grant.a", privileges=list(privileges))

    team.blocks["postgresql_grant.a"] = ["privileges"]
    privileges = {"name": "privileges", "type": ["set", "string"], "required": True}
    team.describe("postgresql_grant", attributes=[privileges])
    team.apply(grant("SELECT"))
    (provider,) = team.call("required_providers")
    team.refresh(grant("DELETE", "SELECT"), unsteady=provider["objects"])
    team.apply(grant("SELECT"), aws("x_other.b"))
    assert [row["is_older"] for row in team.call("list_findings")] == [False]
