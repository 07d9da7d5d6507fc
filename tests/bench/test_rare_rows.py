"""A search that finds nothing must not read a state's whole history."""

import pytest

from tests.support.states.activity import apply, refresh

pytestmark = pytest.mark.bench

_HISTORY = 1000
_ROWS_READ = """
    select sum(pg_stat_get_xact_tuples_returned(oid))
    from pg_class where relnamespace = 'kl_internal'::regnamespace
"""


@pytest.fixture
def conn(service):
    return service.superuser


def rows_read(conn, query, *values):
    """Return the rows that a query reads, which must return true."""
    with conn.transaction():
        [(before,)] = conn.execute(_ROWS_READ)
        assert conn.execute(query, values).fetchall() == [(True,)]
        [(after,)] = conn.execute(_ROWS_READ)
    return after - before


def repeat(conn, table, state_id, changes):
    """Copy a state's only row of a table, with other values in some columns."""
    conn.execute(
        f"insert into kl_internal.{table} overriding system value select copy.*"
        f" from kl_internal.{table} as own, generate_series(2, {_HISTORY}) as no,"
        f" jsonb_populate_record(own, jsonb_build_object({changes})) as copy"
        " where own.state_id = %s",
        [state_id],
    )
    conn.execute(f"analyze kl_internal.{table}")


@pytest.fixture
def state_id(service, backend):
    apply(backend, "ann", "a")
    return service.call("state_id", state=backend.name)


def test_an_author_who_never_wrote_under_a_prefix(conn, backend, state_id):
    repeat(conn, "state_versions", state_id, "'version_no', no, 'id', md5(no::text)")
    query = "select not exists (select from kl.list_activity(%s, 'bob'))"
    assert rows_read(conn, query, backend.name) < _HISTORY / 10


def test_a_state_that_was_never_refreshed_in_its_root_module(conn, backend, state_id):
    refresh(backend)
    repeat(conn, "refresh_runs", state_id, "'id', md5(no::text)")
    query = "select kl_internal.is_first_reading(%s, '', %s) = %s"
    assert rows_read(conn, query, state_id, True, True) < _HISTORY / 10
    assert rows_read(conn, query, state_id, False, False) < _HISTORY / 10


def test_a_state_that_only_imports_have_locked(conn, state_id):
    conn.execute(
        "delete from kl_internal.events where state_id = %s and kind <> 'lock'", [state_id]
    )
    assert rows_read(conn, "select kl_internal.was_planned(%s)", state_id)
    conn.execute(
        "update kl_internal.events"
        " set detail = jsonb_set(detail, '{lock,ID}', to_jsonb(kl_internal.import_lock_id()))"
        " where state_id = %s",
        [state_id],
    )
    repeat(conn, "events", state_id, "'id', -no")
    assert rows_read(conn, "select not kl_internal.was_planned(%s)", state_id) < _HISTORY / 10
