"""SQL tells a change that only undoes some runs from one that has an edit of its own."""

import json

import pytest

from tests.support.states.applied_state import A, State

UNKNOWN = {"(unknown)": True}


@pytest.fixture
def shop(backend):
    return State(backend)


def is_mere_revert(shop, planned, *runs):
    return shop.call("mere_reverts", changes=[{"address": A, "planned": planned}], runs=runs) == [A]


def test_only_the_value_from_before_all_missing_runs_is_a_mere_revert(shop):
    first, second = shop.apply("ann", A, a=2), shop.apply("bob", A, a=3)
    assert is_mere_revert(shop, {"size": 1, "arn": UNKNOWN}, first, second)
    assert is_mere_revert(shop, {"size": 2}, second)
    for planned in ({"size": 2}, {"size": 1, "tag": "mine"}, None):
        assert not is_mere_revert(shop, planned, first, second)


def test_a_creation_and_a_removal_can_be_mere_reverts(shop):
    removal = shop.apply("ann", A, a=None)
    assert is_mere_revert(shop, {"size": 1}, removal)
    creation = shop.apply("bob", A, a=2)
    assert is_mere_revert(shop, None, creation)


def test_a_pruned_version_proves_nothing(shop):
    run = shop.apply("ann", A, a=2)
    shop.prune()
    assert not is_mere_revert(shop, {"size": 1}, run)


@pytest.mark.parametrize(
    ("earlier", "later", "planned", "is_kept"),
    [
        ({"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 2, "b": 2}, True),
        ({"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 1, "b": 2}, False),
        ({"a": 1}, {}, {"a": 1, "b": 2}, False),
        (["a"], ["a", "b"], ["a", "b", "c"], True),
        (["a"], ["a", "b"], ["a", "c"], False),
        ("a", "a b", "a b c", False),
    ],
)
def test_an_output_must_keep_the_change_of_a_run(service, earlier, later, planned, is_kept):
    query = "select kl_internal.keeps_change(%(earlier)s, %(later)s, %(later)s, %(planned)s)"
    values = {"earlier": earlier, "later": later, "planned": planned}
    assert service.rows(query, **{name: json.dumps(each) for name, each in values.items()}) == [
        (is_kept,)
    ]
