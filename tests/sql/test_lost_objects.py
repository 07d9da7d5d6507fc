"""An object that a refresh has removed returns if its provider finds it, but no namesake does."""

from uuid import uuid4

import pytest

from tests.support.states.documents import instance, lock_info, resource, state
from tests.support.states.findings import Team

PROVIDER = 'provider["registry.terraform.io/acme/widget"]'
LOST = "widget_thing.lost"


def thing(name, **attributes):
    one = instance({"id": name, "size": 1} | attributes)
    return resource(name, one, type="widget_thing", provider=PROVIDER)


WITNESS = thing("witness")


def unique():
    """Return a value that no other test uses: the states of all tests share an environment."""
    return uuid4().hex


class Outage(Team):
    """A state from which a refresh has removed the object `lost`."""

    def __init__(self, backend, **attributes):
        super().__init__(backend)
        self.lost = thing("lost", id=unique(), **attributes)
        self.attributes = self.lost["instances"][0]["attributes"]
        self.apply(WITNESS, self.lost)

    def lose(self):
        assert self.refresh(gone=[LOST]) == {LOST: "deleted"}
        return self

    def lost_ids(self, **arguments):
        return [
            each for row in self.call("required_providers", **arguments) for each in row["lost"]
        ]

    def find_again(self, changes=None, **arguments):
        found = [thing("lost", **self.attributes | changes)] if changes else []
        return self.refresh(*found, returned=self.lost_ids(), **arguments)

    def names(self):
        return {block["name"] for block in self.backend.get().json()["resources"]}


def test_an_object_with_its_unique_id_returns_even_after_an_apply(backend):
    team = Outage(backend, uid=unique()).lose()
    team.apply(WITNESS)
    assert team.refresh() == {}  # a client that does not report it, or an object that is still gone
    assert team.names() == {"witness"}

    assert team.find_again() == {LOST: "settled"}
    assert team.names() == {"witness", "lost"}
    assert team.findings() == []
    assert team.lost_ids() == []


@pytest.mark.variant
@pytest.mark.parametrize("client", ["kl", "terraform"])
def test_an_object_stays_out_after_a_move_that_has_missed_it(backend, client):
    team = Outage(backend, uid=unique()).lose()
    if client == "kl":
        moves = [{"address": "widget_thing.witness", "to": "widget_thing.moved"}]
        team.call("move_resources", moves=moves, apply=True)
    else:
        backend.lock(lock_info("mv", "state-mv")).raise_for_status()
        backend.post(state(5000, thing("moved")), "mv").raise_for_status()
        backend.unlock(lock_info("mv")).raise_for_status()
    team.find_again()
    assert team.names() == {"moved"}


@pytest.mark.variant
@pytest.mark.parametrize("has_uid", [False, True])
def test_only_an_object_with_a_unique_id_returns_to_a_dropped_block(backend, has_uid):
    team = Outage(backend, **{"uid": unique()} if has_uid else {}).lose()
    del team.blocks[LOST]
    team.find_again()
    assert ("lost" in team.names()) == has_uid


def test_a_namesake_stays_out(backend):
    team = Outage(backend, uid=unique()).lose()
    assert team.find_again({"uid": unique()}) == {}
    assert team.names() == {"witness"}
    assert team.findings() == [LOST]


@pytest.mark.variant
def test_a_namesake_in_another_region_stays_out_and_fails_nothing(backend):
    team = Outage(backend, arn="arn:aws:logs:eu-west-1:111111111111:x").lose()
    assert team.find_again({"arn": "arn:aws:logs:us-east-1:111111111111:x"}) == {}
    assert team.names() == {"witness"}


@pytest.mark.variant
def test_an_object_without_a_unique_id_returns_with_its_new_drift(backend):
    team = Outage(backend).lose()
    assert team.find_again({"size": 2}) == {LOST: "changed"}
    assert team.findings() == ["size 1 -> 2"]


