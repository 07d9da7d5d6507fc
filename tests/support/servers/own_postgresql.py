"""A PostgreSQL that is not embedded, for tests that stop or archive it."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg

from pyengine.embedded import programs, system_user
from tests.support.servers.clusters import short_folder

_SETUP = """
    initdb -U postgres -A trust -E UTF8 --no-locale -N
    cat >>$PGDATA/postgresql.conf <<END
listen_addresses = ''
unix_socket_directories = '$PGHOST'
fsync = off
END
    cat >$PGDATA/pg_hba.conf <<END
local all,replication postgres trust
local all all scram-sha-256
END
    pg_ctl start
    psql -c "create role kilolock login createrole password 'secret'" \\
        -c "create role kld login password 'secret'" -c "create database kilolock owner kilolock"
"""


@dataclass(frozen=True)
class OwnPostgresql:
    """A server with the database `kilolock`, its owner `kilolock`, and the role `kld`.

    Only `postgres` is a superuser.
    """

    home: Path
    _bin: Path
    _user: dict[str, Any]

    def url(self, role: str = "kilolock", database: str = "kilolock") -> str:
        """Return how a role connects."""
        return f"postgresql://{role}:secret@/{database}?host={self.home}"

    def as_superuser(self, statement: str, database: str = "kilolock") -> list[tuple[Any, ...]]:
        """Run a statement, and return its rows."""
        with psycopg.connect(self.url("postgres", database), autocommit=True) as conn:
            cursor = conn.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []

    def shell(self, script: str) -> None:
        """Run a script as the server's system user. /backup stands for a temporary directory."""
        variables = {"PGDATA": f"{self.home}/data", "PGHOST": str(self.home), "PGUSER": "postgres"}
        variables["PATH"] = f"{self._bin}:{os.environ['PATH']}"
        command = ["bash", "-euc", script.replace("/backup", f"{self.home}/backup")]
        with (self.home.parent / "log").open("w+") as log:  # a server would keep a pipe open
            done = subprocess.run(
                command, check=False, stdout=log, stderr=log, env=variables, cwd="/", **self._user
            )
            log.seek(0)
            assert done.returncode == 0, log.read()


@contextmanager
def own_postgresql() -> Iterator[OwnPostgresql]:
    """Run such a server inside the block."""
    bin_dir = programs.find_server()[1].parent
    with short_folder() as folder:
        user = system_user.find(folder / "home")
        system_user.make_private_directory(folder / "home", user)
        for needed in (folder, bin_dir):
            system_user.allow_traversal(needed, user)
        server = OwnPostgresql(folder / "home", bin_dir, dict(user))
        server.shell(_SETUP)
        try:
            yield server
        finally:
            server.shell("pg_ctl stop -m immediate")
