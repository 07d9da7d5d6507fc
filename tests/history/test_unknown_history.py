"""The time before a state's oldest imported version is unknown, and not empty."""

import pytest

from tests.support.states.documents import ENCRYPTED, LINEAGE, lock_info, state
from tests.support.states.findings import aws
from tests.support.states.histories import day, queue

pytestmark = pytest.mark.slow


def _warnings(history, sql):
    result = history.server.client.post("/v1/query", json={"sql": sql}).raise_for_status().json()
    return [text for text in result.get("warnings", []) if "unknown history" in text]


def _gaps(history, moment):
    return history.select("cause", "inventory_gaps(%(moment)s)", moment=moment)


@pytest.mark.variant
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


def _ages(history, relation="inventory"):
    return history.select("name, age_known", relation)


@pytest.mark.variant
def test_the_objects_of_the_oldest_version_were_found(history):
    old = [queue(name, name) for name in ("edited", "moved", "replaced")]
    history.import_version(58, day(1), old)
    new = [queue("edited", "edited", days=7), queue("b", "moved"), queue("replaced", "other")]
    history.import_version(59, day(2), [*new, queue("new", "new")])

    assert history.select("distinct action", "resource_changes", "version_no = 1") == [("found",)]
    assert history.select("address", "resource_changes", "action = 'added'") == [
        ("aws_sqs_queue.new",)
    ]
    expected = [("b", False), ("edited", False), ("new", True), ("replaced", True)]
    for relation in ("inventory", "resources", "inventory_at(now())"):
        assert _ages(history, relation) == expected
    assert history.select("first_seen_at", "inventory", "name = 'b'") == [(day(1),)]


def test_a_whole_history_has_known_ages(history):
    history.import_version(1, day(1), [queue("a", "1")])
    assert history.select("action", "resource_changes") == [("added",)]
    assert _ages(history) == [("a", True)]


def test_a_first_apply_adds_its_objects_whatever_its_serial(history):
    history.apply([queue("a", "1")])
    assert history.select("action", "resource_changes") == [("added",)]


@pytest.mark.parametrize(
    ("operation", "serial"),
    [("migration destination state", 1), ("migration destination state", 2), ("state-push", 1)],
)
def test_terraform_brings_objects_of_unknown_age(history, operation, serial):
    if serial > 1:
        history.backend.post(state(1)).raise_for_status()
    lock = lock_info("moving") | {"Operation": operation}
    history.backend.lock(lock).raise_for_status()
    history.backend.post(state(serial, queue("a", "1")), "moving").raise_for_status()
    assert history.select("action", "resource_changes") == [("found",)]
    assert _ages(history) == [("a", False)]


def test_a_forgotten_object_returns_with_its_unknown_age(history):
    role = aws("aws_iam_role.a", id="a", unique_id="AROA1")
    for serial, resources in ((5, [role]), (6, []), (7, [role])):
        history.import_version(serial, day(serial), resources)
    assert history.select("first_seen_at, age_known", "inventory") == [(day(5), False)]


@pytest.mark.parametrize(("first", "is_known"), [(1, True), (2, False)])
def test_a_second_import_inherits_the_ages_of_the_first(history, first, is_known):
    history.import_version(first, day(first), [queue("a", "1")])
    history.delete()
    history.import_version(3, day(3), [queue("a", "1", days=7), queue("b", "2")])
    assert _ages(history) == [("a", is_known), ("b", True)]


def test_an_object_after_an_encrypted_version_has_an_unknown_age(history):
    history.backend.post(ENCRYPTED).raise_for_status()
    history.lineage = LINEAGE
    history.apply([queue("a", "1")])
    assert _ages(history) == [("a", False)]


@pytest.mark.parametrize(
    ("sql", "is_warned"),
    [
        ("select from inventory where first_seen_at > '2000-01-01'", True),
        # The end of a gap is rounded up to a second, and other tests have just left gaps.
        ("select from inventory where first_seen_at > now() + interval '1 second'", False),
        ("select max(changed_at) from inventory", True),
        ("select min(created_at) from states", True),
        ("select count(*) from state_versions", True),
        ("table states", True),
        ("select to_jsonb(i) ->> 'first_seen_at' from inventory as i", True),
        ("select properties::text from inventory", False),
        ("select address, age_known from inventory", False),
        ("select address from inventory except select address from inventory_at(now())", False),
    ],
)
def test_a_query_of_ages_is_warned(history, sql, is_warned):
    history.import_version(58, day(10), [queue("a", "1")])
    assert bool(_warnings(history, sql)) is is_warned
