"""POST /v1/query: run a query in SQL, on masked data."""

from collections.abc import AsyncGenerator
from contextlib import closing
from typing import IO, Final

import msgspec
from sanic import Blueprint, HTTPResponse, Request

from pyengine import db
from pyengine.errors import KilolockError
from server.auth import caller_of
from server.bodies import read_body, send_document
from server.readers import ReaderPool

_BODY_BYTES: Final = 1 << 20
_BLOCK_BYTES: Final = 1 << 16


class _Query(msgspec.Struct, forbid_unknown_fields=True):
    sql: str
    preview: bool = False


def blueprint() -> Blueprint:
    """Return the route."""
    routes = Blueprint("query")
    routes.add_route(query, "/v1/query", methods=["POST"])
    return routes


async def query(request: Request) -> HTTPResponse | None:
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
    if given.preview:
        answer = await readers.run(readers.door.ask(given.sql))
        return HTTPResponse(msgspec.json.encode(answer), content_type="application/json")
    with closing(await readers.run(readers.door.export(given.sql))) as result:
        await send_document(request, _blocks(result.file), may_stall=False)
    return None


async def _blocks(file: IO[bytes]) -> AsyncGenerator[bytes, None]:
    file.seek(0)
    while block := file.read(_BLOCK_BYTES):
        yield block
