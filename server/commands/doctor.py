"""kld doctor: check the installation, and name the next step for each problem."""

import asyncio
import shlex
from contextlib import AsyncExitStack
from typing import Final

import click
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from pyengine import db
from pyengine.errors import KilolockError
from pyengine.settings import Settings
from server.checks import (
    STATUSES,
    Check,
    check_clock,
    check_disk,
    check_queries,
    check_roles,
    check_schema,
)
from server.commands.help import KldCommand, examples
from server.commands.options import administrator, database_options, settings_of
from server.commands.output import as_json, print_json, print_line

# The printed names that differ from those in SQL and JSON.
_PRINTED_NAMES: Final = {"places": "routing"}


@click.command(cls=KldCommand, epilog=examples("kld doctor", "kld doctor --json"))
@database_options
@as_json
@click.pass_context
def doctor(context: click.Context, *, as_json: bool) -> int:
    """Check the installation, and suggest a fix for each problem.

    The checks cover the database, settings, disk, locks, versions and backups. The exit code is 0
    if all pass, 1 for a warning, and 2 for a critical problem, as monitoring systems expect.
    """
    checks = asyncio.run(_check(settings_of(context)))
    checks.sort(key=lambda check: -STATUSES.index(check.status))
    if as_json:
        print_json(checks)
    else:
        for check in checks:
            name = _PRINTED_NAMES.get(check.name, check.name)
            step = f"; run: {check.command}" if check.command else ""
            print_line(f"{check.status:<8}  {name:<8}  {check.message}{step}")
    return max(STATUSES.index(check.status) for check in checks)


async def _check(settings: Settings) -> list[Check]:
    async with AsyncExitStack() as stack:
        try:
            conninfo = await stack.enter_async_context(administrator(settings))
            conn = await stack.enter_async_context(await db.connect(conninfo, stateless=True))
        except KilolockError as exc:
            if exc.code == "invalid_configuration":
                raise
            return [Check("database", "critical", exc.message)]
        version = conn.info.parameter_status("server_version")
        checks = [
            Check("database", "ok", f"PostgreSQL {version} is reachable"),
            await check_clock(conn),
            await check_schema(conn),
        ]
        if checks[-1].status != "critical":
            checks += await check_roles(conn)
            checks.append(await check_queries(settings))
            checks.append(await check_disk(conn, settings.data_dir if settings.embedded else None))
            checks += await _check_contents(conn)
            checks += await _check_other_databases(conn, conninfo)
        return checks


async def _check_contents(conn: db.Connection) -> list[Check]:
    try:
        with db.translated():
            async with conn.transaction():
                await db.apply_settings(conn)
                rows = await db.call_rows(conn, "health_checks")
            return [Check(*row) for row in rows]
    except KilolockError as exc:  # for example, a page on the disk is corrupt
        return [Check("database", "critical", exc.message, "kld psql")]


async def _check_other_databases(conn: db.Connection, main: str) -> list[Check]:
    """Return the problems of the other databases that have environments."""
    found = []
    for place in sorted({row.database for row in await db.call_rows(conn, "placed_databases")}):
        try:
            url = make_conninfo(main, **conninfo_to_dict(place))
            async with await db.connect(url, stateless=True) as other:
                checks = [await check_schema(other), *await _check_contents(other)]
        except KilolockError as exc:
            checks = [Check("database", "warning", f"cannot be checked from here: {exc.message}")]
        command = f"kld doctor --database-url {shlex.quote(place)}"
        found += [
            Check(check.name, check.status, f"in {place}: {check.message}", command)
            for check in checks
            if check.status != "ok"
        ]
    return found
