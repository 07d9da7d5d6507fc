"""POST /v1/query: run a query in SQL, on masked data."""

from typing import Final

import msgspec
from sanic import Blueprint, HTTPResponse, Request

from pyengine import db
from pyengine.errors import KilolockError
from server.auth import caller_of
from server.bodies import read_body
from server.readers import ReaderPool

_BODY_BYTES: Final = 1 << 20


class _Query(msgspec.Struct, forbid_unknown_fields=True):
    sql: str


def blueprint() -> Blueprint:
    """Return the route."""
    routes = Blueprint("query")
    routes.add_route(query, "/v1/query", methods=["POST"])
    return routes


async def query(request: Request) -> HTTPResponse:
    """Run one statement that only reads, and return its rows."""
    caller = caller_of(request)
    body = await read_body(request, _BODY_BYTES)
    database: db.Database = request.app.ctx.database
    async with database.transaction(caller, read_only=True) as conn:
        await db.call(conn, "require_query")
    try:
        given = msgspec.json.decode(body, type=_Query)
    except (msgspec.DecodeError, UnicodeDecodeError) as exc:
        raise KilolockError("invalid_request", f'the body must be {{"sql": TEXT}}: {exc}') from exc
    readers: ReaderPool = request.app.ctx.readers
    result = await readers.run(readers.door.ask(given.sql))
    return HTTPResponse(msgspec.json.encode(result), content_type="application/json")
