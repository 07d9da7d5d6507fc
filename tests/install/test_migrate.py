import asyncio
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import psycopg
import pytest

from pyengine import db, install
from pyengine.embedded import programs
from pyengine.errors import KilolockError
from pyengine.install import tree
from pyengine.install.tree import SqlTree
from tests.support.servers.clusters import Cluster, Database


def _migrate(database: Database, sql: SqlTree | None = None, **options: int) -> install.Outcome:
    return asyncio.run(install.migrate(database.conninfo("postgres"), sql=sql, **options))


def _status(database: Database, user: str = "postgres") -> install.Status:
    async def ask() -> install.Status:
        async with await db.connect(database.conninfo(user)) as conn:
            return await install.status(conn)

    return asyncio.run(ask())


def _release(*texts: str) -> SqlTree:
    """Return a release that has these functions and views only."""
    ours = tree.load()
    functions = {file: text for file, text in ours.functions.items() if file.count("/") == 1}
    texts += (  # migrate calls these
        _function("kl_internal.invalidate_states(p uuid[])", "int", "0"),
        _function("kl_internal.truncate_cache()", "boolean", "false"),
        _function("kl_internal.mask_stored_listings()", "int", "0"),
        _function("kl_internal.add_shapes(p text, p_is_imported boolean)", "int", "0"),
    )
    functions |= {f"functions/{number}.sql": text for number, text in enumerate(texts)}
    return SqlTree(ours.migrations, functions)


def _with_migration(text: str) -> SqlTree:
    ours = tree.load()
    return SqlTree(ours.migrations | {"migrations/9999_test.sql": text}, ours.functions)


def _function(signature: str, result: str, value: str) -> str:
    return (
        f"create or replace function {signature} returns {result} language sql"
        f" as $$ select {value} $$;"
    )


def _dump(database: Database) -> str:
    pg_dump = programs.installed("pg_dump")[database.cluster.version]
    command = [pg_dump, "--schema-only", database.conninfo("postgres")]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    return "\n".join(line for line in text.splitlines() if "restrict " not in line)  # random


@pytest.mark.variant
def test_an_empty_database_gets_everything_once(cluster: Cluster) -> None:
    with cluster.empty_database() as database:
        assert _status(database) == "absent"
        outcome = _migrate(database)
        assert outcome.applied == tuple(Path(file).stem for file in tree.load().migrations)
        assert outcome.advice == ()
        assert _status(database) == _status(database, "kl_server") == "current"
        before = _dump(database)
        assert _migrate(database).applied == ()
        assert _dump(database) == before


def test_a_database_that_cannot_store_all_characters_is_refused(newest_cluster: Cluster) -> None:
    newest_cluster.execute(
        "create database ascii template template0 encoding 'SQL_ASCII' locale_provider libc"
        " locale 'C'"
    )
    try:
        with pytest.raises(KilolockError, match="UTF8"):
            asyncio.run(install.migrate(newest_cluster.conninfo("postgres", "ascii")))
    finally:
        newest_cluster.execute("drop database ascii")


@pytest.mark.costly
def test_many_installers_at_once_end_in_one_installation(bare_cluster: Cluster) -> None:
    async def install_everywhere(*databases: Database) -> list[install.Outcome]:
        targets = [database.conninfo("postgres") for database in databases * 2]
        return await asyncio.gather(*(install.migrate(conninfo) for conninfo in targets))

    with bare_cluster.empty_database() as one, bare_cluster.empty_database() as two:
        outcomes = asyncio.run(install_everywhere(one, two))
        assert sum(bool(outcome.applied) for outcome in outcomes) == 2
        assert _dump(one) == _dump(two)


@pytest.mark.slow
def test_a_release_may_change_everything_that_only_it_uses(cluster: Cluster) -> None:
    old = _release(
        _function("kl_internal.f(p_a integer)", "integer", "1"),
        _function("kl_internal.g(p_a integer)", "integer", "1"),
        _function("kl_internal.gone()", "integer", "1"),
        "create or replace view kl.v as select kl_internal.f(1) as f, kl_internal.g(1) as g;",
        "create or replace view kl.w as select v.f, kl_internal.gone() as gone from kl.v as v;",
        "create or replace view kl.gone as select w.gone from kl.w as w;",
        _function("kl.rows(p_row kl.v)", "setof kl.v", "p_row"),
    )
    new = _release(
        _function("kl_internal.f(p_b integer)", "text", "'new'"),
        _function("kl_internal.g(p_a integer, p_b text default '')", "integer", "2"),
        "create or replace view kl.v as select kl_internal.g(1) as g, kl_internal.f(1) as f;",
        "create or replace view kl.w as select v.f from kl.v as v;",
        _function("kl.rows(p_row kl.v)", "setof kl.v", "p_row"),
    )
    with cluster.empty_database() as database, cluster.empty_database() as fresh:
        _migrate(database, old)
        assert _status(database) == "older"
        _migrate(database, new)
        with database.connect() as conn:
            row = conn.execute("select r.*, w.f from kl.v, kl.rows(v) as r, kl.w").fetchone()
        assert row == (2, "new", "new")
        _migrate(fresh, new)
        assert _dump(database) == _dump(fresh)


