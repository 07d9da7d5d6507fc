"""A reader changes while a write to its upstream has marked it, but has not committed yet."""

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from tests.support.processes.waiting import wait_for
from tests.support.servers.placing import move_environment
from tests.support.servers.writing import put
from tests.support.states.documents import instance, output, remote_state, resource, state
from tests.support.states.masked_readers import MASK, SECRET, db, rows

pytestmark = pytest.mark.variant

_GATE = 1  # the key of an advisory lock
_STOP_BEFORE_COMMIT = f"""
    create function public.wait_at_gate() returns trigger language plpgsql
    as 'begin perform pg_advisory_xact_lock_shared({_GATE}); return null; end';
    create constraint trigger wait_at_gate after insert on kl_internal.sensitive_marks
    initially deferred for each row when (new.upstream like '%db')
    execute function public.wait_at_gate()
"""
_WAITING = """
    select pid from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'
"""
_COPY = resource("copy", instance({"id": SECRET}))
_URL = {"url": output(f"pg://ann:{SECRET}@db")}
_MOVES = json.dumps([{"address": "terraform_data.copy", "to": "terraform_data.copy"}])


def app(serial, *resources, outputs=None):
    return state(serial, remote_state("db"), *resources, outputs=outputs or {})


def fill_cache(database):
    wait_for(lambda: rows(database, "select kl.fill_cache()") == [(0,)])


def while_db_marks_app(database, change, *, marking=None):
    """Start `change`, and fill the cache, just before db commits its new sensitive output."""
    marking = marking or partial(put, database, "db", db(password=SECRET))
    fill_cache(database)
    with ThreadPoolExecutor() as pool, database.connect("postgres") as gate:
        gate.execute(_STOP_BEFORE_COMMIT)
        with gate.transaction():
            gate.execute("select pg_advisory_xact_lock(%s)", [_GATE])
            marked = pool.submit(marking)
            wait_for(lambda: rows(database, _WAITING))
            changing = pool.submit(change)
            wait_for(lambda: changing.done() or len(rows(database, _WAITING)) == 2)
            fill_cache(database)
        marked.result()
        changing.result()
    fill_cache(database)


def assert_is_masked(database, relation):
    shown = str(rows(database, f"select * from kl.{relation}", role="kl_query"))
    assert MASK in shown
    assert SECRET not in shown


@pytest.mark.parametrize(
    "removal",
    [
        pytest.param(app(3, outputs=_URL), id="upload"),
        pytest.param("kl.remove_resources('app', '{terraform_data.copy}', true)", id="rm"),
        pytest.param("kl.rollback_state('app', 'previous', null, true)", id="rollback"),
        pytest.param(f"kl.move_resources('app', '{_MOVES}', 'other', true, true)", id="move"),
    ],
)
def test_the_version_that_removes_a_copy_masks_it(database, removal):
    put(database, "app", app(1, outputs=_URL), app(2, _COPY, outputs=_URL))
    if isinstance(removal, str):
        while_db_marks_app(database, lambda: rows(database, f"select {removal}"))
    else:
        while_db_marks_app(database, lambda: put(database, "app", removal))
    removed = "select resource_id from kl.resource_changes where change = 'removed'"
    assert rows(database, removed, role="kl_query") == [(MASK,)]
    assert_is_masked(database, "resource_changes")


def test_a_removed_output_is_masked(database):
    put(database, "app", app(1, outputs=_URL))
    while_db_marks_app(database, lambda: put(database, "app", app(2)))
    assert_is_masked(database, "resource_timeline('app', 'output.url')")


def test_a_deleted_state_is_masked(database):
    put(database, "app", app(1, _COPY))
    while_db_marks_app(database, lambda: rows(database, "select kl.delete_state('app')"))
    assert_is_masked(database, "resource_changes")


@pytest.mark.parametrize(
    "erasure",
    [
        pytest.param(f"kl.scrub_state('app', '{SECRET}', true)", id="scrub"),
        pytest.param("kl.prune_state('app', '0 seconds', true)", id="prune"),
    ],
)
def test_an_erased_output_is_not_kept_as_a_secret(database, erasure):
    put(database, "app", app(1, outputs=_URL), app(2))
    while_db_marks_app(database, lambda: rows(database, f"select {erasure}"))
    learned = "select value from kl_internal.output_secrets where state_id = kl.state_id('app')"
    assert [value for (value,) in rows(database, learned) if SECRET in value] == []


def test_a_copy_is_masked_while_its_upstream_moves_into_the_database(newest_cluster):
    with newest_cluster.clone() as main, newest_cluster.clone() as away:
        rows(main, "select kl.create_workspace('acme')")
        ((prefix,),) = rows(main, "select kl.create_environment('acme', 'prod')")
        put(main, f"{prefix}/db", db(password=SECRET), login="postgres")
        move_environment(main, "acme/prod", away)

        reader = [remote_state(f"{prefix}/db"), _COPY]
        put(main, "app", state(1, *reader), login="postgres")
        later = state(2, *reader, resource("later", instance({"id": SECRET})))
        while_db_marks_app(
            main,
            partial(put, main, "app", later, login="postgres"),
            marking=partial(move_environment, main, "acme/prod", None),
        )
        assert rows(main, "select resource_id from kl.resources where name = 'later'") == [(MASK,)]
