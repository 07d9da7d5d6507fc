"""Compress the responses of the web UI."""

import asyncio
import gzip
from typing import Final

from sanic import HTTPResponse, Request

from server.bodies import accepts_gzip

_SMALLEST_BYTES: Final = 1024


async def compressed(request: Request, response: HTTPResponse) -> HTTPResponse:
    """Return the response, compressed if it is text and the browser accepts gzip."""
    response.headers["Vary"] = "Accept-Encoding"
    body = response.body or b""
    is_text = (response.content_type or "").startswith(("text/", "application/javascript"))
    if accepts_gzip(request) and is_text and len(body) >= _SMALLEST_BYTES:
        response.body = await asyncio.to_thread(gzip.compress, body, 4)
        response.headers["Content-Encoding"] = "gzip"
    return response
