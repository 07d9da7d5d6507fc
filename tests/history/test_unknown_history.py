"""The time before a state's oldest imported version is unknown, and not empty."""

import pytest

from tests.support.histories import day, queue

pytestmark = pytest.mark.slow


def _warnings(history, sql):
    result = history.server.client.post("/v1/query", json={"sql": sql}).raise_for_status().json()
    return [text for text in result.get("warnings", []) if "unknown history" in text]


def _gaps(history, moment):
    return history.select("cause", "inventory_gaps(%(moment)s)", moment=moment)


@pytest.mark.quick
def test_only_a_query_about_an_earlier_time_names_the_state(history):
    history.import_version(58, day(10), [queue("a", "1")])
    assert _gaps(history, day(9)) == [("unknown history",)]
    assert _gaps(history, day(10)) == []
    (warning,) = _warnings(history, f"select from inventory_at('{day(9)}')")
    assert "leaves out" in warning
    (warning,) = _warnings(history, "select from inventory_history limit 1")
    assert "unknown history before 20" in warning
    assert _warnings(history, "select from inventory_at(now())") == []
    assert _warnings(history, "select from inventory") == []
    assert history.select("cause, affects_present", "incomplete_states") == [
        ("unknown history", False)
    ]


def test_a_state_did_not_exist_before_its_first_version(history):
    history.import_version(1, day(10), [queue("a", "1")])
    assert _gaps(history, day(5)) == []
    assert history.select("cause", "incomplete_states") == []


@pytest.mark.parametrize(("first", "second"), [(1, 3), (3, 1), (2, 3), (3, 2), (2, 2)])
def test_the_earlier_of_two_imports_tells_where_the_history_begins(history, first, second):
    for serial in range(first, 4):
        history.import_version(serial, day(serial), [queue("a", "1", size=serial)])
    history.delete()
    for serial in range(second, 4):
        history.import_version(serial, day(serial), [queue("a", "1", size=serial)])
    oldest = min(first, second)
    assert _gaps(history, day(oldest + 0.5)) == []
    assert _gaps(history, day(oldest - 0.5)) == ([("unknown history",)] if oldest > 1 else [])
