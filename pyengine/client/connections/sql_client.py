"""The client for a direct connection to the database.

The embedded database is the PostgreSQL server that Kilolock itself runs in a data directory. The
database driver is imported on first use, to keep start-up fast.
"""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING, Any

import msgspec

from pyengine.client.connections.known_servers import KnownServers
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.settings import Settings

if TYPE_CHECKING:
    from pyengine.db import Caller, Database
    from pyengine.store.places import Places


class SqlClient:
    """A client that talks to the database."""

    max_document_bytes: int | None = None

    def __init__(self, places: "Places", caller: "Caller") -> None:
        # `Places` finds the database of a state, which need not be the main database.
        self._places = places
        self._caller = caller

    async def call(self, function: str, arguments: dict[str, Any]) -> bytes:
        """Run the function in a transaction."""
        from pyengine.store import calls

        return await calls.call(
            self._places, self._caller, function, msgspec.json.encode(arguments)
        )

    async def engine(self, route: str, body: dict[str, Any]) -> bytes:
        """Call the function behind the route."""
        from pyengine.store.engine import request

        return await request(self._places, self._caller, route, body)

    async def write_state(self, state: str, document: bytes, options: dict[str, str]) -> bytes:
        """Store a document, sending only the objects that the state does not have yet."""
        from pyengine import statefile
        from pyengine.store import states

        written = await states.write_state(
            self._places,
            self._caller,
            state,
            statefile.split(document),
            source=options["source"],
            slice_name=options["slice"],
            force=options["force"] == "true",
            origin=options.get("migrated_from"),
        )
        return msgspec.json.encode(written)

    def read_state(self, state: str, options: dict[str, str]) -> AsyncGenerator[bytes, None]:
        """Read the document page by page."""
        from pyengine.store import states

        return states.read_state(
            self._places, self._caller, state, options["version"], options["slice"]
        )


@asynccontextmanager
async def open_database(
    reporter: Reporter,
    known: KnownServers,
    settings: Settings,
    *,
    admin: bool,
    create: bool,
    pool: bool,
) -> AsyncIterator[tuple["Database", "Caller"]]:
    """Connect to the database of the settings. Yield it with the caller for its transactions."""
    from pyengine import db, install
    from pyengine.install import format_1

    async with AsyncExitStack() as stack:
        if settings.embedded:
            user = "postgres" if admin else "kl_server"
            conninfo = await embedded_conninfo(reporter, settings, stack, user, create=create)
        else:
            conninfo = settings.database_conninfo
            await stack.enter_async_context(format_1.named_in_errors(conninfo))
        conninfo = install.with_release(conninfo)
        database = (
            db.Database(conninfo, max_size=4, application_name="kl")
            if pool
            else db.SingleSession(conninfo, "kl")
        )
        await stack.enter_async_context(database)
        if not settings.embedded:  # opening the embedded database has upgraded it
            await known.require_release("database", conninfo, lambda: _read_release(database))
        yield database, db.Caller(actor=settings.actor)


async def _read_release(database: "Database") -> str:
    from pyengine import db

    query = "select array_to_string(release, '.') from kl.installation where name = 'functions'"
    return str(await database.run(lambda conn: db.fetch_value(conn, query)))


async def embedded_conninfo(
    reporter: Reporter,
    settings: Settings,
    stack: AsyncExitStack,
    user: str,
    *,
    create: bool = False,
) -> str:
    """Keep the embedded database running until `stack` closes. Return `user`'s conninfo."""
    from pyengine import install
    from pyengine.embedded import exists

    if not exists(settings.data_dir):
        if not create:
            raise KilolockError(
                "invalid_configuration",
                f"there is no database in {settings.data_dir}. Start `kld serve`, or set"
                " KL_STATE_URL, KL_DATABASE_URL or KL_DATA_DIR",
            )
        reporter.notice(f"creating a database in {settings.data_dir}")
    server = await stack.enter_async_context(install.installed(settings.data_dir))
    return server.conninfo(user)
