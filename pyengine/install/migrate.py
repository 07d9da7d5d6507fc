"""Install and upgrade the schema: one transaction, one installer at a time, as kl_owner.

With several databases, each has a transaction. All of them take their locks before any does work,
and none commits until all have done it. The main database commits last.
"""

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import PurePath
from typing import Final

import msgspec
import psycopg

from pyengine import db
from pyengine.db.retry import Failure, is_conflict, retried
from pyengine.errors import KilolockError
from pyengine.install import blockers, databases, format_1, provider_catalog, tree
from pyengine.install.databases import Target
from pyengine.install.roles import prepare
from pyengine.install.tree import SqlTree, Statement

# The errors of two installers that change the same role, or create the same schema.
_RACES: Final = ("concurrently updated", "pg_namespace_nspname_index")


class Outcome(msgspec.Struct, frozen=True):
    """The result of an installation."""

    # The migrations that were new.
    applied: tuple[str, ...]
    # The number of functions and views.
    functions: int
    # Optional statements that this role lacked the privileges to run.
    advice: tuple[str, ...]
    # Warnings about environments in other databases that are missing, or were not upgraded.
    warnings: tuple[str, ...]


async def migrate(
    conninfo: str,
    *,
    sql: SqlTree | None = None,
    wait_seconds: int = 60,
    lock_timeout_ms: int = 2000,
) -> Outcome:
    """Apply new migrations, and all functions and views. After an error, nothing has changed.

    Another session's long query can hold a lock that we need, and others would queue behind us. So
    we give up after `lock_timeout_ms` and try again, for `wait_seconds` in all.
    """
    files = tree.load() if sql is None else sql
    statements = tree.order(files.functions)
    async with AsyncExitStack() as stack:
        main = Target(await stack.enter_async_context(await databases.connect(conninfo)))
        others, skipped = await databases.connect_others(stack, main, conninfo, files)
        targets = [main, *others]
        try:
            outcome = await retried(
                lambda: _upgrade(targets, files, statements, lock_timeout_ms),
                when=_is_contention,
                seconds=wait_seconds,
            )
        except (psycopg.Error, KilolockError) as exc:
            if not _is_contention(exc):
                raise
            raise _failed(
                f"other sessions kept Kilolock's tables or views locked for {wait_seconds} s."
                f" Nothing was changed. {await databases.advise(targets)}",
                exc.sqlstate,
            ) from exc
        warnings = (*skipped, *await databases.find_missing(main))
        return msgspec.structs.replace(outcome, warnings=warnings)


async def _upgrade(
    targets: Sequence[Target], sql: SqlTree, statements: list[Statement], lock_timeout_ms: int
) -> Outcome:
    """Make one attempt in all databases. Return the outcome of the first, which is the main one."""
    for target in targets:
        target.holders.update(await blockers.find_holders(target.conn))
    async with databases.transactions(targets):
        advice = [await _begin(target.conn, sql, lock_timeout_ms) for target in targets]
        if len(targets) > 1:
            await _lock_all(targets, sql)
        # Side by side, because Terraform waits until the last database has finished.
        results = await asyncio.gather(
            *(_install(target.conn, sql, statements) for target in targets), return_exceptions=True
        )
        outcomes = []
        for target, result in zip(targets, results, strict=True):
            if isinstance(result, KilolockError) and target.name:
                message = f"in the database {target.name}: {result.message}"
                raise _failed(message, result.sqlstate) from result
            if isinstance(result, BaseException):
                raise result
            outcomes.append(result)
    return msgspec.structs.replace(outcomes[0], advice=advice[0])


async def _lock_all(targets: Sequence[Target], sql: SqlTree) -> None:
    """Take the locks in all databases. The main one is first, as for a query of all states."""
    needs = [(target.conn, await _is_migrating(target.conn, sql)) for target in targets]
    for conn, with_tables in needs:  # so that no database is locked while another one is busy
        await blockers.outwait_readers(conn, with_tables=with_tables)
    for conn, with_tables in needs:
        await blockers.take_locks(conn, with_tables=with_tables)


def _is_contention(failure: Failure) -> bool:
    """Return whether another session caused an error, so that a later attempt may succeed."""
    is_race = any(race in str(failure) for race in _RACES)
    return is_race or is_conflict(failure) or failure.sqlstate == blockers.LOCK_TIMEOUT


async def _begin(conn: db.Connection, sql: SqlTree, lock_timeout_ms: int) -> tuple[str, ...]:
    """Set up a transaction and the roles. Return the optional statements that could not run."""
    await db.apply_settings(conn, {"lock_timeout": str(lock_timeout_ms), "kl.local": "on"})
    await conn.execute(
        "set local search_path = pg_catalog, pg_temp; set local check_function_bodies = off;"
        " set local client_min_messages = warning"
    )
    advice = await prepare(conn, sql.functions[tree.ROLES])
    await conn.execute("set local role kl_owner")
    return advice


