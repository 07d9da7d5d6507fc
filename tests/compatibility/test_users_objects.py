"""What users have built on schema kl keeps working after an upgrade."""

import asyncio

import psycopg
import pytest
from msgspec.structs import replace

from pyengine import install
from pyengine.errors import KilolockError
from pyengine.install import tree
from tests.support.releases import FORMAT_1, FORMAT_2, as_params, rows

pytestmark = pytest.mark.slow

VIEWS_ON_EVERYTHING = """
    select format('create view public.v_%s as select * from kl.%1$I', c.relname)
    from pg_class as c
    where c.relnamespace = 'kl'::regnamespace and c.relkind = 'v'
    union all
    select format('create view public.f_%s as select from kl.%I(%s)', p.oid, p.proname, (
        select string_agg('null::' || t::regtype, ', ') from unnest(p.proargtypes) as t
    ))
    from pg_proc as p
    where p.pronamespace = 'kl'::regnamespace
"""
KEPT = "select proname from pg_proc where proname like '% (%'"


def migrate(database, *added):
    sql = tree.load()
    files = {f"functions/{number}.sql": text for number, text in enumerate(added)}
    sql = replace(sql, functions=sql.functions | files)
    asyncio.run(install.migrate(database.conninfo("postgres"), sql=sql))


@pytest.mark.parametrize("commit", as_params(without=[FORMAT_1]))
def test_a_view_on_any_function_or_view_survives(cluster, old_database, commit):
    with cluster.clone(old_database(cluster, commit)) as old, old.connect("postgres") as conn:
        for (statement,) in conn.execute(VIEWS_ON_EVERYTHING).fetchall():
            conn.execute(statement)
        conn.execute("""
            create view states as select * from kl.list_states();
            create view tokens as select * from kl.list_tokens();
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
