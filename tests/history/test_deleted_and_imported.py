"""Deleting and importing states does not rewrite the past."""

import pytest

from tests.support.states.documents import instance
from tests.support.states.histories import History, day, queue, queues
from tests.support.states.readers import marks

_DURING = "tstzrange(created_at, deleted_at) @> %(time)s"
_BUCKET = [
    (1, day(10), [queue("a", "1")]),
    (2, day(20), [queue("a", "1"), queue("b", "2")]),
    (3, day(30), [queue("b", "2")]),
]


def _import(history, versions=_BUCKET):
    for version in versions:
        history.import_version(*version)


def test_a_deleted_state_keeps_its_past_and_has_no_present(history):
    before = history.apply([queue("a", "1")])
    deleted = history.delete()
    assert history.at(before) == [("1",)]
    assert history.at(deleted) == []
    assert history.select("address", "inventory") == []
    assert history.select("is_current", "state_versions") == [(False,)]
    assert history.select("new_delete_version_no", "resource_changes") == [(2,)]
    ending = "delete_version_no, delete_source, deleted_at = state_deleted_at"
    assert history.select(ending, "resource_history") == [(2, "delete", True)]

    history.server.call("undelete_state", state=history.name)
    assert history.at(deleted) == []
    assert history.at(history.now()) == [("1",)]


@pytest.mark.variant
def test_the_marks_of_a_new_state_apply_to_the_deleted_one_of_its_name(history):
    before = history.apply([queue("a", "1", pin="4711-4711")])
    history.delete()
    marked = instance({"id": "1", "pin": "4711-4711"}, sensitive_attributes=marks("pin"))
    history.apply([queue("a", "1")], [queue("renamed", "1")], [queues("renamed", marked)])
    assert history.at(before, "attributes ->> 'pin'") == [("(sensitive value)",)]


@pytest.mark.slow
@pytest.mark.parametrize(("first", "second"), [(0, 0), (0, 1), (2, 0)])
def test_a_source_that_is_imported_again_counts_once(history, first, second):
    """Either import may lack the oldest versions."""
    _import(history, _BUCKET[first:])
    history.delete()
    _import(history, _BUCKET[second:])
    for number, count in ((5, 0), (15, 1), (25, 2), (35, 1)):
        assert len(history.at(day(number))) == count
        assert len(history.select("1", "resource_history", _DURING, time=day(number))) == count
    assert history.select("serial", "state_versions") == [(1,), (2,), (3,)]
    assert history.select("created_at, action", "resource_changes") == [
        (day(10), "added"),
        (day(20), "added"),
        (day(30), "removed"),
    ]


@pytest.mark.variant
def test_applies_between_two_imports_stay_in_the_past(history):
    _import(history)
    applied = history.apply([queue("b", "2"), queue("c", "3")])
    history.delete()
    _import(history)
    assert history.at(applied) == [("2",), ("3",)]
    assert history.at(history.now()) == [("2",)]
    assert history.select("name", "resource_history", _DURING, time=applied) == [("b",), ("c",)]
    assert history.select("name", "resource_history", "delete_version_no is null") == [("b",)]


@pytest.mark.variant
def test_a_source_without_history_continues_the_deleted_state(history):
    _import(history)
    history.delete()
    history.import_version(5, day(50), [queue("b", "2"), queue("c", "3")])
    assert history.select("first_seen_at", "inventory") == [(day(20),), (day(50),)]
    added = history.select("resource_id", "resource_changes", "action = 'added'")
    assert added == [("1",), ("2",), ("3",)]


@pytest.mark.slow
@pytest.mark.parametrize("written_at", [day(30), day(33)], ids=["moved", "copied"])
def test_a_renamed_file_continues_its_history(history, written_at):
    renamed = History(history.server.backend())
    renamed.lineage = history.lineage
    _import(history)
    renamed.import_version(3, written_at, _BUCKET[-1][2])
    history.delete()
    for number, count in ((25, 2), (31, 1), (35, 1)):
        assert len(history.at(day(number)) + renamed.at(day(number))) == count
    assert renamed.select("first_seen_at", "inventory") == [(day(20),)]
    assert renamed.select("action", "resource_changes") == []


def test_imported_versions_have_their_own_dates_and_no_author(history):
    _import(history)
    assert history.select("created_at, updated_at", "states") == [(day(10), day(30))]
    assert history.select("last_apply_at", "freshness") == [(day(30),)]
    assert history.select("first_seen_at, changed_at", "inventory") == [(day(20), day(20))]
    assert history.select("distinct actor", "resource_changes") == [("unknown",)]
    (author,) = history.server.call("version_author", state=history.name)
    assert author["person"] == "unknown"
