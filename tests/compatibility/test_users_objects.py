"""What users have built on schema kl keeps working after an upgrade."""

import asyncio

import psycopg
import pytest
from msgspec.structs import replace

from pyengine import install
from pyengine.errors import KilolockError
from pyengine.install import tree
from tests.support.project.releases import FORMAT_1, FORMAT_2, as_params, rows

pytestmark = pytest.mark.slow

VIEWS_ON_EVERYTHING = """
    select format('create view public.v_%%s as select * from kl.%%1$I', c.relname)
    from pg_class as c
    where c.relnamespace = 'kl'::regnamespace and c.relkind = 'v' and c.relname <> all (%(changed)s)
    union all
    select format('create view public.f_%%s as select from kl.%%I(%%s)', p.oid, p.proname, (
        select string_agg('null::' || t::regtype, ', ') from unnest(p.proargtypes) as t
    ))
    from pg_proc as p
    where p.pronamespace = 'kl'::regnamespace and p.proname <> all (%(changed)s)
"""
# The views and functions that were removed, or have lost an argument or a column.
CHANGED = [
    *("ack_drift", "commit_refresh", "drift_findings", "drift_history", "drift_origins"),
    *("drift_to_plan", "incomplete_notice", "known_path", "last_applies", "list_current_drift"),
    *("list_states", "name_state", "query_notice", "rollback_resource"),
    *("begin_scoped_apply", "hidden_object_users", "parent_arguments", "request_turns"),
    "turn_holders",
]
KEPT = "select proname from pg_proc where proname like '% (%'"


def migrate(database, *added):
    sql = tree.load()
    files = {f"functions/{number}.sql": text for number, text in enumerate(added)}
    sql = replace(sql, functions=sql.functions | files)
    asyncio.run(install.migrate(database.conninfo("postgres"), sql=sql))


@pytest.mark.parametrize("commit", as_params(without=[FORMAT_1]))
def test_a_view_on_any_function_or_view_survives(cluster, old_database, commit):
    with cluster.clone(old_database(cluster, commit)) as old, old.connect("postgres") as conn:
        for (statement,) in conn.execute(VIEWS_ON_EVERYTHING, {"changed": CHANGED}).fetchall():
            conn.execute(statement)
        conn.execute("""
            create view states as select state_name, serial from kl.states order by 1, 2;
            create view tokens as select * from kl.list_tokens() where revoked_at is null;
            create materialized view history as select * from kl.state_history('prod');
            grant select on states, tokens to kl_analyst;
        """)
        queries = ("table states", "table tokens", "table history")
        before = [rows(conn, query) for query in queries]
        migrate(old)
        conn.execute("refresh materialized view history")
        assert all(before)
        assert [rows(conn, query) for query in queries] == before
        with old.connect("kl_query") as analyst:
            assert rows(analyst, "table public.states")
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                rows(analyst, "table public.tokens")


def test_a_view_on_a_removed_name_stops_the_upgrade(cluster, old_database):
    removed = "select to_regclass('kl.drift_findings'), to_regproc('kl.known_path')"
    with cluster.clone(old_database(cluster, "9cb378a")) as old, old.connect("postgres") as conn:
        conn.execute("""
            create view on_view as select address from kl.drift_findings;
            create view on_function as select kl.known_path('prod', 'terraform_data.b');
            create view on_column as select opaque from kl.list_states();
        """)
        with pytest.raises(KilolockError, match="Drop the dependent objects") as raised:
            migrate(old)
        for name in ("on_column", "on_view", "on_function"):
            assert f"view public.{name} depends on" in raised.value.message
        assert "depends on function kl.list_states(" in raised.value.message
        assert conn.execute(removed).fetchone() == ("drift_findings", "known_path")
        conn.execute("drop view on_column, on_view, on_function")
        migrate(old)
        assert conn.execute(removed).fetchone() == (None, None)


def test_a_direct_grant_survives(cluster, old_database):
    with cluster.clone(old_database(cluster, FORMAT_2)) as old, old.connect("postgres") as conn:
        conn.execute("grant execute on function kl.list_states to pg_monitor with grant option")
        migrate(old)
        assert conn.execute(
            "select has_function_privilege("
            "'pg_monitor', 'kl.list_states'::regproc, 'execute with grant option')"
        ).fetchone() == (True,)
        assert rows(conn, KEPT) == []


def test_a_view_follows_several_releases(database):
    def function(more, columns, values):
        return (
            f"create or replace function kl.f(p_a integer default 1{more})"
            f" returns table ({columns}) language sql as 'select {values}';"
        )

    last = function(", p_b integer default 3", "b integer, a integer", "0, p_a * p_b")
    with database.connect("postgres") as conn:
        migrate(database, function("", "a integer", "p_a"))
        conn.execute("create view report as select * from kl.f(10)")
        migrate(database, function("", "a integer, b integer", "p_a * 2, 0"))
        migrate(database, last)
        assert rows(conn, "table report") == [{"a": 30}]
        for incompatible in ([function("", "a numeric, b integer", "0.5, 0")], []):
            with pytest.raises(KilolockError, match="objects that others use"):
                migrate(database, *incompatible)
        conn.execute("drop view report")
        migrate(database, last)
        assert rows(conn, KEPT) == []
