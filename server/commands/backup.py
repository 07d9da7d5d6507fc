"""kld backup and kld restore: all states with their history in one file of pg_dump.

pg_dump needs only a role, so this works with any PostgreSQL server, and across its versions.
"""

import asyncio
import os
import re
import subprocess
import tempfile
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import IO, Final

import click

from pyengine import db, install
from pyengine.embedded import SUPERUSER, embedded, programs
from pyengine.errors import KilolockError
from pyengine.install import format_1
from pyengine.install.typed_views import restore_views
from pyengine.settings import Settings
from server.commands.help import KldCommand, examples
from server.commands.options import administrator, database_options, settings_of

# The lines of pg_restore's script that hold no data, and that some servers refuse.
_UNPORTABLE_LINE: Final = re.compile(
    # PostgreSQL before 17 does not know this setting.
    rb"SET transaction_timeout = 0;\n"
    # Recent minor releases, such as 15.20, give each column this internal option. A pg_dump from
    # before them takes it for a user's. The statement's other options can only be planner hints.
    rb"|ALTER (FOREIGN )?TABLE ONLY \S+ ALTER COLUMN \S+ SET \([^\t]*\bpg_attver=[^\t]+\);\n"
)

_NEXT_STEPS: Final = """\
kilolock: the states are locked, because they lack every apply since the backup. Next:
  1. Point KL_DATA_DIR or KL_DATABASE_URL to this database.
     With several databases, follow "Disaster recovery" in docs/operate/scaling.md instead.
  2. Lock each state that is newer than the backup: kl lock -new STATE -reason "restored"
  3. For each state, follow "Catch up with the cloud" in docs/operate/backup.md.
     To release one state, run: kl unlock STATE
If nothing was applied since the backup, release all states with: kl unlock -all"""

_file = click.argument("file", type=click.Path(dir_okay=False, path_type=Path))


@click.command(cls=KldCommand, epilog=examples("kld backup kilolock.dump"))
@database_options
@_file
@click.pass_context
def backup(context: click.Context, file: Path) -> None:
    """Back up all states and their history to FILE.

    The database stays online. FILE contains all secrets, so only its owner can read it. An existing
    FILE is replaced once the new backup is complete.
    """
    others = asyncio.run(_backup(settings_of(context), file))
    click.echo(f"kilolock: wrote {file} ({file.stat().st_size / 1e6:.1f} MB)")
    for place in others:
        click.echo(
            f"kilolock: an environment is in another database; back it up separately: {place}"
        )


async def _backup(settings: Settings, file: Path) -> list[str]:
    """Write the file, and return the other databases that have environments."""
    if file.exists() and not file.is_file():  # for root, /dev/stdout would become a file
        raise _failed(f"{file} is not a regular file")
    file = file.resolve()  # keep a symbolic link, and replace its target
    async with administrator(settings) as conninfo:
        async with await db.connect(conninfo) as conn:
            if await format_1.is_installed(conn):  # the file would lack an extension and a schema
                raise _failed("the database has format 1; use pg_dump, or run kld migrate first")
        try:
            descriptor, unfinished = tempfile.mkstemp(prefix=f".{file.name}.", dir=file.parent)
        except OSError as exc:
            raise _failed(f"cannot write to {file.parent}: {exc.strerror}") from exc
        try:
            with os.fdopen(descriptor, "wb") as target:
                await asyncio.to_thread(_dump, conninfo, target, settings.data_dir)
                os.fsync(descriptor)
            Path(unfinished).replace(file)
        finally:
            with suppress(FileNotFoundError):
                Path(unfinished).unlink()
        async with (
            db.SingleSession(conninfo, "kld") as database,
            database.transaction(db.Caller(actor=settings.actor)) as conn,
        ):
            if (
                await db.fetch_value(conn, "select current_setting('transaction_read_only')")
                == "on"
            ):
                click.echo(
                    "kilolock: a replica cannot record its backup. So that kld doctor sees it, run"
                    f" on the primary: select kl.record_backup('{file}')"
                )
            else:
                await db.call(conn, "record_backup", place=str(file))
            return sorted({row.database for row in await db.call_rows(conn, "placed_databases")})


