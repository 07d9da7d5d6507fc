"""One PostgreSQL server for each data directory, shared by all processes that use it.

Two lock files coordinate the processes. The kernel releases a lock when its process exits.

`users.lock`   Every process that uses the server holds a shared lock. The guard (guard.py) waits
               for an exclusive one. When the last user has left, the guard stops the server.
`server.lock`  PostgreSQL holds it while it runs. A process that acquires it may start the server.
"""

import asyncio
import contextlib
import fcntl
import hashlib
import logging
import os
import shutil
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final

import psycopg
from psycopg.conninfo import make_conninfo

from pyengine.embedded import guard, programs, system_user
from pyengine.errors import KilolockError

DATABASE: Final = "kilolock"
SUPERUSER: Final = "postgres"
_WAIT_SECONDS: Final = 60  # includes recovery after a crash
_CHECK_SECONDS: Final = 1
_SOCKET_PATH_MAX: Final = 100  # the strictest system allows 104 bytes
_ENVIRONMENT: Final = MappingProxyType({"LC_ALL": "C", "TZ": "UTC"})
_LOG: Final = logging.getLogger("kilolock.embedded")

SETTINGS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "listen_addresses": "",
        "max_connections": "100",
        "shared_buffers": "256MB",
        "work_mem": "16MB",
        "maintenance_work_mem": "128MB",
        "max_wal_size": "4GB",
        "min_wal_size": "256MB",
        "checkpoint_timeout": "15min",
        "random_page_cost": "1.1",
        "jit": "off",
        "log_checkpoints": "off",
        # A statement, a row or a message can hold a password: none reaches the log.
        "log_min_messages": "log",
        "log_min_error_statement": "panic",
        "log_error_verbosity": "terse",
    }
)


