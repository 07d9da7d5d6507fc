"""In the embedded database, a query cannot take the advisory lock that writers need."""

import asyncio

import pytest

from pyengine import db, install
from pyengine.errors import KilolockError
from pyengine.queries.query import QueryDoor
from tests.support.servers.clusters import short_folder


@pytest.mark.slow
def test_only_writers_take_advisory_locks():
    async def check(directory):
        async with install.installed(directory) as server:
            for function in ("pg_advisory_lock", "pg_try_advisory_xact_lock_shared"):
                with pytest.raises(KilolockError, match="permission denied"):
                    await QueryDoor(server.conninfo("kl_query")).ask(f"select {function}(1)")
            async with await db.connect(server.conninfo("kl_server")) as conn:
                lock = """select kl.lock_state('app', '{"ID": "a"}')"""
                assert await db.fetch_value(conn, lock) is None

    with short_folder() as directory:
        asyncio.run(check(directory))
