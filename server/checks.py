"""The checks of an installation that SQL cannot make. `kld doctor` and the metrics share them."""

import shlex
import shutil
import time
from pathlib import Path
from typing import Final, Literal, get_args

import msgspec

from pyengine import db, install
from pyengine.db.errors import naming_host
from pyengine.errors import KilolockError
from pyengine.queries.query import QueryDoor
from pyengine.settings import Settings

Status = Literal["ok", "warning", "critical"]

# The index of a status is its exit code, and its value as a metric.
STATUSES: Final = get_args(Status)
_CLOCK_SECONDS: Final = 5
# PostgreSQL keeps up to 4 GiB of its log, and stops when the disk is full.
_FREE_GIB: Final[dict[Status, int]] = {"critical": 1, "warning": 5}


class Check(msgspec.Struct, frozen=True):
    """A row of `kl.health_checks`, or the result of a check that only kld can make."""

    name: str
    status: Status
    message: str
    command: str | None = None


async def check_clock(conn: db.Connection) -> Check:
    before = time.time()
    remote = await db.fetch_value(conn, "select extract(epoch from clock_timestamp())::float8")
    after = time.time()
    difference = max(before - remote, remote - after, 0)
    if difference < _CLOCK_SECONDS:
        return Check("clock", "ok", "this machine and the database agree on the time")
    message = f"the clocks of this machine and the database differ by {difference:.0f} seconds"
    return Check("clock", "warning", message, "timedatectl set-ntp true")


async def check_schema(conn: db.Connection) -> Check:
    match await install.status(conn):
        case "current":
            return Check("schema", "ok", "matches this release")
        case "newer":
            message = "installed by a newer release; upgrade kld"
            return Check("schema", "warning", message, "git pull && pip install .")
        case status:
            message = "not installed" if status == "absent" else "installed by an older release"
            return Check("schema", "critical", message, "kld migrate")


async def check_roles(conn: db.Connection) -> list[Check]:
    missing = await install.missing_privileges(conn)
    return [
        Check("roles", "warning", "a privilege is missing", f"kld psql -c {shlex.quote(statement)}")
        for statement in missing
    ] or [Check("roles", "ok", "no privilege is missing")]


async def check_queries(settings: Settings) -> Check:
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


async def check_disk(conn: db.Connection, directory: Path | None) -> Check:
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
