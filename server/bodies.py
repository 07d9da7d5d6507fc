"""Read request bodies within limits, and stream documents out."""

import asyncio
import base64
import hashlib
import io
import zlib
from collections.abc import AsyncGenerator, Mapping
from typing import Any, Final

from sanic import Request
from sanic.exceptions import RequestTimeout

from pyengine.errors import KilolockError

DRAIN_BYTES: Final = 1 << 30
LOCK_INFO_BYTES: Final = 1 << 20
_SILENCE_SECONDS: Final = 60


async def read_body(request: Request, limit: int | None = None) -> bytes:
    """Return the whole body. Refuses a content coding, too many bytes, and a wrong Content-MD5.

    `limit` is the route's fixed limit. Routes that carry state have none: KL_MAX_BODY applies.
    """
    advice = "a fixed limit of this endpoint"
    if limit is None:
        limit, advice = int(request.app.ctx.settings.max_body_bytes), "KL_MAX_BODY"
    coding = request.headers.get("content-encoding", "identity")
    if coding.lower() != "identity":
        await drain(request)
        raise KilolockError(
            "unsupported_media_type", f"unsupported Content-Encoding {coding[:40]}; send plain JSON"
        )
    too_large = KilolockError(
        "payload_too_large",
        f"the body is larger than {limit} bytes ({advice}); nothing was stored",
        {"limit": limit},
    )
    declared = request.headers.get("content-length", "")
    if declared.isdecimal() and int(declared) > limit:
        if int(declared) <= limit + DRAIN_BYTES:  # otherwise draining would take too long
            await drain(request)
        raise too_large
    buffer = io.BytesIO()  # unlike a bytearray, it becomes bytes without a copy
    while (chunk := await _read(request)) is not None:
        buffer.write(chunk)
        if buffer.tell() > limit:
            await drain(request)
            raise too_large
    body = buffer.getvalue()
    expected = request.headers.get("content-md5")
    if expected:
        digest = hashlib.md5(body, usedforsecurity=False).digest()
        if expected != base64.b64encode(digest).decode():
            raise KilolockError(
                "invalid_request", "Content-MD5 does not match the body; send it again"
            )
    return body


async def drain(request: Request) -> None:
    """Read the rest of a body. A client that is still sending would not see the response."""
    drained = 0
    while drained < DRAIN_BYTES and (chunk := await _read(request)) is not None:
        drained += len(chunk)


async def _read(request: Request) -> bytes | None:
    stream: Any = request.stream  # its base class does not declare read()
    try:
        async with asyncio.timeout(_SILENCE_SECONDS):
            return None if stream is None else await stream.read()
    except TimeoutError as exc:
        raise RequestTimeout("timed out waiting for the rest of the request body") from exc


async def send_document(
    request: Request,
    blocks: AsyncGenerator[bytes, None],
    content_type: str = "application/json",
    headers: Mapping[str, str] | None = None,
    *,
    may_stall: bool = True,
) -> None:
    """Stream a document, compressed if the client accepts gzip.

    An error before the first block becomes an ordinary response. Later, the connection is cut:
    half a document must not look like a whole one. Without `may_stall`, it is also cut if the
    client takes no block for a minute.
    """
    first = await anext(blocks)
    compressor = zlib.compressobj(1, wbits=31) if accepts_gzip(request) else None
    all_headers = dict(headers or {})
    if compressor:
        all_headers |= {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"}
    response = await request.respond(content_type=content_type, headers=all_headers)
    assert response is not None

    async def send(data: bytes, *, is_last: bool = False) -> None:
        async with asyncio.timeout(None if may_stall else _SILENCE_SECONDS):
            await response.send(data, end_stream=is_last)

    try:
        await send(compressor.compress(first) if compressor else first)
        async for block in blocks:
            await send(compressor.compress(block) if compressor else block)
        await send(compressor.flush() if compressor else b"", is_last=True)
    except BaseException as exc:
        transport: Any = request.transport
        if transport is not None:
            transport.abort()
        if may_stall or not isinstance(exc, TimeoutError):
            raise
    finally:
        await blocks.aclose()


def accepts_gzip(request: Request) -> bool:
    """Return whether Accept-Encoding names gzip, with a weight above zero."""
    for part in request.headers.get("accept-encoding", "").split(","):
        name, _, weight = part.partition(";")
        if name.strip().lower() == "gzip":
            return weight.replace(" ", "").rstrip("0").lower() not in ("q=", "q=0.")
    return False
