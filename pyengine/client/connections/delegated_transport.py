"""Send HTTP requests through a delegate, the child process of delegate.py.

Only the single exchange moves there. Credentials, redirects and retries stay with `HttpClient`.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from dataclasses import dataclass
from importlib import import_module
from typing import Any

import httpx

from pyengine.client.connections.delegate import Delegate
from pyengine.client.connections.http_transport import Transport
from pyengine.settings import Settings


@dataclass(frozen=True, repr=False)
class _Message(httpx.AsyncByteStream):
    """What a request and a response have in common, in a form that can be pickled."""

    headers: list[tuple[bytes, bytes]]
    blocks: list[bytes]
    # A request's timeouts, or a response's reason phrase.
    extensions: dict[str, Any]

    async def __aiter__(self) -> AsyncIterator[bytes]:
        for block in self.blocks:
            yield block


HttpDelegate = Delegate[[Settings, str, str, _Message], tuple[int, _Message]]


def create_delegate() -> HttpDelegate:
    """Return a delegate for all servers of a command. It is not started yet."""
    # httpx imports these at its first request, which every forked process would have to repeat.
    for name in ("httpcore", "anyio._backends._asyncio"):
        with suppress(ImportError):
            import_module(name)
    return Delegate(_Sender().send)


class DelegatedTransport(httpx.AsyncBaseTransport):
    """The parent's side. A response arrives whole."""

    def __init__(self, settings: Settings, delegate: HttpDelegate) -> None:
        self._settings, self._delegate = settings, delegate

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request. Raises the same errors as `Transport`."""
        assert isinstance(request.stream, httpx.AsyncByteStream)
        blocks = [block async for block in request.stream]
        sent = _Message(request.headers.raw, blocks, request.extensions)
        status, received = await self._delegate.call(
            self._settings, request.method, str(request.url), sent
        )
        return httpx.Response(
            status, headers=received.headers, stream=received, extensions=received.extensions
        )


class _Sender:
    """The delegate's side. Its connections stay open until the process ends."""

    def __init__(self) -> None:
        self._runner = asyncio.Runner()  # it creates its loop at the first request
        self._transports: list[tuple[Settings, Transport]] = []

    def send(
        self, settings: Settings, method: str, url: str, sent: _Message
    ) -> tuple[int, _Message]:
        request = httpx.Request(
            method, url, headers=sent.headers, stream=sent, extensions=sent.extensions
        )
        return self._runner.run(_exchange(self._transport_for(settings), request))

    def _transport_for(self, settings: Settings) -> Transport:
        for known, transport in self._transports:
            if known == settings:
                return transport
        transport = Transport(settings)
        self._transports.append((settings, transport))
        return transport


async def _exchange(transport: Transport, request: httpx.Request) -> tuple[int, _Message]:
    async with aclosing(await transport.handle_async_request(request)) as response:
        blocks = [block async for block in response.aiter_raw()]
    extensions = {"reason_phrase": response.reason_phrase.encode()}
    return response.status_code, _Message(response.headers.raw, blocks, extensions)
