import asyncio
import logging
from collections.abc import Awaitable, Callable
from types import SimpleNamespace

import pytest

from pyengine import db
from pyengine.errors import KilolockError
from tests.support.servers.clusters import Database

_TOKEN = "select current_setting('kl.token', true)"


@pytest.fixture(scope="module")
def database(cluster):
    """These tests end sessions, but store nothing, so they share one database."""
    with cluster.clone() as clone:
        yield clone


def _fails_with(database: Database, statement: str, *, user: str = "postgres") -> KilolockError:
    async def run() -> None:
        async with db.Database(database.conninfo(user)) as pool, pool.transaction() as conn:
            await conn.execute(statement.encode())

    with pytest.raises(KilolockError) as caught:
        asyncio.run(run())
    return caught.value


def _run(database: Database, work: Callable[[db.Database], Awaitable[None]]) -> None:
    async def run() -> None:
        async with db.Database(database.conninfo()) as pool:
            await work(pool)

    asyncio.run(run())


def test_our_own_error_keeps_code_message_and_detail(database: Database) -> None:
    error = _fails_with(
        database,
        "do $$ begin raise exception using errcode = 'KL303', message = 'held',"
        """ detail = '{"ID": "a", "n": 12345678901234567890, "x": 1.50}'; end $$""",
    )
    assert (error.code, error.http_status, error.message) == ("terraform_locked", 423, "held")
    assert error.details == {"ID": "a", "n": 12345678901234567890, "x": "1.50"}


def test_detail_that_is_not_an_object_is_dropped(database: Database) -> None:
    error = _fails_with(
        database,
        "do $$ begin raise exception using errcode = 'KL001', message = 'm',"
        " detail = 'prose'; end $$",
    )
    assert error.details == {}


def test_missing_right_is_forbidden(database: Database) -> None:
    error = _fails_with(database, "select from kl_internal.migrations", user="kl_query")
    assert (error.code, error.http_status) == ("forbidden", 403)


def test_other_errors_show_and_log_the_sqlstate_only(
    database: Database, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.DEBUG):
        error = _fails_with(database, "select 'hunter2'::integer")
    assert (error.code, error.http_status, error.sqlstate) == ("internal", 500, "22P02")
    assert "hunter2" not in str(error) + repr(error.details) + caplog.text
    assert "22P02" in caplog.text


def test_no_server_is_database_unavailable() -> None:
    async def run() -> None:
        async with db.Database("host=/nonexistent", timeout=0.2):
            pass

    with pytest.raises(KilolockError) as caught:
        asyncio.run(run())
    assert (caught.value.code, caught.value.http_status) == ("database_unavailable", 503)


def test_an_ended_connection_is_database_unavailable_and_replaced(database: Database) -> None:
    async def work(pool: db.Database) -> None:
        with pytest.raises(KilolockError) as caught:
            async with pool.connection() as conn:
                pid = conn.info.backend_pid
                with database.connect("postgres") as admin:
                    admin.execute("select pg_terminate_backend(%s, 60000)", (pid,))
                await conn.execute("select 1")
        assert caught.value.code == "database_unavailable"
        async with pool.connection() as conn:
            await conn.execute("select 1")

    _run(database, work)


def _end_all_sessions(database: Database) -> None:
    database.cluster.execute(
        "select pg_terminate_backend(pid, 60000) from pg_stat_activity"
        f" where datname = '{database.name}' and backend_type = 'client backend'"
    )


async def _backend_pid(conn: db.Connection) -> int:
    return int(await db.fetch_value(conn, "select pg_backend_pid()"))


def test_a_new_session_takes_over_from_dead_ones_with_all_settings(database: Database) -> None:
    names = ("kl.token", "kl.release", "transaction_read_only", "transaction_isolation")
    attempts: list[list[str]] = []

    async def note_settings(conn: db.Connection) -> None:
        query = "select current_setting(%s)"
        attempts.append([await db.fetch_value(conn, query, (name,)) for name in names])

    async def run() -> None:
        async with db.Database(f"{database.conninfo()} options='-c kl.release=1.2.3'") as pool:
            async with pool.connection(), pool.connection(), pool.connection():
                pass
            _end_all_sessions(database)
            await pool.run(note_settings, db.Caller(token="t"), read_only=True)
            assert pool.statistics()["returns_bad"] == 1  # the others were replaced untried

    asyncio.run(run())
    assert attempts == [["t", "1.2.3", "on", "read committed"]]


def test_a_session_without_a_transaction_is_alive_too(database: Database) -> None:
    async def work(pool: db.Database) -> None:
        _end_all_sessions(database)
        async with pool.connection() as conn:
            assert await db.fetch_value(conn, "select 1") == 1

    _run(database, work)


def test_work_that_has_begun_is_not_repeated_on_a_new_session(database: Database) -> None:
    attempts: list[int] = []

    async def interrupted(conn: db.Connection) -> None:
        attempts.append(1)
        _end_all_sessions(database)
        await conn.execute("select 1")

    async def work(pool: db.Database) -> None:
        with pytest.raises(KilolockError) as caught:
            await pool.run(interrupted)
        assert caught.value.code == "database_unavailable"

    _run(database, work)
    assert len(attempts) == 1


