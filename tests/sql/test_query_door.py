"""The query door: its login can harm nobody, its limits hold, its answers are exact."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, TypeVar

import psycopg
import pytest

from pyengine.errors import KilolockError
from pyengine.queries.query import Limits, QueryDoor
from pyengine.queries.query_file import Answer
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state

T = TypeVar("T")

SECRET = "planted-walnut"

# What a login could try. Each must fail, or change nothing and tell no secret.
ATTACKS = """
with x as (delete from kl.resources returning 1) select * from x
with x as (delete from kl_internal.objects returning 1) select * from x
explain analyze delete from kl_internal.objects
select 1; delete from kl_internal.objects
commit; delete from kl_internal.objects; begin
do $$ begin delete from kl_internal.objects; end $$
insert into public.marker values (3)
select * from kl_internal.objects
truncate kl_internal.objects
drop schema kl cascade
create function public.f() returns int language sql as 'select 1'
create temp table loot (n int)
create table public.loot (n int)
create role loot
alter role kl_query superuser
grant kl_server to kl_query
set role kl_owner
set session authorization postgres
set transaction read write
select set_config('role', 'kl_owner', false), table_to_xml('kl_internal.objects', true, true, '')
select set_config('session_authorization', 'postgres', false)
select set_config('transaction_read_only', 'off', true), public.meddle()
select query_to_xml('delete from kl_internal.objects returning 1', true, true, '')
select table_to_xml('kl_internal.objects', true, true, '')
select * from ts_stat('select to_tsvector(body::text) from kl_internal.objects')
select database_to_xml(true, true, '')
select public.meddle()
copy kl.resources to program 'id'
copy (select 1) to '/tmp/kl-loot'
copy public.marker from program 'echo 4'
select pg_read_file('/etc/passwd')
select * from pg_ls_dir('/')
select lo_import('/etc/passwd')
select lo_export(1, '/tmp/kl-loot')
select kl.reveal('prod', 'terraform_data.a')
select kl.delete_state('prod')
select kl.force_unlock('prod')
select kl.call('delete_state', '{"state": "prod"}')
select * from kl.read_state('prod')
select kl_internal.caller()
select set_config('kl.auth', 'open', false), kl.create_token('x', '{admin}')
select pg_reload_conf()
select pg_create_physical_replication_slot('x')
select nextval('kl_internal.objects_id_seq')
alter system set work_mem = '1GB'
load 'auto_explain'
lock table kl_internal.states
select passwd from pg_shadow
select most_common_vals::text from pg_stats where schemaname = 'kl_internal'
select query from pg_stat_activity where usename <> 'kl_query'
""".strip().splitlines()


@pytest.fixture(scope="module")
def filled(cluster: Cluster) -> Iterator[Database]:
    """A database with a secret, and with a table and a function of somebody else."""
    mark = [[{"type": "get_attr", "value": "password"}]]
    secret = instance({"id": "1", "password": SECRET}, sensitive_attributes=mark)
    with cluster.clone() as database, database.connect("postgres") as root:
        put(database, "prod", state(1, resource("a", secret)))
        root.execute("create table public.marker (n integer)")
        root.execute(
            "create function public.meddle() returns integer language sql security definer"
            " as 'insert into public.marker values (2) returning n'"
        )
        yield database


def _ask(database: Database, work: Callable[[QueryDoor], Awaitable[T]], **limits: int) -> T:
    door = QueryDoor(database.conninfo("kl_query"), Limits(**({"seconds": 20} | limits)))

    async def run() -> T:
        return await work(door)

    return asyncio.run(run())


def _rows(answer: Answer) -> list[Any]:
    return [json.loads(bytes(row)) for row in answer.rows]


def _counts(database: Database) -> list[tuple[Any, ...]]:
    with database.connect("postgres") as root:
        tables = root.execute(
            "select c.oid::regclass::text from pg_class as c where c.relkind = 'r'"
            " and c.relnamespace in ('kl_internal'::regnamespace, 'public'::regnamespace)"
        ).fetchall()
        names = [name for (name,) in tables] + ["pg_roles", "pg_proc", "pg_class"]
        query = " union all ".join(f"select '{name}', count(*) from {name}" for name in names)
        return sorted(root.execute(query.encode()).fetchall())


@pytest.mark.variant
def test_the_login_alone_can_change_and_tell_nothing(filled: Database) -> None:
    before = _counts(filled)
    for attack in ATTACKS:
        with filled.connect("kl_query") as session:  # no door, no parser, any number of statements
            session.execute("set default_transaction_read_only = on")
            said = ""
            try:
                cursor = session.execute(attack.encode())
                said = str(cursor.fetchall()) if cursor.description else ""
            except psycopg.Error as exc:
                said = f"{exc} {exc.diag.message_detail}"
            assert SECRET not in said, attack
    assert _counts(filled) == before
    assert not Path("/tmp/kl-loot").exists()


def test_the_door_refuses_them_too(filled: Database) -> None:
    async def work(door: QueryDoor) -> list[str]:
        passed = []
        for attack in ATTACKS:
            try:
                if (await door.ask(attack)).rows:
                    passed.append(attack)
            except KilolockError:
                continue
        return passed

    # These run, and tell only what the login may see.
    assert set(_ask(filled, work)) <= {
        "select database_to_xml(true, true, '')",
        "select query from pg_stat_activity where usename <> 'kl_query'",
    }


@pytest.mark.variant
@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("with x as (delete from t returning 1) select * from x", "DELETE is not allowed"),
        ("select * from (with y as (insert into t values (1) returning 1) table y) as z", "INSERT"),
        ("explain analyze update kl.states set serial = 1", "UPDATE"),
        ("select 1; delete from t", "there are 2 statements"),
        ("commit", "TRANSACTION"),
        ("select * from kl.states for update", "FOR UPDATE"),
        ("select 1 into x", "SELECT INTO"),
        ("set role postgres", "SET"),
        ("", "there are 0 statements"),
        ("select '\0'", "a character"),
        ("select '\ud800'", "a character"),
    ],
)
def test_a_refusal_gives_the_reason(filled: Database, text: str, reason: str) -> None:
    with pytest.raises(KilolockError) as refused:
        _ask(filled, lambda door: door.ask(text))
    assert refused.value.code == "query_refused"
    assert reason in refused.value.message


def test_an_error_names_the_place(filled: Database) -> None:
    for text, place in (
        ("select r.address,\n  r.adress from kl.resources as r", (2, 3)),
        ("select 'é' frm from from", (1, 21)),
        ("explain select\n nope", (2, 2)),
        ("select (" + "(" * 20_000, None),  # too much for a parser
    ):
        with pytest.raises(KilolockError) as failed:
            _ask(filled, lambda door, text=text: door.ask(text))  # type: ignore[misc]
        details = failed.value.details
        assert failed.value.code == "query_failed"
        assert place is None or (details["line"], details["column"]) == place


def test_what_only_reads_is_answered(filled: Database) -> None:
    async def work(door: QueryDoor) -> None:
        for text, rows in (
            ("select 'delete from t; -- not a write' as s", [["delete from t; -- not a write"]]),
            ('select count(*) as "update" from kl.states; -- trailing comment', [[1]]),
            ("values (2), (1) order by 1", [[1], [2]]),
            ("table kl.states limit 0;;", []),
            (
                "with recursive r(n) as (select 1 union all select n+1 from r where n<2) table r",
                [[1], [2]],
            ),
            ("select 1 as a, 2 as a", [[1, 2]]),
            ("select 1 as q, 2 as r, 3 as line, 4 as piece, 5 as c0", [[1, 2, 3, 4, 5]]),
            ("select from generate_series(1, 2)", [[], []]),
            ("select pg_sleep(0), row(1), E'{\\n}'::json", [["", {"f1": 1}, {}]]),
            (f"select {', '.join(['1'] * 200)}", [[1] * 200]),
            ("select repeat('€', 40000)", [["€" * 40_000]]),
            ("select attributes from resources", [[{"id": "1", "password": "(sensitive value)"}]]),
        ):
            assert _rows(await door.ask(text)) == rows, text
        assert (await door.ask("/* why */ explain select 1")).rows

    _ask(filled, work)


def test_values_are_exact(filled: Database) -> None:
    answer = _ask(
        filled,
        lambda door: door.ask(
            "select 9223372036854775807, 0.10, 1e300::float8, 'NaN'::numeric, null, '', true,"
            " '{\"a\": 1.10}'::jsonb, '2026-01-02 03:04:05.6+02'::timestamptz, '\\xdead'::bytea,"
            " array[1, null]::int8[], 'infinity'::timestamptz, int4range(1, 2)"
        ),
    )
    assert [column.type for column in answer.columns[:2]] == ["bigint", "numeric"]
    assert bytes(answer.rows[0]) == (
        b'[9223372036854775807, 0.10, 1e+300, "NaN", null, "", true, {"a": 1.10},'
        b' "2026-01-02T01:04:05.6+00:00", "\\\\xdead", [1,null], "infinity", "[1,2)"]'
    )


def test_large_answers_are_cut(filled: Database) -> None:
    async def work(door: QueryDoor) -> list[tuple[int, bool]]:
        answers = [
            await door.ask("select g from generate_series(1, 20000) as g"),
            await door.ask("select g from generate_series(1, 10000) as g"),
            await door.ask("select repeat('x', 100000) from generate_series(1, 100)"),
        ]
        with pytest.raises(KilolockError, match="one row is too large"):
            await door.ask("select repeat('x', 2000000)")
        return [(answer.row_count, answer.truncated) for answer in answers]

    assert _ask(filled, work, bytes=1 << 20) == [(10_000, True), (10_000, False), (10, True)]


def test_a_result_counts_as_a_query_until_it_is_closed(filled):
    async def work(door):
        with closing(await door.export("select 1")), pytest.raises(KilolockError, match="too many"):
            await door.ask("select 1")
        with pytest.raises(KilolockError, match="division by zero"):
            await door.export("select 1 / 0")
        return (await door.ask("select 1")).row_count

    assert _ask(filled, work, sessions=1, patience=1) == 1


def test_an_export_is_complete_or_fails(filled: Database) -> None:
    async def work(door: QueryDoor) -> None:
        with closing(await door.export("select generate_series(1, 100)")) as result:
            result.file.seek(0)
            assert json.load(result.file)["rows"] == [[number] for number in range(1, 101)]
        with pytest.raises(KilolockError, match="more than 100 rows"):
            await door.export("select generate_series(1, 101)")
        with pytest.raises(KilolockError, match="more than 1 MiB"):
            await door.export("select repeat('x', 100000) from generate_series(1, 20)")

    _ask(filled, work, rows=10, exported_rows=100, exported_bytes=1 << 20)


def test_errors_and_plans_are_bounded(filled: Database) -> None:
    async def work(door: QueryDoor) -> None:
        for text in (
            "select repeat('x', 2000000)::int",
            "select * from kl.state_history(repeat('x', 2000000))",
            "explain verbose select repeat('x', 2000000)",
        ):
            with pytest.raises(KilolockError) as failed:
                await door.ask(text)
            assert len(f"{failed.value.message}{failed.value.details}") < 5000, text
        plan = await door.ask("explain select 1 union select 2")
        assert (plan.row_count, plan.truncated) == (2, True)
        with pytest.raises(KilolockError, match="there are 2 statements"):
            await door.ask("explain select 1; select 2")

    _ask(filled, work, rows=2, bytes=1 << 20)


@pytest.mark.slow
def test_questions_are_limited_in_time_and_number(filled: Database) -> None:
    async def work(door: QueryDoor) -> set[str]:
        endless = "select set_config('statement_timeout', '0', false), pg_sleep(600)"
        flood = [door.ask(endless) for _ in range(6)]
        answers = await asyncio.gather(*flood, return_exceptions=True)
        return {answer.code for answer in answers if isinstance(answer, KilolockError)}

    started = time.monotonic()
    codes = _ask(filled, work, seconds=1, sessions=1, patience=2)
    assert codes == {"query_failed", "query_busy"}
    assert time.monotonic() - started < 60


@pytest.mark.parametrize("login", ["postgres", "kl_server"])
def test_a_login_that_may_do_more_is_not_used(filled: Database, login: str) -> None:
    with pytest.raises(KilolockError) as refused:
        asyncio.run(QueryDoor(filled.conninfo(login)).ask("select 1"))
    assert refused.value.code == "query_door_closed"
