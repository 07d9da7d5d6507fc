"""When the slice of a plan may be narrowed, and whether the plan is still valid afterwards."""

import pytest

from tests.support.servers.plans import call, create_plan
from tests.support.states.documents import instance, lock_info, resource, state

GRANT, READ, UNREAD = 't.grant["g"]', 't.repo["read"]', 't.repo["unread"]'
EDGES = [{"reader": "t.grant", "dependency": "t.repo", "keys": {GRANT: [READ]}}]


def write(backend, serial, **members_of_b):
    backend.post(
        state(
            serial,
            resource("a", type="t"),
            resource("b", instance(**members_of_b), type="t"),
            resource("grant", instance(index_key="g", dependencies=["t.repo"]), type="t"),
            resource("repo", instance(index_key="read"), instance(index_key="unread"), type="t"),
        )
    ).raise_for_status()


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    write(made, 1)
    return made


@pytest.fixture
def neighbor(each_service):
    made = each_service.backend()
    write(made, 1)
    return made


def narrow(plan, *writes, reads=(), **members):
    """Return whether the plan is still valid."""
    return call(plan, "narrow_slice", writes=writes, reads=reads, **members)


def refusal(plan, *writes, reads=()):
    arguments = {"state": plan.name, "slice": plan.slice_name, "writes": writes, "reads": reads}
    return plan.server.client.post("/v1/call/narrow_slice", json=arguments).text


def can_lock(plan):
    return plan.lock(lock_info(plan.slice_name)).is_success


def test_a_repeated_request_discards_the_plan(backend):
    plan = create_plan(backend, "plan", "t.a")
    assert narrow(plan, "t.a")
    assert not narrow(plan, "t.a")


def test_a_slice_is_narrowed_only_once(backend):
    plan = create_plan(backend, "plan", "t.a", "t.b")
    assert narrow(plan, "t.a")
    assert "only once" in refusal(plan, "t.b")


def test_a_slice_gains_no_block(backend):
    plan = create_plan(backend, "plan", "t.a")
    assert "addresses that it contains" in refusal(plan, "t.b")
    assert "addresses that it contains" in refusal(plan, "t.a", reads=["t.b"])


def test_a_locked_slice_is_not_narrowed(backend):
    plan = create_plan(backend, "plan", "t.a", "t.b")
    assert can_lock(plan)
    assert "while it is unlocked" in refusal(plan, "t.a")


def test_a_queued_lock_and_the_locks_of_others_are_no_obstacle(backend, neighbor):
    plan = create_plan(backend, "plan", "t.a", "t.b")
    assert can_lock(create_plan(neighbor, "plan", "t.a"))
    assert can_lock(create_plan(backend, "other", "t.b"))
    assert not can_lock(plan)
    assert narrow(plan, "t.a")


def test_a_plan_of_the_same_name_in_another_state_is_not_narrowed(backend, neighbor):
    namesake = create_plan(neighbor, "plan", "t.a", "t.b")
    assert narrow(create_plan(backend, "plan", "t.a", "t.b"), "t.a")
    assert narrow(namesake, "t.b")


@pytest.mark.parametrize("is_in_another_state", [False, True])
def test_other_plans_still_lock_all_that_they_depend_on(backend, neighbor, is_in_another_state):
    place, name = (neighbor, "plan") if is_in_another_state else (backend, "other")
    other = create_plan(place, name, "t.grant")
    plan = create_plan(backend, "plan", "t.grant", reads=["t.repo"])
    assert narrow(plan, GRANT, reads=[READ], edges=EDGES)

    rival = create_plan(place, "rival", "t.repo")
    assert narrow(rival, UNREAD)
    assert can_lock(other)
    assert not can_lock(rival)


def test_without_edges_a_dependency_on_the_own_block_is_locked_whole(backend):
    keys = (instance(index_key=key, dependencies=["t.repo"]) for key in ("read", "unread"))
    backend.post(state(2, resource("repo", *keys, type="t"))).raise_for_status()
    plan, rival = (create_plan(backend, name, "t.repo") for name in ("plan", "rival"))
    assert narrow(plan, READ)
    assert narrow(rival, UNREAD)
    assert can_lock(plan)
    assert not can_lock(rival)


def test_a_change_of_an_object_that_is_given_up_discards_the_plan(backend):
    plan = create_plan(backend, "plan", "t.a", "t.b")
    write(backend, 2, status="tainted")
    assert not narrow(plan, "t.a")


def test_a_change_of_an_object_that_is_reserved_only_now_discards_the_plan(backend):
    plan = create_plan(backend, "plan", "t.a", seen=["t.b"])
    write(backend, 2, status="tainted")
    assert not narrow(plan, "t.a", reads=["t.b"])
