"""A query's verdict does not depend on its spelling."""

import asyncio
import random

import pglast
import psycopg
import pytest
from pglast import ast
from pglast.stream import RawStream

from pyengine.queries import user_sql
from pyengine.queries.user_sql.parsing import read_statement
from pyengine.queries.user_sql.tree import walk
from tests.support.servers.service import running_server
from tests.support.servers.verdicts import AMI, RIGHT, SHOP, WARNED, WRONG, add_states

pytestmark = pytest.mark.variant

# Each has the rows and columns of the view. The last four give its columns other names on the way.
SPELLINGS = [
    "select * from {view}",
    "with own as (select * from {view}) select * from own",
    "select {restored} from (select {renamed} from {view}) as own",
    "select {restored} from (select * from {view}) as own ({names})",
    "select {restored} from {view} as own ({names})",
    "with own ({names}) as (table {view}) select {restored} from own",
]


@pytest.fixture(scope="module")
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        add_states(server)
        yield server


@pytest.fixture(scope="module")
def columns(server):
    """The columns of each view."""
    return dict(
        server.rows(
            "select table_name::text, array_agg(quote_ident(column_name) order by ordinal_position)"
            " from information_schema.columns where table_schema = 'kl' group by 1"
        )
    )


@pytest.fixture(scope="module")
def fails(server):
    """Run a query and judge it as kl query does, but in one session, which compiles only once."""

    async def judge(conn, sql):
        async with conn.transaction(force_rollback=True):
            statement = await read_statement(conn, sql)
            with user_sql.collecting_warnings(conn) as omissions:
                await user_sql.name_queried_states(conn, statement)
                await conn.execute(sql.encode())
            warnings, is_incomplete = await user_sql.judge_result(conn, sql, statement)
        assert not [warning for warning in warnings if warning.startswith("could not check")], sql
        return is_incomplete or bool(omissions)

    with asyncio.Runner() as runner:
        conninfo = server.database.conninfo("kl_query")
        conn = runner.run(psycopg.AsyncConnection.connect(conninfo, autocommit=True))
        runner.run(conn.execute("set search_path = kl, public; set jit = off"))
        yield lambda sql: runner.run(judge(conn, sql))
        runner.run(conn.close())


def respelled(sql, columns, choose):
    """Return a query in which each view is a subquery, in the spelling that `choose` returns."""
    statement = pglast.parse_sql(sql)[0].stmt
    subqueries = {}
    for node, _ in walk(statement):
        if isinstance(node, ast.RangeVar) and node.relname in columns:
            pairs = [(column, f"c{no}") for no, column in enumerate(columns[node.relname])]
            placeholder = f"view_{len(subqueries)}_"
            subqueries[placeholder] = choose().format(
                view=node.relname,
                names=", ".join(new for _, new in pairs),
                renamed=", ".join(f"{old} as {new}" for old, new in pairs),
                restored=", ".join(f"{new} as {old}" for old, new in pairs),
            )
            node.alias = node.alias or ast.Alias(node.relname)
            node.relname = placeholder
    text = RawStream()(statement)
    for placeholder, subquery in subqueries.items():
        text = text.replace(placeholder, f"({subquery})")
    return text


@pytest.mark.parametrize("sql", WRONG + WARNED + RIGHT)
def test_wrapped_views_keep_the_verdict(columns, fails, sql):
    chance = random.Random(sql)
    for spellings in (SPELLINGS[:2], SPELLINGS[2:]):
        text = respelled(sql, columns, lambda among=spellings: chance.choice(among))
        assert fails(text) == (sql in WRONG), text


@pytest.mark.costly
@pytest.mark.parametrize("sql", WRONG + WARNED + RIGHT)
def test_an_own_view_has_the_verdict_of_its_text(server, fails, sql):
    conn = server.superuser
    conn.execute("set search_path = kl, public")
    names = [column.name for column in conn.execute(sql.encode()).description or ()]
    # A view cannot have two columns of one name.
    listed = "" if len(set(names)) == len(names) else "(first, second)"
    conn.execute(
        f"drop view if exists public.saved; create view public.saved {listed} as {sql};"
        " grant select on public.saved to kl_analyst".encode()
    )
    verdict = fails("table saved")
    assert verdict or sql not in WRONG
    assert verdict == fails(f"select * from ({sql}) as saved")


def test_own_views_are_read_through_each_other(server, fails):
    server.superuser.execute(
        "create schema closed;"
        f" create view closed.servers as select address, {AMI} as ami"
        f" {SHOP.replace('inventory', 'kl.inventory')};"
        " create view public.images (server, image) as table closed.servers;"
        " grant select on public.images to kl_analyst"
    )
    assert fails("select count(*) from images where image = 'treetop'")
    assert not fails("select image from images where server = 'aws_instance.b'")


def test_a_statement_whose_copies_multiply_is_not_checked(server):
    tables = [f"t{no + 1} as (select t.* from t{no} as t, t{no} as u)" for no in range(40)]
    sql = f"with t0 as (select 1), {', '.join(tables)} table t40"
    result = server.client.post("/v1/query", json={"sql": sql}).json()
    assert result["incomplete"]
    assert result["warnings"][0].startswith("could not check the names")
