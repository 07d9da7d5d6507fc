"""Masked revisions and their diffs are stored, and never outlive what they may show."""

import json

import pytest

from tests.support.servers.placing import move_environment
from tests.support.servers.writing import put
from tests.support.states.documents import instance, state
from tests.support.states.histories import AWS, day, queue, queues
from tests.support.states.readers import marks
from tests.support.states.refreshed_histories import RefreshedHistory

pytestmark = pytest.mark.variant

MASK = "(sensitive value)"
_STATE_IDS = "array(select id from kl_internal.states where name = %(name)s)"
_INDEX = f"""
    select pg_advisory_xact_lock(kl_internal.filler_key(id)),
        kl_internal.index_changes(id, 'infinity')
    from unnest({_STATE_IDS}) as id
"""
_STORED = f"""
    select coalesce(string_agg(stored::text, ' '), '')
    from kl_internal.change_index as stored
    where stored.state_id = any ({_STATE_IDS})
"""
_SHOWN = """
    select concat(
        (select json_agg(c) from kl.resource_changes as c where state_name = %(name)s),
        (select json_agg(h) from kl.inventory_history as h where state_name = %(name)s),
        (select json_agg(h) from kl.resource_history as h where state_name = %(name)s),
        (select json_agg(t) from kl.resource_timeline(%(name)s, 'aws_sqs_queue.a') as t),
        (select json_agg(d) from kl.diff_versions(%(name)s, 'v1') as d)
    )
"""


def index(history):
    """Index all versions, and return the stored rows as text."""
    history.server.rows(_INDEX, name=history.name)
    return history.server.rows(_STORED, name=history.name)[0][0]


def right_after(history, statement, query):
    """Return the result of a query in the transaction of a statement, before any filler runs."""
    root, parameters = history.server.superuser, {"name": history.name}
    with root.transaction():
        root.execute(statement, parameters)
        return root.execute(query, parameters).fetchone()[0]


def problems(history):
    found = history.server.call("verify_state", state=history.name)
    return [(row["version_no"], row["address"]) for row in found]


def write_notes(history, *notes):
    for note in notes:
        history.apply([queue("a", "1", note=note)])


def test_a_scrub_takes_the_copies_along(history):
    write_notes(history, "treetop", "hilltop", "rooftop")
    assert "treetop" in index(history)
    scrub = "select kl.scrub_state(%(name)s, 'treetop', true)"
    assert "treetop" not in right_after(history, scrub, _STORED)
    assert history.select("changes -> 0 ->> 'old'", "resource_changes", "version_no = 2") == [
        ("(scrubbed)",)
    ]
    assert problems(history) == []


def test_a_prune_takes_along_the_diff_of_a_replacement_in_two_saves(history):
    write_notes(history, "treetop")
    history.apply([], [queue("a", "2", note="hilltop")])
    assert '""old"": ""treetop""' in index(history)
    prune = """
        select from kl.state_versions as kept,
            kl.prune_state(kept.state_name, now() - kept.created_at, true)
        where kept.state_name = %(name)s and kept.version_no = 2
    """
    assert "treetop" not in right_after(history, prune, _STORED)
    assert "treetop" not in index(history)
    assert problems(history) == []


def test_a_purge_leaves_no_copy(history):
    write_notes(history, "treetop", "hilltop")
    history.delete()
    assert "hilltop" in index(history)
    assert right_after(history, "select kl.prune_state(%(name)s, '0', true)", _STORED) == ""
    assert index(history) == ""


def marked_note(name="a"):
    return queues(name, instance({"id": "1", "note": "x"}, sensitive_attributes=marks("note")))


def shown_before_the_fill(history, write):
    """Return what the views show after a write, while the filler is kept away."""
    root, parameters = history.server.superuser, {"name": history.name}
    lock = f"select pg_advisory_lock(kl_internal.filler_key(id)) from unnest({_STATE_IDS}) as id"
    root.execute(lock, parameters)
    try:
        write()
        return root.execute(_SHOWN, parameters).fetchone()[0]
    finally:
        root.execute("select pg_advisory_unlock_all()")


@pytest.mark.parametrize("name", ["a", "moved"])
def test_a_late_mark_hides_the_stored_past(history, name):
    write_notes(history, "treetop", "hilltop", "rooftop")
    assert "treetop" in index(history)
    shown = shown_before_the_fill(history, lambda: history.apply([marked_note(name)]))
    assert MASK in shown
    assert "top" not in shown
    assert "top" not in index(history)
    assert problems(history) == []


