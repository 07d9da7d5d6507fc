"""A move between states stays pending until a client settles it."""

import pytest

from tests.support.states.documents import instance, resource, state


@pytest.fixture
def pair(each_service):
    source, target = each_service.backend(), each_service.backend()
    assert source.post(state(1, resource("a", instance({"id": "1"}), type="t"))).is_success
    assert target.post(state(1, resource("z", instance({"id": "2"}), type="t"))).is_success
    return source, target


def _move(source, address, target, to, *, apply=True):
    moves = [{"address": address, "to": to}]
    source.server.call(
        "move_resources", state=source.name, moves=moves, to_state=target.name, apply=apply
    )


def _pending(backend, **arguments):
    rows = backend.server.call("pending_moves", state=backend.name, **arguments)
    return {row["address"]: (row["has_arrived"], row["other_address"]) for row in rows}


def test_both_states_know_a_move_but_not_its_preview(pair):
    source, target = pair
    _move(source, "t.a", target, "t.b", apply=False)
    assert _pending(source) == _pending(target) == {}
    _move(source, "t.a", target, "t.b")
    assert _pending(source) == {"t.a": (False, "t.b")}
    assert _pending(target) == {"t.b": (True, "t.a")}


def test_an_object_stays_pending_when_it_is_renamed_or_moved_back(pair):
    source, target = pair
    _move(source, "t.a", target, "t.b")
    _move(target, "t.b", target, "t.c")
    _move(target, "t.z", target, "t.y")
    assert _pending(target) == {"t.b": (True, "t.a"), "t.c": (True, "t.a")}
    _move(target, "t.c", source, "t.a")
    assert _pending(source) == {"t.a": (True, "t.c")}
    assert _pending(target)["t.c"] == (False, "t.a")


def test_a_plan_settles_only_the_moves_that_it_has_seen(pair):
    source, target = pair
    _move(source, "t.a", target, "t.b")
    target.server.call("create_slice", state=target.name, slice="other", writes=["t.z"])
    assert _pending(target, slice="other") == {}
    settled = {"state": target.name, "addresses": ["t.b"]}
    target.server.call("settle_moves", version_no=2, slice="other", **settled)
    target.server.call("settle_moves", version_no=1, **settled)
    assert _pending(target) == {"t.b": (True, "t.a")}
    target.server.call("settle_moves", version_no=2, **settled)
    assert _pending(target) == {}
    assert _pending(source) == {"t.a": (False, "t.b")}