@pytest.mark.variant
def test_views_of_analysts_survive_or_are_named(cluster: Cluster) -> None:
    helper = _function("kl_internal.f()", "integer", "1")
    view = "create or replace view kl.v as select kl_internal.f() as a, 2 as b"
    with cluster.empty_database() as database, database.connect("postgres") as conn:
        _migrate(database, _release(helper, f"{view};"))
        conn.execute("create view report as select v.a, v.b from kl.v")

        better = _function("kl_internal.f(p_x integer default 7)", "integer", "p_x")
        _migrate(database, _release(better, f"{view}, 3 as c;"))
        assert conn.execute("select r.* from report as r").fetchone() == (7, 2)

        before = _dump(database)
        for views in ([f"{view.replace('2 as b', 'null::text as b')};"], []):
            with pytest.raises(KilolockError, match=r"view public\.report depends on view kl"):
                _migrate(database, _release(better, *views))
        assert _dump(database) == before


@pytest.mark.variant
def test_a_failing_file_undoes_everything_and_is_named(cluster: Cluster) -> None:
    bad_view = "-- é\ncreate or replace view kl.v as\nselect x.y from kl.nothing as x;"
    bad_function = (
        "\ncreate or replace function kl.f(out a text) returns integer language sql as '';"
    )
    bad_migration = {"migrations/9999_bad.sql": "select 1;\nselect 1 / 0;"}
    ours = tree.load()
    with cluster.empty_database() as database:
        before = _dump(database)
        for sql, message in (
            (_release(bad_view), r"functions/0.sql:3: relation \"kl.nothing\" does not exist"),
            (_release(bad_function), "functions/0.sql:2: "),
            (
                SqlTree(ours.migrations | bad_migration, ours.functions),
                "migrations/9999_bad.sql",
            ),
        ):
            with pytest.raises(KilolockError, match=message) as caught:
                _migrate(database, sql)
            assert caught.value.code == "script_failed"
            assert _dump(database) == before


def test_a_changed_migration_and_a_later_release_are_refused(database: Database) -> None:
    ours = tree.load()
    edited = {"migrations/0001_schemas.sql": "select 1;"}
    with pytest.raises(KilolockError, match=r"0001_schemas\.sql has changed"):
        _migrate(database, SqlTree(ours.migrations | edited, ours.functions))
    with database.connect("postgres") as conn:
        conn.execute("insert into kl_internal.migrations values ('9999_future', 'x')")
    assert _status(database) == "newer"
    with pytest.raises(KilolockError, match="9999_future"):
        _migrate(database)


@pytest.mark.slow
def test_readers_and_writers_only_delay_the_installation(database: Database) -> None:
    for statement in (
        "select from kl.installation",
        "lock table kl_internal.states in row exclusive mode",
    ):
        with database.connect("postgres", autocommit=False) as busy:
            busy.execute(statement.encode())
            with pytest.raises(KilolockError, match="pg_stat_activity"):
                _migrate(database, wait_seconds=0, lock_timeout_ms=50)
            with database.connect() as other:
                other.execute("select from kl.installation")
            busy.rollback()
    _migrate(database)


@pytest.mark.variant
def test_the_blocking_session_is_named(database: Database) -> None:
    with (
        database.connect("kl_query", autocommit=False) as analyst,
        database.connect("kl_query", autocommit=False) as bystander,
    ):
        analyst.execute("set application_name = dbt")
        analyst.execute("select 'a value' from kl.resources")
        bystander.execute("select from pg_class")
        with pytest.raises(KilolockError) as raised:
            _migrate(database, wait_seconds=0, lock_timeout_ms=50)
        message = raised.value.message
        session = "role kl_query, application dbt, idle in transaction"
        assert f"process {analyst.info.backend_pid} ({session}" in message
        assert f"process {bystander.info.backend_pid} " not in message
        assert "a value" not in message