class EmbeddedServer:
    """The server of one data directory. Every `start` needs a `stop`.

    A new directory gets the PostgreSQL version `version`, by default the newest installed one. With
    `temporary`, the directory is removed when the server stops.
    """

    def __init__(
        self,
        data_dir: Path,
        *,
        version: int | None = None,
        settings: Mapping[str, str] | None = None,
        temporary: bool = False,
    ) -> None:
        self.data_dir = data_dir.absolute()
        self._pgdata = self.data_dir / "pgdata"
        self._log = self.data_dir / "server.log"
        self._settings = {**SETTINGS, **(settings or {})}
        self._version = version
        self._temporary = temporary
        self._users = -1  # descriptor of users.lock
        self._launched = False

    def conninfo(self, user: str = "kl_server", dbname: str = DATABASE) -> str:
        """Return the connection string for the role `user`."""
        return make_conninfo(host=str(self._socket_dir), port=5432, user=user, dbname=dbname)

    async def start(self) -> None:
        """Start the server unless it is running. The first use creates the directory and database.

        Raises `embedded_failed` if that is not possible.
        """
        await asyncio.to_thread(self._start)

    async def keep_running(self) -> None:
        """Restart the server whenever it exits, until this task is cancelled."""
        while True:
            await asyncio.sleep(_CHECK_SECONDS)
            try:
                with os.fdopen(self._open("server.lock")) as lock:
                    if not _lock(lock.fileno(), fcntl.LOCK_EX):
                        continue
                _LOG.warning("the embedded PostgreSQL exited; restarting it")
                self._launched = False
                await asyncio.to_thread(self._wait_until_ready)
            except (KilolockError, OSError, subprocess.SubprocessError) as exc:
                _LOG.warning("cannot restart the embedded PostgreSQL: %s", exc)

    async def stop(self) -> None:
        """Release the server. If no other process uses it, wait until it has stopped."""
        os.close(self._users)
        await asyncio.to_thread(self._wait_for, self._is_stopped_or_used, "stop")

    @property
    def _socket_dir(self) -> Path:
        """A path in the data directory, or a short one if that is too long for a socket."""
        inside = self.data_dir / "socket"
        if len(os.fsencode(inside / ".s.PGSQL.5432")) <= _SOCKET_PATH_MAX:
            return inside
        digest = hashlib.sha256(os.fsencode(self.data_dir)).hexdigest()[:16]
        return Path(f"/tmp/kilolock-{digest}")  # noqa: S108 - its owner is checked before use

    def _start(self) -> None:
        try:
            self.data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
            users = self._users = self._open("users.lock")
            self._launched = False
            try:
                self._wait_for(lambda: _lock(users, fcntl.LOCK_SH), "stop")
                run_as = system_user.find(self._pgdata)
                system_user.make_private_directory(self._socket_dir, run_as)
                if not self._is_ready():
                    self._get_binary()  # a download may take longer than a start is allowed to
                    self._wait_until_ready()
            except BaseException:
                os.close(users)
                raise
        except OSError as exc:
            raise _failed(
                f"the embedded database cannot use {exc.filename or self.data_dir}: {exc.strerror};"
                " fix that path, or set KL_DATA_DIR to another directory"
            ) from exc

    def _wait_until_ready(self) -> None:
        def poll() -> bool:
            if self._is_ready():
                return True
            self._launch_unless_running()
            return False

        self._wait_for(poll, "start")

    def _wait_for(self, condition: Callable[[], bool], verb: str) -> None:
        deadline = time.monotonic() + _WAIT_SECONDS
        while not condition():
            if time.monotonic() >= deadline:
                raise _failed(f"the embedded PostgreSQL did not {verb} in time; see {self._log}")
            time.sleep(0.02)

    def _is_ready(self) -> bool:
        """Return whether the server accepts connections."""
        try:
            conn = psycopg.connect(self.conninfo(SUPERUSER, "postgres"), autocommit=True)
        except psycopg.OperationalError:
            return False
        with contextlib.closing(conn):
            _make_database(conn)
        return True

    def _launch_unless_running(self) -> None:
        with os.fdopen(self._open("server.lock")) as lock:
            if _lock(lock.fileno(), fcntl.LOCK_EX):
                if self._launched:
                    raise _failed(f"the embedded PostgreSQL exited during startup; see {self._log}")
                self._launch(lock.fileno())
                self._launched = True

    def _is_stopped_or_used(self) -> bool:
        try:
            server, users = self._open("server.lock"), self._open("users.lock")
        except FileNotFoundError:
            return True  # the directory was temporary
        stopped = _lock(server, fcntl.LOCK_EX)
        alone = _lock(users, fcntl.LOCK_EX)  # the guard is about to acquire it
        used = not alone and _lock(users, fcntl.LOCK_SH)
        os.close(server)
        os.close(users)
        return stopped or used

    def _open(self, name: str, flags: int = 0) -> int:
        """Open a file outside pgdata, where PostgreSQL's user cannot replace it with a symlink."""
        flags |= os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
        return os.open(self.data_dir / name, flags, 0o600)

    def _get_binary(self) -> tuple[int, Path]:
        """Return version and path of the `postgres` for this directory."""
        if self._pgdata.exists():  # only the major version that created it can read it
            self._version = int((self._pgdata / "PG_VERSION").read_text(encoding="ascii"))
        return programs.get_server(self._version, data_dir=self.data_dir)

    def _launch(self, server_lock: int) -> None:
        run_as = system_user.find(self._pgdata)
        system_user.allow_traversal(self.data_dir, run_as)
        version, postgres = self._get_binary()
        system_user.allow_traversal(postgres.parent, run_as)
        if not self._pgdata.exists():
            self._make_cluster(version, postgres.with_name("initdb"), run_as, server_lock)
        settings = {**self._settings, "unix_socket_directories": str(self._socket_dir)}
        quoted = {name: value.replace("'", "''") for name, value in settings.items()}
        lines = [f"{name} = '{value}'\n" for name, value in quoted.items()]
        with os.fdopen(self._open("kilolock.conf", os.O_TRUNC), "w", encoding="utf-8") as conf:
            conf.writelines(["include 'pgdata/postgresql.conf'\n", *lines])
            os.fchmod(conf.fileno(), 0o644)  # in a private directory
        # After a crash, the process ID in these files may belong to an unrelated process.
        for stale in (self._pgdata / "postmaster.pid", self._socket_dir / ".s.PGSQL.5432.lock"):
            stale.unlink(missing_ok=True)
        user = f"{run_as['user']}:{run_as['group']}" if run_as else ""
        remove = str(self.data_dir) if self._temporary else ""
        command = [sys.executable, "-I", "-S", guard.__file__]
        command += [str(self.data_dir / "users.lock"), str(server_lock), user, remove]
        command += [str(postgres), "-D", str(self._pgdata)]
        command += ["-c", f"config_file={self.data_dir / 'kilolock.conf'}"]
        with os.fdopen(self._open(self._log.name, os.O_APPEND)) as log:
            subprocess.run(
                command,
                check=True,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd="/",
                env=_ENVIRONMENT,
                pass_fds=[server_lock],
                start_new_session=True,
            )

    def _make_cluster(
        self, version: int, initdb: Path, run_as: system_user.RunAs, server_lock: int
    ) -> None:
        """Run initdb in a temporary directory, so that a crash leaves no partial cluster."""
        unfinished = self.data_dir / "pgdata.new"
        shutil.rmtree(unfinished, ignore_errors=True)
        system_user.make_private_directory(unfinished, run_as)
        options = ["--encoding=UTF8", "--locale=C", "--data-checksums", f"--username={SUPERUSER}"]
        options += ["--auth-local=trust", "--auth-host=reject", "--no-instructions"]
        if version >= 17:
            options += ["--locale-provider=builtin", "--builtin-locale=C.UTF-8"]
        if self._settings.get("fsync") == "off":
            options.append("--no-sync")
        done = subprocess.run(
            [str(initdb), "-D", str(unfinished), *options],
            check=False,
            capture_output=True,
            text=True,
            cwd="/",
            env=_ENVIRONMENT,
            pass_fds=[server_lock],  # if we are killed, the next process must wait for this initdb
            **run_as,
        )
        if done.returncode != 0:
            reason = done.stderr.strip() or f"initdb exited with code {done.returncode}"
            raise _failed(f"cannot create the embedded database in {self.data_dir}: {reason}")
        unfinished.rename(self._pgdata)


