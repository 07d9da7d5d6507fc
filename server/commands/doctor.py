"""kld doctor: check the installation, and name the next step for each problem."""

import asyncio
import shlex
import shutil
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final, Literal, get_args

import click
import msgspec
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from pyengine import db, install
from pyengine.db.errors import naming_host
from pyengine.errors import KilolockError
from pyengine.query import QueryDoor
from pyengine.settings import Settings
from server.commands.help import KldCommand, examples
from server.commands.options import administrator, database_options, settings_of
from server.commands.output import as_json, print_json, print_line

Status = Literal["ok", "warning", "critical"]

_STATUSES: Final = get_args(Status)  # the exit code is the index of the worst status
_CLOCK_SECONDS: Final = 5
# PostgreSQL keeps up to 4 GiB of its log, and stops when the disk is full.
_FREE_GIB: Final[dict[Status, int]] = {"critical": 1, "warning": 5}
# The printed names that differ from those in SQL and JSON.
_PRINTED_NAMES: Final = {"places": "routing"}


class Check(msgspec.Struct, frozen=True):
    """A row of `kl.health_checks`, or the result of a check that only kld can make."""

    name: str
    status: Status
    message: str
    command: str | None = None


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
    checks.sort(key=lambda check: -_STATUSES.index(check.status))
    if as_json:
        print_json(checks)
    else:
        for check in checks:
            name = _PRINTED_NAMES.get(check.name, check.name)
            step = f"; run: {check.command}" if check.command else ""
            print_line(f"{check.status:<8}  {name:<8}  {check.message}{step}")
    return max(_STATUSES.index(check.status) for check in checks)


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
            await _check_clock(conn),
            await _check_schema(conn),
        ]
        if checks[-1].status != "critical":
            checks += await _check_roles(conn)
            checks.append(await _check_queries(settings))
            checks.append(await _check_disk(conn, settings.data_dir if settings.embedded else None))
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
                checks = await _check_contents(other)
        except KilolockError as exc:
            checks = [Check("database", "warning", f"cannot be checked from here: {exc.message}")]
        command = f"kld doctor --database-url {shlex.quote(place)}"
        found += [
            Check(check.name, check.status, f"in {place}: {check.message}", command)
            for check in checks
            if check.status != "ok"
        ]
    return found


async def _check_clock(conn: db.Connection) -> Check:
    before = time.time()
    remote = await db.fetch_value(conn, "select extract(epoch from clock_timestamp())::float8")
    after = time.time()
    difference = max(before - remote, remote - after, 0)
    if difference < _CLOCK_SECONDS:
        return Check("clock", "ok", "this machine and the database agree on the time")
    message = f"the clocks of this machine and the database differ by {difference:.0f} seconds"
    return Check("clock", "warning", message, "timedatectl set-ntp true")


async def _check_schema(conn: db.Connection) -> Check:
    match await install.status(conn):
        case "current":
            return Check("schema", "ok", "matches this release")
        case "newer":
            message = "installed by a newer release; upgrade kld"
            return Check("schema", "warning", message, "git pull && pip install .")
        case status:
            message = "not installed" if status == "absent" else "installed by an older release"
            return Check("schema", "critical", message, "kld migrate")


async def _check_roles(conn: db.Connection) -> list[Check]:
    missing = await install.missing_privileges(conn)
    return [
        Check("roles", "warning", "a privilege is missing", f"kld psql -c {shlex.quote(statement)}")
        for statement in missing
    ] or [Check("roles", "ok", "no privilege is missing")]


async def _check_queries(settings: Settings) -> Check:
    """Try the role for queries. Having none is no problem, since that is how to disable them."""
    if settings.embedded:
        return Check("queries", "ok", "the embedded database has a role for SQL queries")
    if settings.query_url is None:
        message = "KL_QUERY_URL is not set here; kld serve needs it for kl query and other SQL"
        return Check("queries", "ok", message)
    try:
        conninfo = settings.query_conninfo or ""
        with naming_host(conninfo):
            await QueryDoor(conninfo).ask("select 1")
    except KilolockError as exc:
        return Check("queries", "warning", f"KL_QUERY_URL does not work: {exc.message}")
    return Check("queries", "ok", "the role in KL_QUERY_URL can run SQL queries")


async def _check_disk(conn: db.Connection, directory: Path | None) -> Check:
    """Check the disk of an embedded database, or whether an external database can write."""
    size = await db.fetch_value(conn, "select pg_size_pretty(pg_database_size(current_database()))")
    message = f"the database uses {size}"
    if directory is None:
        try:
            with db.translated():
                await db.call(conn, "check_health")
        except KilolockError as exc:
            return Check("disk", "critical", exc.message, "kld psql -c '\\l+'")
        return Check("disk", "ok", message)
    free = shutil.disk_usage(directory).free / (1 << 30)
    message += f", and {free:.0f} GB of its disk are free"
    for status, limit in _FREE_GIB.items():
        if free < limit:
            return Check("disk", status, message, f"df -h {shlex.quote(str(directory))}")
    return Check("disk", "ok", message)
