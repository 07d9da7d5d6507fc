"""The TCP port for BI tools."""

import asyncio
from collections.abc import Callable

import psycopg
import pytest

from server.sql_port import open_sql_port
from tests.support.servers.clusters import Database

PASSWORD = "correct horse, ü"


def _with_port(database: Database, use: Callable[[int], object]) -> None:
    async def run() -> None:
        async with await open_sql_port(0, PASSWORD, database.conninfo("kl_query")) as server:
            await asyncio.to_thread(use, server.sockets[0].getsockname()[1])

    asyncio.run(run())


def test_a_tool_reads_with_a_password(database: Database) -> None:
    """Every login is that for queries."""

    def use(port: int) -> None:
        place = f"host=127.0.0.1 port={port} dbname=kilolock user=postgres application_name=bi"
        with pytest.raises(psycopg.OperationalError, match="wrong password"):
            psycopg.connect(place, password="wrong")
        with psycopg.connect(place, password=PASSWORD) as conn:
            query = "select current_user, current_setting('application_name'), count(*) from states"
            assert conn.execute(query).fetchone() == ("kl_query", "bi", 0)
            assert len(conn.execute("select repeat('x', 3000000)").fetchall()[0][0]) == 3_000_000
            conn.cancel_safe(timeout=30)
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                conn.execute("select from kl_internal.objects")

    _with_port(database, use)