def test_a_late_mark_hides_the_diff_of_an_import_that_confirms_a_refresh(each_service):
    history = RefreshedHistory(each_service, "confirmed")
    history.import_version(1, day(1), [queue("a", "1", note="treetop")])
    history.refresh(queue("a", "1", note="hilltop"))
    history.import_version(5, day(2), [queue("a", "1", note="hilltop"), queue("b", "2")])
    assert history.select("version_no", "resource_changes", "changes is not null") == [(3,)]
    index(history)
    later = [marked_note(), queue("b", "2")]
    shown = shown_before_the_fill(history, lambda: history.import_version(6, day(3), later))
    assert "top" not in shown
    assert "top" not in index(history)


def test_a_new_schema_masks_and_compares_again(history):
    history.apply([queue("a", "1", note="treetop", zones=["x", "y"])])
    history.apply([queue("a", "1", note="hilltop", zones=["y", "x"])])
    assert "treetop" in index(history)
    attributes = [{"name": "note", "sensitive": True}, {"name": "zones", "type": ["set", "string"]}]

    def cache_schema():
        history.server.call(
            "cache_provider_schema", source=AWS.split('"')[1], hash="h1:a", provider={},
            resources={"aws_sqs_queue": {"block": {"attributes": attributes}}}, state=history.name,
        )  # fmt: skip

    assert "top" not in shown_before_the_fill(history, cache_schema)
    assert history.select("changes", "resource_changes", "version_no = 2") == [
        ([{"path": "note", "old": MASK, "new": MASK}],)
    ]
    assert problems(history) == []


@pytest.mark.parametrize(
    ("damage", "version_no"),
    [
        ("""update {} set attributes = attributes || '{{"note": "x"}}' where version_no = 1""", 1),
        ("update {} set changes = '[]' where version_no = 2", 2),
        ("delete from {} where version_no = 3", 3),
    ],
)
def test_verify_finds_a_wrong_copy(history, damage, version_no):
    write_notes(history, "a", "b", "c")
    index(history)
    assert problems(history) == []
    statement = f"{damage.format('kl_internal.change_index')} and state_id = any ({_STATE_IDS})"
    history.server.superuser.execute(statement, {"name": history.name})
    assert problems(history) == [(version_no, "aws_sqs_queue.a")]
    history.server.call("reset_cache", state=history.name)
    index(history)
    assert problems(history) == []


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(2))
def test_verify_gives_no_false_alarm(each_service, seed):
    history = RefreshedHistory(each_service, f"verified-{seed}", seed)
    for step in history.steps():
        step()
        index(history)
        assert problems(history) == [], step.__name__


@pytest.mark.costly
def test_another_database_and_a_limited_analyst(database, newest_cluster):
    def rows(place, query, role="postgres"):
        with place.connect(role) as conn:
            return conn.execute(query).fetchall()

    def fill(place):
        while rows(place, "select kl.fill_cache()") != [(0,)]:
            pass

    rows(database, "select kl.create_workspace('acme'), kl.create_environment('acme', 'far')")
    query = "select state_prefix from kl_internal.named_environments where name = 'acme/far'"
    [(prefix,)] = rows(database, query)
    for name, word in (("near", "tree"), (f"{prefix}far", "hill")):
        put(database, name, *(state(no, queue("a", "1", note=f"{word} {no}")) for no in (1, 2)))
    fill(database)
    past = """
        select changes -> 0 ->> 'old' from kl.resource_changes where changes is not null
        union all
        select attributes ->> 'note' from kl.inventory_history where valid_to is not null
        order by 1
    """
    with newest_cluster.clone() as other:
        move_environment(database, "acme/far", other)
        fill(other)
        assert "hill" not in json.dumps(
            rows(database, "select stored::text from kl_internal.change_index as stored")
        )
        assert rows(database, past, "kl_query") == 2 * [("hill 1",)] + 2 * [("tree 1",)]
        rows(database, "select kl.limit_analyst('kl_query', '{acme/far}')")
        assert rows(database, past, "kl_query") == 2 * [("hill 1",)]
        put(database, f"{prefix}far", state(3, marked_note()))
        assert {note for (note,) in rows(database, past, "kl_query")} == {MASK}