async def _install(conn: db.Connection, sql: SqlTree, statements: list[Statement]) -> Outcome:
    applied: tuple[str, ...] = ()
    if is_format_1 := await format_1.set_aside(conn):
        first = dict(list(sql.migrations.items())[: format_1.MIGRATIONS])
        applied = await _apply_migrations(conn, msgspec.structs.replace(sql, migrations=first))
        await format_1.copy_tables(conn)
    applied += await _apply_migrations(conn, sql)
    await _deploy_objects(conn, sql, statements)
    await conn.execute("select kl_internal.connect_databases()")
    await _run(conn, tree.GRANTS, sql.functions[tree.GRANTS])
    await _finish_restore(conn)
    deployed = await conn.execute(
        "insert into kl_internal.deployed_functions as d (checksum, release) values (%s, %s)"
        " on conflict (only_row) do update set checksum = excluded.checksum,"
        " release = excluded.release, applied_at = excluded.applied_at"
        " where (d.checksum, d.release) <> (excluded.checksum, excluded.release)",
        (tree.checksum(sql.functions), sql.release),
    )
    is_new_release = bool(applied or deployed.rowcount)
    if is_new_release:  # before any history is recorded
        await provider_catalog.install_computed(conn)
    if is_format_1:
        await format_1.copy_versions(conn)
    elif "0009_masking" in applied and "0001_schemas" not in applied:
        await conn.execute("select kl_internal.abbreviate_stored()")
    has_states = is_format_1 or "0001_schemas" not in applied
    if has_states and "0050_service_readers" in applied:
        await conn.execute("select kl_internal.link_stored_imports()")
    has_flagged = (
        has_states
        and "0023_mark_origins" in applied
        and (await db.fetch_value(conn, "select kl_internal.review_stored_secrets()"))
    )
    if is_format_1 or has_flagged:  # it first ran without these versions or flags
        repair = "migrations/0010_repair_masks.sql"
        await _run(conn, repair, sql.migrations[repair])
    if has_states:
        await _upgrade_history(conn, applied)
    if has_states and not is_format_1:
        await _upgrade_drift(conn, applied)
    if is_new_release:  # it may mask differently, or know other owners
        await _renew_derived(conn, gains_shapes=has_states and "0036_type_shapes" in applied)
    created = [statement for statement in statements if statement.kind != "comment"]
    return Outcome(applied, len(created), advice=(), warnings=())


async def _finish_restore(conn: db.Connection) -> None:
    """Record a restore, discard its caches, and lock its states.

    `kld restore` marks the database with an empty checksum, which keeps servers from writing. The
    installer does the rest, so that it also happens after an interrupted restore.
    """
    is_restored = await db.fetch_value(
        conn,
        "select exists (select from kl_internal.deployed_functions as deployed"
        " where deployed.checksum = '')",
    )
    if is_restored:
        await conn.execute("select kl_internal.discard_cached_results()")
        await conn.execute("select kl_internal.record_event(null, 'restore', '{}')")
        await conn.execute("select kl_internal.lock_restored_states()")


async def _renew_derived(conn: db.Connection, *, gains_shapes: bool) -> None:
    """Install the catalog's shapes, and discard what an earlier release has derived from states."""
    await conn.execute("delete from kl_internal.claims; delete from kl_internal.claim_backlog")
    await conn.execute(
        "insert into kl_internal.claim_backlog (state_id, environment_id, first_no)"
        " select state.id, state.environment_id, 1 from kl_internal.states as state"
    )
    await provider_catalog.install(conn)
    if gains_shapes:
        await conn.execute("select kl_internal.flag_stored_untraced()")
        await conn.execute(  # also for the types that the catalog lacks
            "select kl_internal.follow_schemas(null, array_agg(distinct block.type), '{}')"
            " from kl_internal.blocks as block"
        )
    await conn.execute("select kl_internal.mask_stored_listings()")
    await conn.execute(  # no refresh would plan these again
        "update kl_internal.drift set plan_verdict = null, plan_inputs = null"
        " where open_state is not null and kind = 'computed' and plan_verdict is not null"
    )
    await _discard_query_cache(conn)


async def _discard_query_cache(conn: db.Connection) -> None:
    """Empty the query cache if no other session is using it, and queue all states for the filler.

    TRUNCATE also empties a table for older snapshots, such as that of a query which is waiting for
    this installation. That query must see that the cache is stale, or it would find no objects.
    Only COPY FREEZE writes rows that older snapshots see.
    """
    cursor = await conn.execute("select state.id from kl_internal.states as state")
    state_ids = [state_id for (state_id,) in await cursor.fetchall()]
    if not await db.fetch_value(conn, "select kl_internal.truncate_cache()"):
        await conn.execute("select kl_internal.invalidate_states(%s)", (state_ids,))
        return
    async with cursor.copy("copy kl_internal.cache_backlog (state_id) from stdin (freeze)") as copy:
        for state_id in state_ids:
            await copy.write_row((state_id,))
    async with cursor.copy(
        "copy kl_internal.change_backlog (state_id, versions) from stdin (freeze)"
    ) as copy:
        for state_id in state_ids:
            await copy.write_row((state_id, "{[1,)}"))


