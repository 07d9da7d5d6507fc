"""kld environment place: move an environment to a database of its own, or back.

One commit in the main database decides where the environment is. Until then, it is read from
its old database, and cannot be written. Rows that a crash leaves in the other database are never
used, and the next attempt removes them.
"""

import asyncio
from typing import Any, Final
from uuid import UUID

import click
from msgspec import Struct
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from psycopg.types.json import Json

from pyengine import db, install
from pyengine.errors import KilolockError
from pyengine.settings import check_url
from server.commands.help import KldCommand, examples
from server.commands.options import administrator, data_dir_option, settings_of
from server.commands.server_roles import require_server_roles

_CREDENTIALS: Final = ("user", "password", "passfile", "options", "application_name")
_FIND: Final = """
    select
        e.id, e.public_id, e.database, e.is_guest,
        exists (select from kl_internal.placed_environments as p where p.id = e.id) as is_connected,
        json_build_object('environment', e, 'workspace', w, 'exemptions', array(
            select exempt from kl_internal.exempt_attributes as exempt
        ))::text as rows,
        row('kl_analyst', '{state:read}', array[e.id], null, null, null)
            ::kl_internal.access_grant::text as caller
    from kl_internal.environments as e
    join kl_internal.workspaces as w on w.id = e.workspace_id
    where e.id = %s
"""
_VERSIONS: Final = """
    select
        coalesce(array_agg(v.id), '{}'),
        coalesce(array_agg(v.id) filter (where v.version_no = s.version_no), '{}')
    from kl_internal.states as s
    join kl_internal.state_versions as v on v.state_id = s.id
    where s.environment_id = %s
"""
_CLOSE: Final = "select kl_internal.close_environment(%s)"
_LOCK_THERE: Final = "select pg_try_advisory_lock(kl_internal.environment_key(%s))"
_IS_GUEST: Final = "select from kl_internal.environments where id = %s and is_guest"
_GUEST_ROWS: Final = "select kl_internal.guest_rows(%s)::text"
_RECOVER: Final = "select kl_internal.recover_environment(%s, %s)"
_SWITCH: Final = "update kl_internal.environments set database = %s where id = %s"
_GET_FOR_REVIEWS: Final = "select review_secret from kl_internal.environments where id = %s"
_SET_FOR_REVIEWS: Final = "update kl_internal.environments set review_secret = %s where id = %s"
_SCHEMAS: Final = """
    select p.source, p.hash, p.provider::text, (
        select json_object_agg(r.type, r.schema)::text
        from kl_internal.resource_schemas as r
        where r.source = p.source and r.hash = p.hash
    ), p.version, p.fetched_at
    from kl_internal.provider_schemas as p
    order by p.fetched_at
"""
# Drift and diffs use the newest schema, so one that this transaction has added keeps its date.
_KEEP_DATE: Final = """
    update kl_internal.provider_schemas set fetched_at = %s
    where source = %s and hash = %s and fetched_at = now()
"""
_IMPORTED_TYPES: Final = """
    select coalesce(jsonb_agg(known), '[]')::text
    from kl_internal.type_shapes as known
    where known.is_imported
"""


class _Environment(Struct):
    """The main database's record of an environment."""

    id: UUID
    public_id: str
    # The other database that has the environment's states.
    database: str | None
    is_guest: bool
    is_connected: bool
    rows: str
    # The grant with which views read those states.
    caller: str


@click.command(
    "place",
    cls=KldCommand,
    epilog=examples(
        "kld environment place acme/production \\",
        "  --database-url postgresql://kilolock@db2.example.com/kilolock",
    ),
)
@data_dir_option
@click.argument("environment", metavar="WORKSPACE/ENVIRONMENT")
@click.option(
    "--database-url",
    metavar="URL",
    help="The destination database. Omit it to move the environment back to the main database.",
)
@click.option(
    "--replace",
    is_flag=True,
    help="Replace the environment's lost database with the one at --database-url, into which you"
    " have restored its backup.",
)
@click.pass_context
def place(
    context: click.Context, environment: str, database_url: str | None, *, replace: bool
) -> None:
    """Move an environment to a database of its own, or back.

    Its states move with their history, and are read-only until the move is complete. The main
    database is the one in KL_DATABASE_URL, or else the embedded one.
    """

    async def run() -> None:
        async with administrator(settings_of(context)) as main:
            if database_url is None:
                outcome = await _move_back(main, environment)
            else:
                url = check_url(database_url, "--database-url")
                outcome = await _move_away(main, environment, url, replace=replace)
            click.echo(f"{environment}: {outcome}")
            for warning in (await install.migrate(main)).warnings:  # this recreates the views
                click.echo(f"kld: warning: {warning}", err=True)

    with db.translated():
        asyncio.run(run())