@pytest.mark.parametrize(
    "apply",
    [
        pytest.param("that saves nothing"),
        pytest.param("without a lock", marks=pytest.mark.variant),
    ],
)
def test_an_object_without_a_unique_id_stays_out_after_an_apply(backend, apply):
    team = Outage(backend).lose()
    if apply == "without a lock":
        backend.post(state(5000, WITNESS)).raise_for_status()
    else:
        backend.lock(lock_info("apply")).raise_for_status()
        backend.unlock(lock_info("apply")).raise_for_status()
    team.find_again()
    assert team.names() == {"witness"}


@pytest.mark.parametrize("has_uid", [False, pytest.param(True, marks=pytest.mark.variant)])
def test_an_object_that_another_state_has_taken_stays_out(backend, has_uid):
    team = Outage(backend, **({"uid": unique()} if has_uid else {})).lose()
    other = Team(backend.server.backend())
    other.apply(thing("taken", **team.attributes))
    other.refresh(thing("taken", **team.attributes | {"size": 2}))
    team.find_again()
    assert team.names() == {"witness"}


@pytest.mark.variant
@pytest.mark.parametrize("has_uid", [False, True])
def test_the_same_name_in_staging_does_not_keep_an_object_out(backend, has_uid):
    team = Outage(backend, **({"uid": unique()} if has_uid else {}))
    staging = Team(backend.server.backend())
    staging.apply(thing("lost", **team.attributes | {"uid": None}))
    team.lose()
    if has_uid:
        staging.apply(thing("lost", **team.attributes | {"uid": unique()}))
    team.find_again()
    assert team.names() == {"witness", "lost"}


@pytest.mark.variant
def test_earlier_drift_returns_with_the_object(backend):
    team = Outage(backend)
    team.refresh(thing("lost", **team.attributes | {"size": 2}))
    team.lose().find_again()
    assert team.findings() == ["size 1 -> 2"]


@pytest.mark.variant
def test_a_deletion_in_a_failed_refresh_ends_no_other_finding(backend):
    team = Outage(backend)
    team.apply(WITNESS, thing("denied"), team.lost)
    team.refresh(thing("lost", **team.attributes | {"size": 2}))
    team.refresh(gone=[LOST], unread=["widget_thing.denied"])
    team.refresh()
    assert team.findings() == ["size 1 -> 2"]


@pytest.mark.variant
@pytest.mark.parametrize("arguments", [{"dry_run": True}, {"unread": ["widget_thing.witness"]}])
def test_a_refresh_without_a_version_leaves_the_object_for_the_next(backend, arguments):
    team = Outage(backend).lose()
    team.find_again({"size": 2}, **arguments)
    assert team.findings() == [LOST]
    team.find_again()
    assert team.names() == {"witness", "lost"}


@pytest.mark.variant
def test_an_object_does_not_return_under_a_lock(backend):
    team = Outage(backend, uid=unique()).lose()
    backend.lock(lock_info("apply")).raise_for_status()
    with pytest.raises(AssertionError, match="locked"):
        team.find_again()


@pytest.mark.variant
def test_an_object_that_was_restored_and_then_forgotten_is_not_lost(backend):
    team = Outage(backend, uid=unique()).lose()
    team.apply(WITNESS, team.lost)
    team.apply(WITNESS)
    assert team.lost_ids() == []


@pytest.mark.variant
def test_an_object_does_not_return_to_a_resource_with_another_provider(backend):
    def keyed(provider, *keys):
        instances = [instance({"id": key, "uid": uids[key]}, index_key=key) for key in keys]
        return resource("all", *instances, type="widget_thing", provider=provider)

    uids = {"a": unique(), "b": unique()}
    team = Outage(backend)
    team.apply(keyed(PROVIDER, "a", "b"))
    team.refresh(gone=['widget_thing.all["b"]'])
    team.apply(keyed(f"{PROVIDER}.other", "a"))
    assert len(team.lost_ids()) == 1
    assert team.find_again() == {}


@pytest.mark.variant
def test_a_slice_reads_only_its_own_lost_objects(backend):
    team = Outage(backend).lose()
    backend.slice("own", LOST)
    backend.slice("other", "widget_thing.witness")
    assert len(team.lost_ids(slice="own")) == 1
    assert team.lost_ids(slice="other") == []