@contextlib.asynccontextmanager
async def embedded(
    data_dir: Path, *, version: int | None = None, settings: Mapping[str, str] | None = None
) -> AsyncIterator[EmbeddedServer]:
    """Use the server of `data_dir` inside the block."""
    server = EmbeddedServer(data_dir, version=version, settings=settings)
    await server.start()
    try:
        yield server
    finally:
        await server.stop()


def exists(data_dir: Path) -> bool:
    """Return whether `data_dir` holds an embedded database."""
    return (data_dir / "pgdata" / "PG_VERSION").exists()


def _make_database(conn: psycopg.Connection[Any]) -> None:
    taken = (psycopg.errors.UniqueViolation, psycopg.errors.DuplicateObject)
    roles = conn.execute("select from pg_roles where rolname = 'kl_server' and rolcanlogin")
    if not roles.fetchall():
        with contextlib.suppress(*taken):  # another process may create it concurrently
            conn.execute("create role kl_server login")
    databases = conn.execute("select from pg_database where datname = %s", (DATABASE,))
    if not databases.fetchall():
        with contextlib.suppress(*taken, psycopg.errors.DuplicateDatabase):
            conn.execute(f"create database {DATABASE}".encode())


def _lock(file: int, operation: int) -> bool:
    """Try to lock a file, and return whether the lock was acquired."""
    try:
        fcntl.flock(file, operation | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _failed(message: str) -> KilolockError:
    return KilolockError("embedded_failed", message)
