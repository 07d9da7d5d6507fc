"""PostgreSQL and PgBouncer on loopback, for tests that stop, restart or pool the database."""

import asyncio
import os
import shutil
import socket
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psycopg
import pytest

from pyengine import install
from pyengine.embedded import programs, system_user
from tests.support.processes.waiting import wait_for


def require(program):
    path = shutil.which(program, path=f"{os.environ['PATH']}:/usr/sbin")
    return path or pytest.skip(f"{program} is not installed")


def free_ports(count):
    with ExitStack() as stack:
        taken = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in taken]


def accepts(conninfo):
    try:
        psycopg.connect(conninfo).close()
    except psycopg.OperationalError:
        return False
    return True


@contextmanager
def daemon_directory():
    """Yield a directory and the subprocess arguments of its owner. Daemons refuse to be root."""
    with tempfile.TemporaryDirectory(prefix="kl-", dir="/tmp") as name:
        run_as = system_user.find(Path(name, "none"))
        system_user.make_private_directory(Path(name), run_as)
        yield Path(name), {"cwd": name, **run_as}


class Postgres:
    def __init__(self, directory, run_as):
        self.data, self._run_as = directory / "data", run_as
        (self.port,) = free_ports(1)

    def conninfo(self, user="kl_server", database="postgres"):
        return f"host=127.0.0.1 port={self.port} user={user} dbname={database}"

    def connect(self):
        return psycopg.connect(self.conninfo("postgres"), autocommit=True)

    def control(self, *words):
        program = programs.find_server()[1].with_name("pg_ctl")
        command = [program, "-s", "-D", self.data, "-l", "log", *words]
        subprocess.run(command, check=True, **self._run_as)

    def start(self):
        self.control("start", "-o", f"-h 127.0.0.1 -p {self.port} -k '' -F")

    def stop(self):
        if (self.data / "postmaster.pid").exists():
            self.control("stop")


@contextmanager
def running_postgres():
    """Run a migrated PostgreSQL that nothing restarts."""
    with daemon_directory() as (directory, run_as):
        server = Postgres(directory, run_as)
        server.control("init", "-o", "-U postgres -A trust -E UTF8 --no-locale --no-sync")
        server.start()
        try:
            asyncio.run(install.migrate(server.conninfo("postgres")))
            with server.connect() as conn:
                conn.execute("alter role kl_server login; alter role kl_query login")
            yield server
        finally:
            server.stop()


@contextmanager
def pgbouncer(postgres, more=""):
    """Pool in transaction mode, on another backend each time. Yield a conninfo without a user."""
    program, (port,) = require("pgbouncer"), free_ports(1)
    with daemon_directory() as (directory, run_as):
        (directory / "users").write_text('"postgres" ""\n"kl_server" ""\n"kl_query" ""\n')
        (directory / "pgbouncer.ini").write_text(f"""
[databases]
* = host=127.0.0.1 port={postgres.port}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = trust
auth_file = users
pool_mode = transaction
default_pool_size = 3
server_round_robin = 1
{more}
""")
        with subprocess.Popen([program, "-q", "pgbouncer.ini"], **run_as) as process:
            try:
                conninfo = f"host=127.0.0.1 port={port} dbname=postgres"
                wait_for(lambda: accepts(f"{conninfo} user=postgres"))
                yield conninfo
            finally:
                process.kill()


@contextmanager
def all_sessions_busy(postgres, client):
    """Let every session in the pool of a server wait for a table inside the block."""
    waiting = "select count(*) from pg_locks where not granted"
    with ThreadPoolExecutor(16) as threads, postgres.connect() as conn:
        with conn.transaction():
            conn.execute("lock table kl_internal.states")
            responses = threads.map(client.get, ["/v1/states/absent"] * 16)
            wait_for(lambda: conn.execute(waiting).fetchone() >= (16,))  # the cache filler too
            yield
        assert {response.status_code for response in responses} == {404}