async def _move_away(main: str, environment: str, url: str, *, replace: bool) -> str:
    await _prepare(url)
    async with await _connect(main) as here, await _connect(url) as there:
        address = _address(url, there)
        # The main database may come from a backup that is older than the environment.
        if rows := await db.fetch_value(there, _GUEST_ROWS, (environment,)):
            await here.execute(_RECOVER, (rows, make_conninfo(**address)))
        found = await _lock(here, environment)
        is_there = found.database is not None
        if not is_there:
            if not await db.fetch_value(there, _LOCK_THERE, (found.id,)):
                raise _refused(f"{environment} is in this database already")
            await there.execute("select kl_internal.require_no_installation()")
            is_there = await _is_newer(there, here, found.id)
        elif (
            found.database
            and found.is_connected
            and not (replace or _is_same(found.database, address))
        ):
            raise _refused(
                f"{environment} is in another database; move it back first, or use --replace if"
                " that database is lost"
            )
        else:
            await _require_guest(there, environment, found.id)
        await require_server_roles(here, there)
        options = address | {"options": f"-c kl.caller={found.caller} -c jit=off"}
        await _let_query(here, found.public_id, there, options)
        outcome = "was there already; it is connected again"
        if not is_there:
            async with there.transaction():
                await there.execute("select kl_internal.receive_environment(%s)", (found.rows,))
                outcome = f"states moved: {await _copy(here, there, found.id)}, no corruption"
        async with here.transaction():
            await here.execute("select kl_internal.delete_states(%s)", (found.id,))
            await here.execute(_SWITCH, (make_conninfo(**address), found.id))
        return outcome


async def _move_back(main: str, environment: str) -> str:
    async with await _connect(main) as here:
        found = await _lock(here, environment)
        if found.database is None:
            raise _refused(f"{environment} is in the main database already")
        if not found.is_connected:
            raise _refused(
                f"{environment} is not connected to its database; to connect it, first run this"
                " command with --database-url"
            )
        async with await _connect(make_conninfo(main, **conninfo_to_dict(found.database))) as there:
            await _require_guest(there, environment, found.id)
            await _close(there, found.id)
            async with here.transaction():
                moved = await _copy(there, here, found.id)
                await here.execute(_SWITCH, (None, found.id))
                # Pending reviews have keys from the other database's secret. That differs from
                # the main one's if the environment moved before the upgrade that added it.
                secret = await db.fetch_value(there, _GET_FOR_REVIEWS, (found.id,))
                await here.execute(_SET_FOR_REVIEWS, (secret, found.id))
                # This fails if the session has ended, and with it the lock.
                await there.execute("begin")
                await there.execute("select kl_internal.delete_states(%s)", (found.id,))
                await there.execute(
                    "delete from kl_internal.environments where id = %s", (found.id,)
                )
            await there.execute("commit")
        return f"states moved: {moved}, no corruption"


def _is_same(database: str, address: dict[str, Any]) -> bool:
    """Return whether two addresses name one database. Other parameters may differ."""
    known = conninfo_to_dict(database)
    return all(str(known[part]) == str(address[part]) for part in ("host", "port", "dbname"))


async def _require_guest(there: db.Connection, environment: str, environment_id: UUID) -> None:
    if not (await there.execute(_IS_GUEST, (environment_id,))).rowcount:
        raise _refused(f"the other database does not have {environment}")


async def _prepare(url: str) -> None:
    """Install into an empty database. Any other one may be in use, so it stays as it is."""
    async with await db.connect(url) as conn:
        status = await install.status(conn)
    if status == "absent":
        await install.migrate(url)
    elif status != "current":
        raise _refused(
            "the other database has another release of Kilolock, and was not changed. If only this"
            " installation uses it, run kld migrate there; otherwise create a new database"
        )