async def _upgrade_history(conn: db.Connection, applied: tuple[str, ...]) -> None:
    """Record what happened to the objects of stored versions, or correct that record."""
    if "0037_inventory" in applied:
        await conn.execute(
            "select kl_internal.record_stored_predecessors(), kl_internal.mark_stored_namesakes()"
        )
    elif "0043_unknowns" in applied:
        await conn.execute(
            "select kl_internal.record_stored_unknown_ages(), kl_internal.correct_stored_updates()"
        )


async def _upgrade_drift(conn: db.Connection, applied: tuple[str, ...]) -> None:
    """Divide the stored drift into arguments and then into fields, and sort those again."""
    if "0040_findings" in applied:
        await conn.execute("select kl_internal.split_stored_drift()")
    if "0044_fields" in applied:
        await conn.execute("select kl_internal.split_stored_arguments()")
    if "0048_tolerated_fields" in applied:
        await conn.execute(
            "select kl_internal.classify_findings(state.id) from kl_internal.states as state"
        )


async def _apply_migrations(conn: db.Connection, sql: SqlTree) -> tuple[str, ...]:
    """Run the migrations that this database has not seen, and return their names."""
    migrations = sql.migrations
    ours = {PurePath(file).stem: file for file in migrations}
    ledger: dict[str, str] = {}
    if await db.fetch_value(conn, "select to_regclass('kl_internal.migrations') is not null"):
        await blockers.take_locks(conn, with_tables=await _is_migrating(conn, sql))
        ledger = await _read_ledger(conn)  # another installer may have finished meanwhile
        await _check_release(conn, sql, ledger)
    for name in sorted(ledger.keys() - ours.keys()):
        raise _failed(
            f"the database has migration {name}, which this release does not have."
            " Use the release that installed it, or a later one"
        )
    for name, file in ours.items():
        checksum = tree.checksum(migrations[file])
        if ledger.get(name, checksum) != checksum:
            raise _failed(
                f"{file} has changed since it was applied to this database."
                " Restore it, and put the change into a new migration"
            )
        if name not in ledger:
            await _run(conn, file, migrations[file])
            await conn.execute(
                "insert into kl_internal.migrations (name, checksum) values (%s, %s)",
                (name, checksum),
            )
    return tuple(name for name in ours if name not in ledger)


async def _is_migrating(conn: db.Connection, sql: SqlTree) -> bool:
    """Return whether an installed database lacks a migration."""
    async with conn.transaction(force_rollback=True):  # so that this read keeps no lock
        ledger = await _read_ledger(conn)
    return any(PurePath(file).stem not in ledger for file in sql.migrations)


async def _read_ledger(conn: db.Connection) -> dict[str, str]:
    """Return the checksum of each applied migration."""
    cursor = await conn.execute("select m.name, m.checksum from kl_internal.migrations as m")
    return dict(await cursor.fetchall())


async def _check_release(conn: db.Connection, sql: SqlTree, ledger: dict[str, str]) -> None:
    """Refuse the database of a later release, or of a commit between formats 1 and 2."""
    # Some of those commits have no column release.
    found = await conn.execute(
        "select coalesce(to_jsonb(d) -> 'release', '[]') from kl_internal.deployed_functions as d"
    )
    ours = {tree.checksum(text) for text in sql.migrations.values()}
    for (release,) in await found.fetchall():
        if release > sql.release:
            raise _failed("a later release has upgraded the database; upgrade kld to that release")
        if release <= [0, 1, 0] and not ours.issuperset(ledger.values()):
            raise _failed(
                "the database was installed by a development commit between 6c6b1b9 and 1be1d32,"
                " and cannot be upgraded. Nothing was changed. Export each state with the kl of"
                " that commit, and store it in a new database with: kl state push"
            )


async def _deploy_objects(conn: db.Connection, sql: SqlTree, statements: list[Statement]) -> None:
    """Send all statements at once: the database may be far away."""
    file = "functions/deploy_objects.sql"
    await _run(conn, file, sql.functions[file])
    encoded = msgspec.json.encode(statements).decode()
    try:
        await conn.execute("select kl_internal.deploy_objects(%s)", (encoded,))
    except psycopg.Error as exc:
        where = f"{exc.diag.internal_query} {exc.diag.context}"
        for each in statements:
            if each.text in where:
                position = exc.diag.internal_position
                raise _located(exc, each.file, each.line, each.text, position) from exc
        raise _failed(exc.diag.message_primary or str(exc), exc.sqlstate) from exc


async def _run(conn: db.Connection, file: str, text: str) -> None:
    try:
        await conn.execute(text.encode())
    except psycopg.Error as exc:
        raise _located(exc, file, 1, text, exc.diag.statement_position) from exc


def _located(
    exc: psycopg.Error, file: str, line: int, text: str, position: str | None
) -> KilolockError:
    line += text.count("\n", 0, int(position or 1) - 1)
    return _failed(f"{file}:{line}: {exc.diag.message_primary or exc}", exc.sqlstate)


def _failed(message: str, sqlstate: str | None = None) -> KilolockError:
    return KilolockError("script_failed", message, sqlstate=sqlstate)
