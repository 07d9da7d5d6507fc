"""A job may overwrite a run from a desk only where its own commit edits the same values."""

import pytest

from pyengine.client.planning.reverts.base.comparison import edits_every_value
from pyengine.client.terraform.plan import PlannedChange


def update(before, after):
    return PlannedChange(
        address="terraform_data.a", deposed="", actions=("update",), moved_from=None,
        is_import=False, is_tainted=False, updated=frozenset(["input"]), forced_by=frozenset(),
        before={"input": before}, after={"input": after}, detail=None,
    )  # fmt: skip


@pytest.mark.parametrize(
    ("base", "desk", "commit", "expected"),
    [
        (1, 2, 3, True),
        (1, 2, 1, False),
        ({"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 3, "b": 3}, True),
        ({"a": 1, "b": 1}, {"a": 2, "b": 2}, {"a": 3, "b": 1}, False),
        (None, {"a": 1}, {"b": 1}, False),
        (["a"], ["a", "x"], ["a", "y"], False),
        (["a"], ["a", "x"], ["a", "x", "y"], True),
        (["a", "x"], ["a"], ["a", "x", "y"], False),
        ('[{"a": 1, "b": 1}]', '[{"a": 2, "b": 1}]', '[{"a": 3, "b": 1}]', True),
        ('[{"a": 1, "b": 1}]', '[{"a": 2, "b": 1}]', '[{"a": 1, "b": 3}]', False),
        ("a=1\nb=1", "a=2\nb=1", "a=1\nb=3", False),
    ],
)
def test_each_part_of_a_value_counts(base, desk, commit, expected):
    assert edits_every_value(update(desk, commit), update(desk, base), ["input"]) == expected
