"""Upgrade a database of format 1 (commit 6c6b1b9), inside the installer's transaction.

Objects are not converted row by row. The old functions render each version as a document, and the
current write path stores it. The SQL of each step is in sql/format_1.

One document is in memory at a time, and the duration grows with the total size of all versions.
The upgrade needs no superuser.
"""

import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from io import BytesIO
from typing import Final
from uuid import UUID

import psycopg

from pyengine import db, statefile
from pyengine.errors import KilolockError
from pyengine.install import tree
from pyengine.store import states
from pyengine.text.wording import count

# copy_tables fills the tables as this many migrations leave them.
MIGRATIONS: Final = 6

_LEDGER: Final = "8b42e52f62950c2985da13358a6788f95c7c5cc703468bac54b5d6d6fb5eb7ae"
_PROGRESS_SECONDS: Final = 5
_VERSIONS: Final = """
    select s.name, v.version_no, v.state_id, v.id
    from kl_format_1.state_versions as v
    join kl_format_1.states as s on s.id = v.state_id
    order by v.state_id, v.version_no
"""
_ANALYZE: Final = """
    analyze kl_internal.states, kl_internal.state_versions, kl_internal.objects,
        kl_internal.blocks, kl_internal.dependency_sets, kl_internal.drift
"""


async def is_installed(conn: db.Connection) -> bool:
    """Return whether the database has format 1, or the format of an earlier commit."""
    found = await conn.execute(
        "select from pg_tables as t where (t.schemaname, t.tablename) = (%s, %s)",
        ("kl_internal", "opaque_chunks"),
    )
    return bool(await found.fetchall())


@asynccontextmanager
async def named_in_errors(conninfo: str) -> AsyncIterator[None]:
    """Explain an error about a missing function or table, if the database has format 1."""
    try:
        yield
    except KilolockError as exc:
        if exc.code == "internal" and (exc.sqlstate or "").startswith("42"):
            async with await db.connect(conninfo, stateless=True) as conn:
                if await is_installed(conn):
                    raise KilolockError(
                        "invalid_configuration",
                        "the database has the old format 1 (commit 6c6b1b9). Follow"
                        " docs/operate/upgrade-format-1.md: back it up, stop the old servers,"
                        " and run kld migrate",
                    ) from exc
        raise


async def set_aside(conn: db.Connection) -> bool:
    """Move a format 1 schema out of the way. Return False if there is none."""
    if not await is_installed(conn):
        return False
    await conn.execute("lock table kl_internal.migrations in exclusive mode")
    if not await is_installed(conn):  # another installer was first
        return False
    ledger = await conn.execute("select m.name, m.checksum from kl_internal.migrations as m")
    if tree.checksum(dict(await ledger.fetchall())) != _LEDGER:
        raise KilolockError(
            "script_failed",
            "the database was installed by a development commit before 6c6b1b9. Nothing was"
            " changed. Run kld migrate from a checkout of commit 6c6b1b9 first",
        )
    await _run_step(conn, "1_set_aside")
    return True


async def copy_tables(conn: db.Connection) -> None:
    """Copy tenants, tokens, locks, runs and events."""
    await _run_step(conn, "2_copy_tables")


async def copy_versions(conn: db.Connection) -> None:
    """Write all versions again, one document at a time, and drop the old schema."""
    await _run_step(conn, "3_prepare_versions")
    total = await db.fetch_value(conn, "select count(*) from kl_format_1.state_versions")
    done, report_at = 0, time.monotonic()
    async with conn.cursor("versions") as versions:
        await versions.execute(_VERSIONS)
        async for name, version_no, state_id, version_id in versions:
            if time.monotonic() >= report_at:
                _report(f"upgrading from format 1: {done:,} of {count(total, 'version')}")
                report_at = time.monotonic() + _PROGRESS_SECONDS
            with _explained(f'state "{name}", v{version_no}: '):
                await _copy_version(conn, state_id, version_id)
            done += 1
            if done >= 64 and done.bit_count() == 1:  # autovacuum cannot see the tables grow
                await conn.execute(_ANALYZE)
    _report(f"upgrading from format 1: {done:,} of {count(total, 'version')}")
    async for (message,) in await conn.execute("select w.message from kl_format_1.warnings as w"):
        _report(f"warning: {message}")
    await _run_step(conn, "4_finish")


async def _copy_version(conn: db.Connection, state_id: UUID, version_id: UUID) -> None:
    body = BytesIO()
    async with conn.cursor(binary=True) as cursor:
        pieces = cursor.stream("select kl_format_1.document_pieces(%s)", (version_id,))
        async for (piece,) in pieces:
            body.write(piece)
    document, closed = statefile.split(body.getvalue(), checks_forms=False), "{}"
    if document.objects is None:
        await states.stage_encrypted(conn, document.encrypted)
    else:
        closed, missing = await db.fetch_one(
            conn,
            "select c.gone::text, c.missing::text[]"
            " from kl_internal.compare_objects(%s, '{(,)}', %s::uuid[]) as c",
            (state_id, "{" + ",".join(row.digest for row in document.objects.rows) + "}"),
        )
        await states.stage_objects(conn, document.objects, missing)
    await conn.execute(
        "select kl_format_1.copy_version(%s, %s::json, %s::bigint[])",
        (version_id, document.head.rest.decode(), closed),
    )


async def _run_step(conn: db.Connection, name: str) -> None:
    with _explained():
        await conn.execute((tree.directory() / "format_1" / f"{name}.sql").read_bytes())


@contextmanager
def _explained(where: str = "") -> Iterator[None]:
    try:
        yield
    except (psycopg.Error, KilolockError) as exc:
        # The details of a database error can contain attribute values.
        reason = exc.message if isinstance(exc, KilolockError) else exc.diag.message_primary
        raise KilolockError(
            "script_failed",
            "cannot upgrade from format 1, and nothing was changed:"
            f" {where}{reason or 'the connection was lost'}",
            sqlstate=exc.sqlstate,
        ) from exc


def _report(message: str) -> None:
    """Show progress. Any command that opens an embedded database can start the upgrade."""
    print(f"kilolock: {message}", file=sys.stderr, flush=True)
