"""Which applies take turns: those of listed types that name the same parent."""

import uuid

import pytest

from tests.support.documents import lock_info, resource, state
from tests.support.plans import begin_apply, call, create_plan
from tests.support.scoped_plans import block_of

MEMBERS, POLICIES = "vault_identity_group_member_entity_ids", "vault_identity_group_policies"
PERMISSION = "aws_lambda_permission"


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    made.post(state(1, resource("a"), resource("b"))).raise_for_status()
    return made


def member(name, resource_type=MEMBERS, argument="group_id"):
    return {"type": resource_type, "argument": argument, "name": name}


def plan(backend, name, *parents, added=(), writes=None):
    """Create the slice of a plan, request its turns, and return whether it may wait for them."""
    place = {"state": backend.name, "slice": name}
    backend.server.call("create_slice", **place, writes=writes or [f"t.{name}"], permanent=False)
    return backend.server.call("request_turns", **place, parents=parents, added_types=added)


def lock(backend, name, operation="OperationTypeApply"):
    """Return the description of the conflict, or None."""
    response = backend.slice(name).lock(lock_info(name, operation, Who=name))
    return None if response.is_success else response.json()["ID"]


def permission(name):
    return member(name, PERMISSION, "function_name")


@pytest.mark.parametrize(
    ("first", "second", "waits"),
    [
        (member("g1"), member("g1"), True),
        (member("g1"), member("g1", POLICIES), True),
        (member("g1"), member("g2"), False),
        (member("g1"), member(None), True),
        (member(""), member("g2"), True),
        (member("/groups/G1/"), member("g1"), True),
        (permission("arn:aws:lambda:eu-west-1:1:function:api"), permission("api"), True),
        (permission("g1"), member("g1"), False),
        (permission(None), member(None), False),
        (member("g1", "acme_member"), member("g1", "acme_member"), False),
    ],
)
def test_only_the_same_parent_of_one_family_waits(backend, first, second, waits):
    plan(backend, "ann", first)
    plan(backend, "bob", second)
    assert lock(backend, "ann") is None
    assert bool(lock(backend, "bob")) == waits


@pytest.mark.parametrize(
    ("added", "other", "waits"),
    [
        ("acme_member", {"added": ["acme_policy"]}, True),
        ("acme_member", {"added": ["other_member"]}, False),
        (POLICIES, {}, True),
    ],
)
def test_an_added_type_takes_a_whole_family(backend, added, other, waits):
    plan(backend, "ann", added=[added])
    plan(backend, "bob", member("g1"), **other)
    assert lock(backend, "ann") is None
    assert bool(lock(backend, "bob")) == waits


