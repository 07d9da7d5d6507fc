"""The databases that one run of the installer upgrades: the main one, and those of environments.

All must have the same release. A database that cannot be reached does not stop the others, because
a server must be able to start during its outage. It gets a warning, and the next run upgrades it.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import Final

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from pyengine import db
from pyengine.db.database_names import database_name
from pyengine.errors import KilolockError
from pyengine.install import blockers, tree
from pyengine.install.roles import prepare
from pyengine.install.tree import SqlTree
from pyengine.text.wording import listed

_OTHERS: Final = "select distinct placed.database from kl_internal.placed_environments as placed"
_MISSING: Final = """
    select environment.problem from kl_internal.unconnected_environments as environment
    union all
    select environment.problem from kl_internal.unreachable_environments() as environment
"""
_INSTALLED: Final = "select installed.name, installed.checksum from kl.installation as installed"


@dataclass
class Target:
    """A database to upgrade."""

    conn: db.Connection
    # Empty for the main database.
    name: str = ""
    # The transactions that had a lock on Kilolock's tables or views before an attempt.
    holders: dict[str, str] = field(default_factory=dict)


async def connect(conninfo: str) -> db.Connection:
    """Open a session of the installer."""
    return await db.connect(conninfo, application_name="kilolock migrate", stateless=True)


async def connect_others(
    stack: AsyncExitStack, main: Target, conninfo: str, sql: SqlTree
) -> tuple[list[Target], list[str]]:
    """Return the other databases that need an upgrade, and a warning for each that cannot have it.

    Their sessions use the main database's credentials, and end with `stack`.
    """
    addresses: list[str] = []
    with suppress(psycopg.Error):  # nothing is installed yet, or this role may not install
        addresses = await _read_as_owner(main.conn, _OTHERS)

    targets, warnings = [], []
    for address in sorted(addresses):
        name = database_name(address)
        try:
            conn = await connect(make_conninfo(conninfo, **conninfo_to_dict(address)))
            await stack.enter_async_context(conn)
            with db.translated():
                # Two databases of one cluster share their roles. If both changed them during the
                # upgrade, one would wait for the other's commit.
                async with conn.transaction():
                    await prepare(conn, sql.functions[tree.ROLES])
                if not await _is_current(conn, sql):
                    targets.append(Target(conn, name))
        except KilolockError as exc:
            warnings.append(
                f"the database {name} was left as it is: {exc.message}. If this is an upgrade, its"
                " states cannot be written until kld migrate has reached it"
            )
    return targets, warnings


async def _is_current(conn: db.Connection, sql: SqlTree) -> bool:
    async with conn.transaction():
        await conn.execute("set local role kl_owner")
        installed = dict(await (await conn.execute(_INSTALLED)).fetchall())
    has_functions = installed.get("functions") == tree.checksum(sql.functions)
    return has_functions and all(PurePath(file).stem in installed for file in sql.migrations)


@asynccontextmanager
async def transactions(targets: Sequence[Target]) -> AsyncIterator[None]:
    """Run a block in a transaction of each database, and commit them from the last to the first.

    If a commit fails after another has succeeded, the error names the upgraded databases.
    """
    upgraded: list[str] = []

    @asynccontextmanager
    async def transaction(target: Target) -> AsyncIterator[None]:
        async with target.conn.transaction():
            yield
        upgraded.append(target.name)

    try:
        async with AsyncExitStack() as stack:
            for target in targets:
                await stack.enter_async_context(transaction(target))
            yield
    except psycopg.Error as exc:
        if not upgraded:
            raise
        remaining = [
            target.name or "the main database" for target in targets if target.name not in upgraded
        ]
        raise KilolockError(
            "script_failed",
            f"the upgrade stopped halfway: {db.translate(exc).message}. Upgraded:"
            f" {', '.join(upgraded)}. Not upgraded: {', '.join(remaining)}. Servers of the old"
            " release cannot write to an upgraded database, so run kld migrate again",
        ) from exc


async def advise(targets: Sequence[Target]) -> str:
    """Return the next step after other sessions have blocked every attempt."""
    sessions = [
        f"{blocker} in the database {target.name}" if target.name else blocker
        for target in targets
        for blocker in await blockers.find_blockers(target.conn, target.holders)
    ]
    if not sessions:
        return "Try again, or find these sessions in pg_stat_activity"
    return (
        f"Blocked by {listed(sessions, 3)}; see pg_stat_activity. Wait, or end a session with"
        " pg_terminate_backend(PROCESS), and try again"
    )


async def find_missing(main: Target) -> list[str]:
    """Return a warning for each environment that the upgraded main database cannot query."""
    with db.translated():
        return await _read_as_owner(main.conn, _MISSING)


async def _read_as_owner(conn: db.Connection, query: str) -> list[str]:
    async with conn.transaction():
        await conn.execute("set local role kl_owner")
        return [value for (value,) in await (await conn.execute(query.encode())).fetchall()]
