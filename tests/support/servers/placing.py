"""Run `kld` to move an environment to another database."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from click.testing import CliRunner

from server.commands import kld
from tests.support.servers.clusters import Connection, Database


def place_arguments(name: str, target: Database | None) -> list[str]:
    """Return the arguments that move an environment to `target`, or back if that is None."""
    words = ["environment", "place", name]
    return words if target is None else [*words, "--database-url", target.conninfo("postgres")]


def move_environment(main: Database, name: str, target: Database | None) -> str:
    """Move an environment, and return the output of `kld`."""
    return run_kld(main, *place_arguments(name, target))


def run_kld(database: Database, *words: str) -> str:
    """Run a command of kld, and return what it said."""
    env = {"KL_DATABASE_URL": database.conninfo("postgres")}
    result = CliRunner().invoke(kld, words, env=env)
    return result.output or str(result.exception)


@contextmanager
def outage(database: Database) -> Iterator[None]:
    """Let a database refuse all connections inside the block."""
    name = database.name
    database.cluster.execute(
        f"alter database {name} allow_connections false",
        f"select pg_terminate_backend(pid, 60000) from pg_stat_activity where datname = '{name}'",
    )
    try:
        yield
    finally:
        database.cluster.execute(f"alter database {name} allow_connections true")


@contextmanager
def frozen(database: Database) -> Iterator[None]:
    """Let a database keep its sessions open without responding, and refuse new ones."""
    name = database.name
    with database.connect("postgres") as conn:
        database.cluster.execute(f"alter database {name} allow_connections false")
        sessions = conn.execute(
            "select pid from pg_stat_activity where datname = current_database()"
            " and backend_type = 'client backend' and pid <> pg_backend_pid()"
        ).fetchall()
    assert sessions
    try:
        for (pid,) in sessions:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        for (pid,) in sessions:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
        database.cluster.execute(f"alter database {name} allow_connections true")


def fetch_rows(conn: Connection, query: str) -> list[tuple[object, ...]]:
    """Return the rows of a query."""
    return conn.execute(query.encode()).fetchall()