@click.command(
    cls=KldCommand,
    epilog=examples(
        "kld restore kilolock.dump --data-dir /srv/kilolock",
        "kld restore kilolock.dump --database-url postgresql://admin@db/restored",
    ),
)
@database_options
@_file
@click.pass_context
def restore(context: click.Context, file: Path) -> None:
    """Restore a backup from FILE into an empty database.

    Without a database URL, an embedded database is created in the data directory. Nothing is ever
    overwritten. The restored states are checked for corruption. The cached results of plans are
    discarded, because the cloud may have changed since the backup.

    Every state is locked, as by kl lock, because it lacks the applies since the backup. These locks
    replace those of the runs in the backup. kl unlock releases them.
    """
    if not file.is_file():
        raise _failed(f"there is no file {file}")
    states, warnings = asyncio.run(_restore(settings_of(context), file))
    click.echo(f"kilolock: states restored: {states}, no corruption")
    click.echo(_NEXT_STEPS)
    for warning in warnings:
        click.echo(f"kilolock: warning: {warning}", err=True)


async def _restore(settings: Settings, file: Path) -> tuple[int, tuple[str, ...]]:
    async with AsyncExitStack() as stack:
        server = None
        if settings.embedded:
            server = await stack.enter_async_context(embedded(settings.data_dir))
        conninfo = server.conninfo(SUPERUSER) if server else settings.database_conninfo
        conn = await stack.enter_async_context(await db.connect(conninfo))
        if await install.status(conn) != "absent":
            raise _failed(
                "this database already has Kilolock's schema; restore into an empty database, or a"
                " new --data-dir"
            )
        await install.prepare(conn)
        await asyncio.to_thread(_load, conninfo, file, settings.data_dir)
        # This grants all privileges, and installs the functions of this release.
        migrate = install.migrate_embedded(server) if server else install.migrate(conninfo)
        warnings = (await migrate).warnings
        await conn.execute("set kl.local = on")  # the other databases are not connected yet
        warnings += tuple(await restore_views(conn))
        return await _verify(conn), warnings


async def _verify(conn: db.Connection) -> int:
    """Return the number of states. Raises `version_damaged`."""
    with db.translated():
        await conn.execute("set role kl_owner")
        await conn.execute("analyze")
        corrupt = await db.fetch_value(
            conn,
            "select string_agg(distinct s.short_name, ', ')"
            " from kl.states as s cross join lateral kl.verify_state(s.state) as v",
        )
        if corrupt:
            raise KilolockError(
                "version_damaged",
                f"restored, but the backup has corrupt states: {corrupt}; see `kl verify`",
            )
        return int(await db.fetch_value(conn, "select count(*) from kl.states"))


def _dump(conninfo: str, target: IO[bytes], data_dir: Path) -> None:
    options = ["--format=custom", "--schema=kl", "--schema=kl_internal", "--role=kl_owner"]
    command = programs.client("pg_dump", conninfo, *options, data_dir=data_dir)
    done = subprocess.run(**command, check=False, stdout=target, stderr=subprocess.PIPE)
    if b"set role" in done.stderr:
        raise KilolockError("forbidden", "a backup needs the role that may run kld migrate")
    if done.returncode:
        raise _failed(done.stderr.decode())


def _load(conninfo: str, file: Path, data_dir: Path) -> None:
    """Run the script of pg_restore in a transaction that commits only if the script is complete."""
    pg_restore = programs.find_client("pg_restore", data_dir=data_dir)
    reader = [str(pg_restore), "--file=-", "--no-owner", "--no-privileges"]
    # The new server may lack the storage that an administrator has chosen on the old one.
    reader += ["--no-tablespaces", "--no-table-access-method"]
    writer = programs.client(
        "psql", conninfo, "-Xqo", os.devnull, "-v", "ON_ERROR_STOP=1", data_dir=data_dir
    )
    writer["args"] += ["-v", "VERBOSITY=terse"]  # a more verbose error could show values of a state
    with (
        tempfile.TemporaryFile() as errors,
        subprocess.Popen([*reader, str(file)], stdout=subprocess.PIPE, stderr=errors) as script,
        subprocess.Popen(**writer, stdin=subprocess.PIPE, stderr=errors) as target,
    ):
        assert script.stdout
        assert target.stdin
        with suppress(BrokenPipeError):  # psql ends after an error
            target.stdin.write(b"begin; set role kl_owner;\n")
            for line in script.stdout:
                if not _UNPORTABLE_LINE.fullmatch(line):
                    target.stdin.write(line)
            if script.wait() == 0:
                # This makes the installer upgrade the schema, and lock the states. If the next
                # step is interrupted, the next start does so.
                target.stdin.write(b"update kl_internal.deployed_functions set checksum = '';\n")
                target.stdin.write(b"commit;\n")
        with suppress(BrokenPipeError):
            target.stdin.close()
        script.stdout.close()
        if target.wait() or script.wait():
            errors.seek(0)
            raise _failed(errors.read().decode())


def _failed(message: str) -> KilolockError:
    return KilolockError("backup_failed", "; ".join(message.split("\n")).strip("; "))