def test_a_dead_single_session_is_not_replaced(database: Database) -> None:
    async def run() -> None:
        async with db.SingleSession(database.conninfo(), "test") as session:
            _end_all_sessions(database)
            await session.run(_backend_pid)

    with pytest.raises(KilolockError) as caught:
        asyncio.run(run())
    assert (caught.value.code, caught.value.details) == ("database_unavailable", {})


def test_a_refused_setting_costs_no_session(database: Database) -> None:
    async def work(pool: db.Database) -> None:
        pid = await pool.run(_backend_pid)
        with pytest.raises(KilolockError) as caught:
            await pool.run(_backend_pid, db.Caller(actor="a\0b"))
        assert caught.value.code == "invalid_request"
        assert await pool.run(_backend_pid) == pid

    _run(database, work)


def test_a_cancelled_transaction_leaves_nothing_to_the_next_user(database: Database) -> None:
    """It is cancelled after each number of steps of the event loop, so also while it begins."""

    async def run() -> None:
        async with db.Database(database.conninfo(), max_size=1) as pool:
            for steps in range(12):
                task = asyncio.create_task(pool.run(_backend_pid, db.Caller(token="t")))
                for _ in range(steps):
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.wait([task])
                assert task.cancelled() or task.exception() is None
                async with pool.connection() as conn:
                    assert not await db.fetch_value(conn, _TOKEN)
                    assert conn.info.transaction_status.name == "IDLE"

    asyncio.run(run())


@pytest.mark.parametrize("sqlstate", ["40001", "40P01"])
def test_a_lost_race_is_run_once_more(database: Database, sqlstate: str) -> None:
    attempts: list[int] = []

    async def flaky(conn: db.Connection) -> str:
        attempts.append(1)
        if len(attempts) == 1:
            await conn.execute(
                f"do $$ begin raise exception using errcode = '{sqlstate}'; end $$".encode()
            )
        return "done"

    async def work(pool: db.Database) -> None:
        assert await pool.run(flaky) == "done"

    _run(database, work)
    assert len(attempts) == 2


@pytest.mark.parametrize(("seconds_each", "expected"), [(1, 30), (100, 5)])
def test_lost_races_end_after_30_seconds_and_five_attempts(
    database: Database, monkeypatch: pytest.MonkeyPatch, seconds_each: int, expected: int
) -> None:
    attempts: list[int] = []
    clock = SimpleNamespace(monotonic=lambda: len(attempts) * seconds_each)
    monkeypatch.setattr("pyengine.db.retry.time", clock)
    monkeypatch.setattr("pyengine.db.retry._PAUSE_SECONDS", (0, 0))

    async def hopeless(conn: db.Connection) -> None:
        attempts.append(1)
        await conn.execute("do $$ begin raise exception using errcode = '40001'; end $$")

    async def work(pool: db.Database) -> None:
        with pytest.raises(KilolockError) as caught:
            await pool.run(hopeless)
        assert (caught.value.sqlstate, caught.value.code) == ("40001", "database_unavailable")

    _run(database, work)
    assert len(attempts) == expected


def test_caller_is_known_inside_the_transaction_only(database: Database) -> None:
    async def work(pool: db.Database) -> None:
        query = "select current_setting('kl.token', true), current_setting('kl.actor', true)"
        async with pool.transaction(db.Caller(token="t", actor="a")) as conn:
            assert await (await conn.execute(query)).fetchone() == ("t", "a")
        async with pool.connection() as conn:
            row = await (await conn.execute(query)).fetchone()
            assert row is not None
            assert not any(row)

    _run(database, work)


def test_a_transaction_rolls_back_on_any_error(database: Database) -> None:
    async def run() -> None:
        async with db.Database(database.conninfo("postgres")) as pool:
            with pytest.raises(RuntimeError):
                async with pool.transaction() as conn:
                    await conn.execute("create table public.gone ()")
                    raise RuntimeError
            async with pool.connection() as conn:
                cursor = await conn.execute("select to_regclass('public.gone') is null")
                assert await cursor.fetchone() == (True,)

    asyncio.run(run())


def test_sessions_carry_a_name_and_no_jit(database: Database) -> None:
    async def work(pool: db.Database) -> None:
        async with pool.transaction() as conn:
            cursor = await conn.execute(
                "select current_setting('application_name'), current_setting('jit')"
            )
            assert await cursor.fetchone() == ("kilolock", "off")

    _run(database, work)


def test_text_postgresql_refuses_is_an_invalid_request(database: Database) -> None:
    async def work(pool: db.Database) -> None:
        with pytest.raises(KilolockError) as caught:
            async with pool.connection() as conn:
                await conn.execute("select %s::text", ("a\0b",))
        assert caught.value.code == "invalid_request"

    _run(database, work)