def test_a_turn_has_the_queue_and_the_release_of_its_lock(backend):
    for name in ("ann", "bob", "carol"):
        assert plan(backend, name, member("secret-name"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob").endswith("holds vault_identity_group (turn)")
    assert backend.server.call("turn_holders", state=backend.name, slice="bob") == [
        {
            "family": "vault_identity_group",
            "actor": "ann",
            "apply_id": None,
            "lock_id": "ann",
            "waits": False,
        }
    ]

    backend.slice("ann").unlock(lock_info("ann")).raise_for_status()
    assert "is ahead in the queue" in lock(backend, "carol")
    assert lock(backend, "bob") is None
    assert backend.server.call("turn_holders", state=backend.name, slice="bob") == []


def test_a_retry_waits_only_for_its_present_turns(backend):
    plan(backend, "ann", member("g1"))
    plan(backend, "bob", member("g1"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob")
    backend.server.call("request_turns", state=backend.name, slice="bob", parents=[member("g2")])
    assert lock(backend, "bob") is None

    backend.slice("ann").unlock(lock_info("ann")).raise_for_status()
    assert lock(backend, "ann") is None


def test_only_an_apply_takes_a_turn(backend):
    plan(backend, "ann", member("g1"))
    plan(backend, "bob", member("g1"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob", "state-mv") is None


def test_a_wait_for_a_turn_blocks_no_address(backend):
    plan(backend, "ann", member("g1"))
    plan(backend, "bob", member("g1"), writes=["t.bob", "t.more"])
    plan(backend, "carol", writes=["t.bob"])
    assert lock(backend, "ann") is None
    assert lock(backend, "bob")
    assert lock(backend, "carol") is None

    # Now Bob also waits for an address, so he is next.
    assert lock(backend, "bob").endswith("holds t.bob (write)")
    backend.slice("carol").unlock(lock_info("carol")).raise_for_status()
    assert "is ahead in the queue" in lock(backend, "carol")


def test_an_ordinary_conflict_comes_first_and_allows_no_wait(backend):
    plan(backend, "ann", member("g1"))
    plan(backend, "bob", member("g2"))
    assert (lock(backend, "ann"), lock(backend, "bob")) == (None, None)
    assert not plan(backend, "carol", member("g1"), writes=["t.bob"])
    assert lock(backend, "carol").endswith("holds t.bob (write)")


def test_a_plan_a_permanent_slice_and_the_rest_take_no_turn(backend):
    backend.slice("team", f"{MEMBERS}.team", "t.ann", "t.bob")
    backend.slice("other", f"{MEMBERS}.other")
    plan(backend, "ann", member(None))
    plan(backend, "bob", member(None))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob", "OperationTypePlan") is None
    assert lock(backend, "other") is None
    assert lock(backend, "rest") is None

    arguments = {"state": backend.name, "slice": "team", "parents": []}
    response = backend.server.client.post("/v1/call/request_turns", json=arguments)
    assert "only the temporary slice of a plan" in response.text


@pytest.mark.parametrize(
    ("written", "changed", "waits"),
    [
        (f'module.m["a.b"].{MEMBERS}.all["c.d"]', None, True),
        (f"module.m.{MEMBERS}.all", [f"module.m.{MEMBERS}.all"], True),
        (f"{MEMBERS}.all", ["t.other"], False),
        (f"{MEMBERS}.all", [], False),
        (f"data.{MEMBERS}.all", None, False),
    ],
)
def test_a_client_that_names_no_parent_takes_the_whole_family(backend, written, changed, waits):
    plan(backend, "ann", member("g1"))
    assert lock(backend, "ann") is None
    place = {"state": backend.name, "slice": "old"}
    blocks = [block_of(written), "t.other"]
    backend.server.call("create_slice", **place, writes=blocks, permanent=False)
    backend.server.call("narrow_slice", **place, writes=[written, "t.other"], reads=[])
    if changed is not None:
        run = {"apply_id": str(uuid.uuid4()), "lane": "native-slice", "actor": "old", "who": "old"}
        backend.server.call("begin_scoped_apply", **place, **run, blocks=changed)
    assert bool(lock(backend, "old")) == waits


def test_the_runs_of_other_plans_do_not_say_what_an_apply_changes(backend):
    plan(backend, "ann", member("g1"))
    assert lock(backend, "ann") is None
    create_plan(backend, "old", f"{MEMBERS}.all")
    begin_apply(create_plan(backend, "other", "t.other"), blocks=["t.other"])
    begin_apply(create_plan(backend.server.backend(), "old", "t.other"), blocks=["t.other"])
    assert lock(backend, "old").endswith("holds vault_identity_group (turn)")


def test_a_finished_run_does_not_say_what_the_next_apply_changes(backend):
    plan(backend, "ann", member("g1"))
    assert lock(backend, "ann") is None
    run = begin_apply(create_plan(backend, "old", "t.other"), blocks=["t.other"])
    backend.server.call("finish_scoped_apply", state=backend.name, apply_id=run, status="failed")
    call(backend.slice("old"), "delete_slice")
    create_plan(backend, "old", f"{MEMBERS}.all")
    assert lock(backend, "old").endswith("holds vault_identity_group (turn)")


def test_a_plan_of_the_same_name_in_another_state_has_its_own_turns(backend):
    neighbor = backend.server.backend()
    for name in ("ann", "bob"):
        plan(backend, name, member("g1"))
        plan(neighbor, name, member(name))
    assert (lock(neighbor, "ann"), lock(neighbor, "bob")) == (None, None)
    assert lock(backend, "ann") is None
    assert lock(backend, "bob")


def test_a_plan_without_a_listed_parent_has_no_turn_to_wait_for(backend):
    assert not plan(backend, "ann")
    assert not plan(backend, "bob", member("g1", argument="unlisted"))


def test_only_a_slice_that_is_still_queued_waits_for_a_holder(backend):
    def holders(name):
        return [row["lock_id"] for row in call(backend.slice(name), "turn_holders")]

    neighbor = backend.server.backend()
    for place in (backend, neighbor):
        for name in ("ann", "bob", "carol"):
            plan(place, name, member("g1"))
        assert lock(place, "ann") is None
    assert lock(backend, "bob")
    assert lock(neighbor, "carol")
    assert holders("bob") == ["ann"]
    assert holders("carol") == []

    backend.server.rows(
        "update kl_internal.reservations set expires_at = now()"
        " where state_id = %(state_id)s and waits returning 1",
        state_id=backend.server.call("state_id", state=backend.name),
    )
    assert holders("bob") == []


def test_a_client_learns_the_arguments_of_only_its_types(each_service):
    found = each_service.call("parent_arguments", types=[MEMBERS, "acme_member"])
    assert found == [{"type": MEMBERS, "argument": "group_id"}]


def test_a_state_without_a_version_has_turns(each_service):
    backend = each_service.backend()
    assert plan(backend, "ann", member("g1"))
    assert plan(backend, "bob", member("g1"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob")
    assert backend.server.call("turn_holders", state=backend.name, slice="bob")


def test_analysts_read_the_list_which_has_each_row_once(analyst_conn):
    rows = analyst_conn.execute("select type, family, argument from kl.shared_parents").fetchall()
    assert (MEMBERS, "vault_identity_group", "group_id") in rows
    assert len({row[:2] for row in rows}) == len(rows)
