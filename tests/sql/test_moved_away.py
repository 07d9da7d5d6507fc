"""kl.moved_away follows a state mv until the old address is used again."""

import pytest

from tests.support.states.documents import resource, state

pytestmark = pytest.mark.variant

A, B, C = (f"terraform_data.{name}" for name in "abc")


def move(backend, source, target):
    moves = [{"address": source, "to": target}]
    backend.server.call("move_resources", state=backend.name, moves=moves, apply=True)


def found(backend, actor="bob", **arguments):
    rows = backend.server.call(
        "moved_away", state=backend.name, addresses=[A], actor=actor, **arguments
    )
    return [(row["new_address"], row["only_warns"]) for row in rows]


@pytest.fixture
def moved(backend):
    backend.post(state(1, resource("a"))).raise_for_status()
    move(backend, A, B)
    return backend


def test_a_chain_of_moves_outlives_pruning(moved):
    move(moved, B, C)
    moved.server.call("prune_state", state=moved.name, keep="0 seconds", apply=True)
    assert found(moved) == [(C, False)]


def test_the_actors_own_move_only_warns(moved):
    latest, *_ = moved.server.call("state_history", state=moved.name)
    assert found(moved, latest["actor"]) == [(B, True)]


def test_an_address_that_was_used_again_is_free(moved):
    moved.post(state(3, resource("a"), resource("b"))).raise_for_status()
    moved.post(state(4, resource("b"))).raise_for_status()
    assert found(moved) == []


def test_a_slice_learns_no_other_address(moved):
    moved.slice("own", A)
    assert found(moved, slice="own") == []