async def _is_newer(there: db.Connection, here: db.Connection, environment_id: UUID) -> bool:
    """Return whether the other database is ahead of a main one that was restored from a backup.

    An interrupted copy has nothing that the main database lacks.
    """
    known, current = map(set, await db.fetch_one(here, _VERSIONS, (environment_id,)))
    known_there, current_there = map(set, await db.fetch_one(there, _VERSIONS, (environment_id,)))
    if current_there <= known:
        return False
    if current <= known_there:
        return True
    raise _refused(
        "both databases have newer states than the other one, and nothing was changed. To keep"
        " both, first move those of the main database to a new one; see docs/operate/scaling.md"
    )


async def _lock(here: db.Connection, environment: str) -> _Environment:
    """Block writes to an environment and other moves of it, and return its record."""
    environment_id = await db.fetch_value(
        here, "select kl_internal.find_environment(%s)", (environment,)
    )
    await _close(here, environment_id)
    found = await db.fetch_row(here, _Environment, _FIND, (environment_id,))
    if found.is_guest:
        raise _refused("this is not the main database; set KL_DATABASE_URL to the main one")
    return found


async def _close(conn: db.Connection, environment_id: UUID) -> None:
    """Stop writes to an environment, once the running ones have finished."""
    while not await db.fetch_value(conn, _CLOSE, (environment_id,)):  # noqa: ASYNC110
        await asyncio.sleep(0.1)


async def _connect(conninfo: str) -> db.Connection:
    conn = await db.connect(conninfo, application_name="kld environment place")
    # If this machine dies, PostgreSQL should notice soon, and allow writes again.
    await conn.execute("set tcp_keepalives_idle = 10; set tcp_keepalives_interval = 10")
    await conn.execute("set role kl_owner")
    return conn


async def _copy(source: db.Connection, target: db.Connection, environment_id: UUID) -> int:
    """Copy all rows of an environment, check them, and return the number of states."""
    async with source.transaction():
        await source.execute("set transaction isolation level repeatable read, read only")
        commands = await source.execute(
            "select c.reads, c.writes from kl_internal.copy_commands(%s) as c", (environment_id,)
        )
        for reads, writes in await commands.fetchall():
            async with (
                source.cursor() as reader,
                target.cursor() as writer,
                reader.copy(reads) as rows,
                writer.copy(writes) as copied,
            ):
                async for block in rows:
                    await copied.write(block)
        schemas = await source.execute(_SCHEMAS)
        for name, digest, provider, resources, version, date in await schemas.fetchall():
            await db.call(
                target,
                "cache_provider_schema",
                source=name,
                hash=digest,
                provider=provider,
                resources=resources,
                version=version,
            )
            await target.execute(_KEEP_DATE, (date, name, digest))
        imported = await db.fetch_value(source, _IMPORTED_TYPES)
        await target.execute("select kl_internal.add_shapes(%s, true)", (imported,))
    problems = await target.execute(
        "select c.state, c.problem from kl_internal.finish_copy(%s) as c", (environment_id,)
    )
    for state, problem in await problems.fetchall():
        raise KilolockError(
            "version_damaged", f"{state}: {problem}; nothing was moved; see kl verify"
        )
    return int(
        await db.fetch_value(
            target,
            "select count(*) from kl_internal.states where environment_id = %s",
            (environment_id,),
        )
    )


def _address(url: str, conn: db.Connection) -> dict[str, Any]:
    """Return where a database is. Servers connect to it with the main database's role."""
    found = {"host": conn.info.host, "port": conn.info.port, "dbname": conn.info.dbname}
    found["connect_timeout"] = 5
    given = conninfo_to_dict(url)
    return found | {name: value for name, value in given.items() if name not in _CREDENTIALS}


async def _let_query(
    here: db.Connection, name: str, there: db.Connection, options: dict[str, Any]
) -> None:
    """Describe the other database to postgres_fdw, for the views of the main one."""
    role = {"user": there.info.user, "password": there.info.password}
    if not there.info.password:
        role = {"user": there.info.user, "password_required": "false"}
    await here.execute("reset role")  # only a superuser may create an extension
    if await db.fetch_value(here, "select current_setting('is_superuser')") == "off":
        await here.execute("set role kl_owner")
    await here.execute(
        "select kl_internal.add_server(%s, %s, %s)", (name, Json(options), Json(role))
    )
    await here.execute("set role kl_owner")


def _refused(message: str) -> KilolockError:
    return KilolockError("invalid_request", message)
