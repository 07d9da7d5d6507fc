"""Act in a database session as the holder of a token."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import psycopg
import pytest

from tests.support.servers.clusters import Connection


def act(conn: Connection, token: str = "", auth: str = "database") -> None:
    """Act with a token, in a session of `kld serve --auth AUTH`."""
    conn.execute(
        "select set_config('kl.auth', %s, true), set_config('kl.token', %s, true)", (auth, token)
    )


def value(conn: Connection, query: str, *values: object) -> Any:  # noqa: ANN401 - any column
    """Return the first column of the first row."""
    row = conn.execute(query.encode(), values).fetchone()
    assert row is not None
    return row[0]


def new_token(conn: Connection, *permissions: str, **options: str | None) -> str:
    """Create a token as an administrator."""
    act(conn, auth="open")
    arguments = {"name": "t", "permissions": list(permissions)} | options
    (made,) = value(conn, "select kl.call('create_token', %s)", json.dumps(arguments))
    return str(made["token"])


def new_environment(conn: Connection, name: str) -> str:
    """Create a workspace with an environment of the same name."""
    act(conn, auth="open")
    conn.execute("select kl.create_workspace(%s)", (name,))
    return str(value(conn, "select kl.create_environment(%s, %s)", name, name))


@contextmanager
def refused(conn: Connection, *sqlstates: str) -> Iterator[None]:
    """Expect an error, and go on in the same transaction."""
    with pytest.raises(psycopg.Error) as caught, conn.transaction():
        yield
    assert caught.value.sqlstate in sqlstates
