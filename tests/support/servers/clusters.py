"""PostgreSQL for tests: a cluster for each version, and cheap copies of a migrated database.

Clusters end with the test process, even if it is killed. tests/conftest.py has the fixtures.
"""

import asyncio
import atexit
import itertools
import os
import shutil
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import cache, cached_property
from pathlib import Path
from typing import Any, Final

import psycopg

from pyengine import db, install
from pyengine.embedded import EmbeddedServer, programs
from tests.support.servers.catalogs import whole_catalog

Connection = psycopg.Connection[Any]

# Nothing here has to survive a crash.
_SETTINGS = {
    "fsync": "off",
    "full_page_writes": "off",
    "synchronous_commit": "off",
    "shared_buffers": "64MB",
    "min_wal_size": "80MB",
    "max_wal_size": "1GB",
    "deadlock_timeout": "200ms",
    "log_min_messages": "warning",
}


# The newest PostgreSQL of this machine, and the oldest that we support if it is installed.
NEWEST: Final = programs.find_server()[0]
VERSIONS: Final = tuple(
    version for version in programs.installed() if version in (NEWEST, programs.SUPPORTED[0])
)


class Cluster:
    """A running server with databases in it."""

    def __init__(self, version: int, *, durable: bool = False) -> None:
        """Start it. A durable one is on disk and has the settings of `kld`, for measurements."""
        self.version = version
        self._server = EmbeddedServer(
            Path(tempfile.mkdtemp(prefix="kl-", dir="/tmp" if durable else _fast_folder())),
            version=version,
            settings=None if durable else _SETTINGS,
            temporary=True,
        )
        self._numbers = itertools.count(1)
        asyncio.run(self._server.start())

    def stop(self) -> None:
        """Stop it now. Without this call, it stops when the process ends."""
        if "_admin" in self.__dict__:
            self._admin.close()
        asyncio.run(self._server.stop())

    def conninfo(self, user: str, database: str) -> str:
        """Return how `user` connects to `database`."""
        return self._server.conninfo(user, database)

    def execute(self, *statements: str) -> None:
        """Run statements as superuser in database postgres, each in its own transaction."""
        for statement in statements:
            self._admin.execute(statement.encode())

    @contextmanager
    def empty_database(self, owner: str = "postgres") -> Iterator["Database"]:
        """Lend a database without Kilolock in it."""
        with self._dropped(self._create(f"owner {owner} template template0")) as database:
            yield database

    @contextmanager
    def clone(self, source: "Database | None" = None) -> Iterator["Database"]:
        """Lend a copy of a database that nobody uses. Without one, it is a new migrated one."""
        if source:
            source.close_warm_sessions()
        with self._dropped(self._copy(source.name if source else self._template)) as database:
            yield database

    @cached_property
    def shared_database(self) -> "Database":
        """A migrated database for tests that roll back."""
        return self._copy(self._template)

    def _copy(self, template: str) -> "Database":
        database = self._create(f"template {template} strategy file_copy")
        self.execute(  # settings and rights of a database are not copied
            f"revoke temporary on database {database.name} from public",
            f"alter database {database.name} set jit = off",
            f'alter database {database.name} set search_path = "$user", public, kl',
        )
        return database

    def _create(self, options: str) -> "Database":
        database = Database(self, f"test{next(self._numbers)}")
        self.execute(f"create database {database.name} {options}")
        return database

    @contextmanager
    def _dropped(self, database: "Database") -> Iterator["Database"]:
        try:
            yield database
        finally:
            database.close_warm_sessions()
            self.execute(f"drop database {database.name} with (force)")

    @cached_property
    def _admin(self) -> Connection:
        return _kept(psycopg.connect(self.conninfo("postgres", "postgres"), autocommit=True))

    @cached_property
    def _template(self) -> str:
        # Most databases have the collation of a language. It ignores the separators in our paths.
        locale = "locale_provider icu icu_locale 'en-US'" if self.version == 15 else ""
        self.execute(f"create database migrated template template0 {locale}")
        with whole_catalog():
            asyncio.run(install.migrate(self.conninfo("postgres", "migrated")))
        return "migrated"


class Database:
    """One database of a cluster."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self._sessions: dict[str, Connection] = {}
        # Those that are idle, by user.
        self._warm: dict[str, list[db.SingleSession]] = {}
        self._warm_connections: dict[str, list[Connection]] = {}

    def conninfo(self, user: str = "kl_server") -> str:
        """Return how `user` connects."""
        return self.cluster.conninfo(user, self.name)

    def connect(self, user: str = "kl_server", *, autocommit: bool = True) -> Connection:
        """Open a session. Use it in a `with`, or close it."""
        return psycopg.connect(self.conninfo(user), autocommit=autocommit)

    @contextmanager
    def rolled_back(self, user: str) -> Iterator[Connection]:
        """Lend a session in a transaction that is rolled back. The next test gets the same one."""
        session = self._sessions.get(user)
        if session is None or session.closed:
            session = self._sessions[user] = _kept(self.connect(user, autocommit=False))
        try:
            yield session
        finally:
            session.rollback()

    @asynccontextmanager
    async def warm_session(self, user: str) -> AsyncIterator[db.SingleSession]:
        """Lend a session that earlier blocks have used, because its functions are compiled."""
        idle = self._warm.setdefault(user, [])
        try:
            session = idle.pop()
        except IndexError:
            session = db.SingleSession(self.conninfo(user), "kilolock")
            await session.open()
        try:
            yield session
        finally:
            idle.append(session)

    @contextmanager
    def warm_connection(self, user: str = "kl_server") -> Iterator[Connection]:
        """Like `warm_session`, for synchronous code. The block must not change any setting."""
        idle = self._warm_connections.setdefault(user, [])
        try:
            connection = idle.pop()
        except IndexError:
            connection = self.connect(user)
        try:
            yield connection
        finally:
            idle.append(connection)

    def close_warm_sessions(self) -> None:
        """Close both kinds, so that they report their statistics, or the database can be copied."""
        for connections in self._warm_connections.values():
            while connections:
                connections.pop().close()
        for idle in self._warm.values():
            while idle:
                asyncio.run(idle.pop().close())


@cache
def shared_cluster(version: int) -> Cluster:
    """Return the cluster of a version that all tests of this process share."""
    return Cluster(version)


@contextmanager
def running_cluster(version: int = NEWEST, *, durable: bool = False) -> Iterator[Cluster]:
    """Run a cluster of your own inside the block."""
    cluster = Cluster(version, durable=durable)
    try:
        yield cluster
    finally:
        cluster.stop()


@contextmanager
def short_folder() -> Iterator[Path]:
    """Lend a folder for an embedded database. Its path is short, as that of a socket must be."""
    with tempfile.TemporaryDirectory(prefix="kl-", dir=_fast_folder()) as name:
        yield Path(name)


def _kept(connection: Connection) -> Connection:
    """Close a connection at the end of the process."""
    atexit.register(connection.close)
    return connection


def _fast_folder() -> str:
    """Return a folder in memory if there is room: copying a database is ten times as fast there."""
    memory = Path("/dev/shm")
    roomy = os.access(memory, os.W_OK) and shutil.disk_usage(memory).free >= 8 << 30
    return str(memory) if roomy else "/tmp"