@pytest.mark.costly
@pytest.mark.parametrize("source", ["kl.inventory", "kl_internal.tokens"])
def test_an_open_transaction_does_not_make_the_installer_stop_writers(
    database: Database, source: str
) -> None:
    release = _with_migration("alter table kl_internal.tokens add note text;")
    with database.connect("postgres") as reader, database.connect("postgres") as writer:
        writer.execute("set lock_timeout = '1ms'")
        with ThreadPoolExecutor(1) as thread, reader.transaction():
            reader.execute(f"select from {source}".encode())
            upgrade = thread.submit(_migrate, database, release, wait_seconds=0)
            while not upgrade.done():
                writer.execute("select from kl_internal.states for update")
                wait([upgrade], timeout=0.05)
            with pytest.raises(KilolockError, match=f"process {reader.info.backend_pid} "):
                upgrade.result()
    assert _migrate(database, release).applied == ("9999_test",)


@pytest.mark.costly
def test_the_installer_does_not_wait_for_the_end_of_a_vacuum(database: Database) -> None:
    """Like autovacuum, this session keeps its lock until another one waits for it."""
    release = _with_migration("alter table kl_internal.tokens add note text;")
    waiters = """
        select from pg_locks where not granted and pg_backend_pid() = any (pg_blocking_pids(pid))
    """
    with database.connect("postgres") as vacuum, ThreadPoolExecutor(1) as thread:
        with vacuum.transaction():
            vacuum.execute("lock table kl_internal.objects in share update exclusive mode")
            upgrade = thread.submit(
                _migrate, database, release, wait_seconds=0, lock_timeout_ms=30_000
            )
            while not upgrade.done() and not vacuum.execute(waiters).fetchall():
                wait([upgrade], timeout=0.05)
        assert upgrade.result().applied == ("9999_test",)


@pytest.mark.costly
def test_a_reader_cannot_deadlock_with_a_running_migration(database: Database) -> None:
    """It could if it were able to lock one relation, and then had to wait for another."""
    release = _with_migration("""
        create table kl_internal.unlocked as
        select oid::regclass::text as name from pg_class
        where relnamespace::regnamespace::text in ('kl', 'kl_internal') and relkind in ('r', 'v')
            and relname <> 'unlocked' and oid not in (
                select relation from pg_locks
                where pid = pg_backend_pid() and mode = 'AccessExclusiveLock' and relation > 0
            );
    """)
    _migrate(database, release)
    with database.connect("postgres") as conn:
        assert conn.execute("select name from kl_internal.unlocked").fetchall() == []


@pytest.mark.variant
def test_a_backup_does_not_stop_an_installation_that_alters_no_table(database: Database) -> None:
    with database.connect("postgres", autocommit=False) as backup:
        backup.execute("lock table kl_internal.states, kl_internal.objects in access share mode")
        assert _migrate(database, wait_seconds=0).applied == ()


@pytest.mark.variant
def test_an_analyst_cannot_stop_the_installation(database: Database) -> None:
    with database.connect("kl_query") as analyst:
        # Everybody may take advisory locks. An earlier release waited for this one.
        analyst.execute("select pg_advisory_lock(%s)", (0x6B696C6F6C6F636B,))
        _migrate(database, wait_seconds=1)


def test_rights(cluster: Cluster) -> None:
    sql = _release(
        _function("kl_internal.f()", "integer", "1"),
        "create or replace view kl.v as select kl_internal.f() as f;",
        _function("kl.g()", "integer", "1"),
        _function("kl.reveal()", "integer", "1"),
        "comment on function kl.reveal() is 'Reveal.\nTags: secrets.';",
        _function("kl.h()", "integer", "1"),
        "comment on function kl.h() is 'List.\nTags: analysts, report.';",
        _function("kl.i()", "integer", "1"),
        "comment on function kl.i() is 'Not for analysts.\nTags: public, analysts.';",
    )
    allowed = {
        "select f from kl.v": {"kl_server", "kl_query"},
        "select kl.g()": {"kl_server"},
        "select kl.h()": {"kl_server", "kl_query"},
        "select kl.i()": {"kl_server"},
        "select kl.reveal()": {"kl_server", "kl_secrets"},
        "select kl_internal.f()": {"kl_server"},
        "insert into kl_internal.staged_chunks (chunk_no, bytes) values (1, '')": {"kl_server"},
        "select from kl_internal.staged_chunks": set(),
        "select from kl_internal.states": set(),
        "create temporary table t ()": set(),
    }
    with cluster.empty_database() as database, database.connect("postgres") as conn:
        _migrate(database, sql)
        conn.execute("create role stranger")
        found: dict[str, set[str]] = {statement: set() for statement in allowed}
        for statement in allowed:
            for role in ("kl_server", "kl_query", "kl_secrets", "stranger"):
                conn.execute(f"set role {role}".encode())
                try:
                    conn.execute(statement.encode())
                    found[statement].add(role)
                except psycopg.errors.InsufficientPrivilege:
                    pass
                conn.execute("reset role")
        conn.execute("drop role stranger")
    assert found == allowed
