"""/healthz for monitoring, /readyz for load balancers, and the routes for the release."""

import asyncio
from collections.abc import Coroutine
from importlib.metadata import version
from typing import Any, Final

from sanic import Blueprint, HTTPResponse, Request
from sanic.response import json

from pyengine import db
from pyengine.errors import KilolockError

# An upgrade on disk does not change the release of a running server.
_RELEASE: Final = version("kilolock")
_POOL_SECONDS: Final = 1
_PROBE_SECONDS: Final = 3
# Fails as a write would, so that the pool looks for a new primary. The setting is on in a standby.
_REQUIRE_WRITABLE: Final = """
    do $$ begin
        if current_setting('transaction_read_only')::boolean then
            raise read_only_sql_transaction;
        end if;
    end $$
"""


def blueprint() -> Blueprint:
    """Return the routes. They need no token."""
    routes = Blueprint("health")
    for handler in (healthz, readyz, versionz):
        routes.add_route(handler, f"/{handler.__name__}", methods=["GET"])
    # kl asks here, because a proxy may forward only /v1.
    routes.add_route(versionz, "/v1/version", methods=["GET"], name="version")
    return routes


async def healthz(request: Request) -> HTTPResponse:
    """Return 200 if the database responds, has our schema, and has room on its disk."""
    async with request.app.ctx.database.transaction() as conn:
        await db.call(conn, "check_health")
    return json({"status": "ok"})


async def readyz(request: Request) -> HTTPResponse:
    """Return 503 if this server cannot write to the database.

    A full disk or a busy pool is 200: another server could do no better.
    """
    database: db.Database = request.app.ctx.database
    try:
        if await _ends_within(_POOL_SECONDS, _check(database)):
            return json({"status": "ok"})
        if await _ends_within(_PROBE_SECONDS, _probe(database, request.app.ctx.probing)):
            return json({"status": "busy"})
    except KilolockError as exc:
        if exc.code == "disk_full":
            return json({"status": exc.code})
        if exc.code == "release_outdated":
            raise
    # The original message may name the host and the role, and this route is public.
    raise KilolockError(
        "database_unavailable", "the database is unreachable, read-only or a standby"
    )


async def versionz(_: Request) -> HTTPResponse:
    """Return the release."""
    return json({"version": _RELEASE})


async def _check(database: db.Database) -> None:
    async with database.transaction() as conn:
        await conn.execute(_REQUIRE_WRITABLE)
        await db.call(conn, "check_health")


async def _probe(database: db.Database, one_at_a_time: asyncio.Lock) -> None:
    """Check with a new session. A wait for the pool cannot distinguish busy from unreachable."""
    async with one_at_a_time, db.SingleSession(database.conninfo, "kld readyz") as session:
        await _check(session)


async def _ends_within(seconds: int, work: Coroutine[Any, Any, None]) -> bool:
    """Unlike asyncio.timeout, do not wait while psycopg cancels a query on a dead host."""
    task = asyncio.create_task(work)
    try:
        done, _ = await asyncio.wait({task}, timeout=seconds)
    finally:
        task.cancel()
    if done:
        task.result()
    return bool(done)
