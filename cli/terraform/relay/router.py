"""Pass Terraform's connections to one provider on, without decoding any request or response.

The first provider call on a connection chooses its destination, so the order of the connections
does not matter:

- Schema calls go to a server that has the cached responses.
- Calls that need no configuration go to one shared process, which is never configured. Terraform
  does not close its connections to an attached provider, so a process for each would stay.
- The call that configures a provider gets a new process, which no other connection ever reaches.

If a later call needs a destination further down this list, we send HTTP/2's GOAWAY instead of
passing the call on. gRPC then repeats that call on a new connection.
"""

import asyncio
import re
import socket
import struct
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from enum import IntEnum
from pathlib import Path
from typing import Final

import hpack

from pyengine.provider.errors import ProviderError
from pyengine.provider.process import ProviderProcess

# HTTP/2, RFC 9113. A frame starts with its length (3 bytes), type, flags and stream (4 bytes).
_PREFACE_LENGTH: Final = 24
_HEADER_LENGTH: Final = 9
_HEADERS: Final = 1
_END_STREAM, _END_HEADERS = 1, 4
_EMPTY_SETTINGS: Final = bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])
_SETTINGS_ACK: Final = bytes([0, 0, 0, 4, 1, 0, 0, 0, 0])
_GOAWAY: Final = bytes([0, 0, 8, 7, 0, 0, 0, 0, 0])


class _Destination(IntEnum):
    CACHE = 0
    SHARED = 1
    OWN = 2


_CALLS: Final = {
    _Destination.CACHE: re.compile(r"Get(Provider)?Schema|GetResourceIdentitySchemas"),
    _Destination.SHARED: re.compile(
        r"Validate\w+|PrepareProviderConfig|GetMetadata|GetFunctions|CallFunction|Stop(Provider)?"
    ),
    _Destination.OWN: re.compile(r"Configure(Provider)?"),
}


class _RelayError(Exception):
    """A connection cannot be served. The message says why."""


class Router:
    """The connections to one provider. After a `failure`, the run's result must not be used."""

    def __init__(
        self, executable: Path, directory: Path, environ: Mapping[str, str], cache: str
    ) -> None:
        """directory, environ: as Terraform would pass them. cache: the schema server's socket."""
        self.failure: str | None = None
        self._executable, self._directory, self._environ = executable, directory, environ
        self._cache = cache
        self._processes: list[ProviderProcess] = []
        self._connections: set[asyncio.Task[None]] = set()
        self._shared: asyncio.Task[str] | None = None
        self._client: bytes | None = None

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve a new connection in the background."""
        self._connections.add(asyncio.create_task(self._serve(reader, writer)))

    async def close(self) -> str:
        """End all connections and processes. Return the panic message of one that crashed."""
        tasks = [*self._connections, *filter(None, [self._shared])]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await asyncio.gather(*(process.kill() for process in self._processes))
        outputs = (process.output for process in self._processes)
        panics = (re.search(r"(?ms)^(?:panic|fatal error): .*", output) for output in outputs)
        return next((panic[0] for panic in panics if panic), "")

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            # go-plugin first connects without sending anything, and Terraform just exits.
            with suppress(asyncio.IncompleteReadError, ConnectionResetError, BrokenPipeError):
                await self._route(reader, writer)
        except (_RelayError, ProviderError) as exc:
            self.failure = self.failure or str(exc)
        except Exception as exc:  # noqa: BLE001 - whatever it was, a plain run follows
            self.failure = self.failure or repr(exc)
        finally:
            writer.close()

    async def _route(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        held = [await reader.readexactly(_PREFACE_LENGTH)]
        self._require_first_client(writer)
        writer.write(_EMPTY_SETTINGS)  # gRPC waits for the server's settings before its first call
        calls, destination = _calls(reader), None
        while destination is None:
            frame, destination = await anext(calls)
            held.append(frame)
        with suppress(ValueError):  # the destination did not send those settings
            held.remove(_SETTINGS_ACK)
        far_reader, far_writer = await asyncio.open_unix_connection(await self._find(destination))
        far_writer.write(b"".join(held))
        if destination is _Destination.OWN:
            requests, responses = _copy(reader, far_writer), _copy(far_reader, writer)
        else:
            requests = _pass_calls(calls, destination, _stream(held[-1]), writer, far_writer)
            responses = _copy_frames(far_reader, writer)
        asking, responding = asyncio.create_task(requests), asyncio.create_task(responses)
        try:
            await asyncio.wait([asking, responding], return_when=asyncio.FIRST_COMPLETED)
            if not asking.done():
                responding.exception()
                raise _RelayError("the plugin closed its connection")
            asking.result()
        finally:
            asking.cancel()
            responding.cancel()
            far_writer.close()

    def _require_first_client(self, writer: asyncio.StreamWriter) -> None:
        """Refuse a Terraform that an `external` program starts. It inherits our address, but its
        providers need its own directory and credentials.
        """
        option = (0, 2) if sys.platform == "darwin" else (socket.SOL_SOCKET, socket.SO_PEERCRED)
        pid = writer.get_extra_info("socket").getsockopt(*option, 12)[:4]
        self._client = self._client or pid
        if pid != self._client:
            raise _RelayError("a second Terraform process connected")

    async def _find(self, destination: _Destination) -> str:
        """Return the socket for a connection."""
        if self.failure:
            raise _RelayError(self.failure)
        if destination is _Destination.CACHE:
            return self._cache
        if destination is _Destination.OWN:
            return await self._start()
        self._shared = self._shared or asyncio.create_task(self._start())
        return await asyncio.shield(self._shared)

    async def _start(self) -> str:
        process = await ProviderProcess.start(self._executable, self._directory, self._environ)
        self._processes.append(process)
        handshake = await process.handshake()
        if handshake.certificate or not handshake.target.startswith("unix:"):
            raise _RelayError("the plugin does not listen on a plain Unix socket")
        return handshake.target.removeprefix("unix:")


_Calls = AsyncIterator[tuple[bytes, _Destination | None]]


async def _calls(reader: asyncio.StreamReader) -> _Calls:
    """Yield each frame, with a destination if it starts a provider call."""
    decoder = hpack.Decoder()
    while True:
        frame, destination = await _read_frame(reader), None
        if frame[3] == _HEADERS:
            if frame[4] & ~_END_STREAM != _END_HEADERS:
                raise _RelayError("Terraform sent padded or continued headers")
            path = dict(decoder.decode(frame[_HEADER_LENGTH:], raw=True))[b":path"].decode()
            destination = _destination(path) if path.startswith("/tfplugin") else None
        yield frame, destination


def _destination(path: str) -> _Destination:
    name = path.rpartition("/")[2]
    for destination, names in _CALLS.items():
        if names.fullmatch(name):
            return destination
    # For example, gRPC connected again after the configured process had ended.
    raise _RelayError(f"Terraform called {name} on a connection without a configuration")


async def _pass_calls(
    calls: _Calls,
    destination: _Destination,
    last_stream: int,
    client: asyncio.StreamWriter,
    server: asyncio.StreamWriter,
) -> None:
    """Pass frames on until a call needs another destination. Then let the earlier calls finish."""
    is_open = True
    async for frame, needed in calls:
        if is_open and needed is not None and needed > destination:
            is_open = False
            client.write(_GOAWAY + struct.pack(">II", last_stream, 0))
        if is_open or _stream(frame) <= last_stream:
            last_stream = max(last_stream, _stream(frame))
            server.write(frame)


# HTTP/2's flow control bounds what is buffered, so these need not wait for a slow reader.
async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(1 << 18):
        writer.write(data)


async def _copy_frames(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy whole frames, so that a GOAWAY never lands inside one."""
    while True:
        writer.write(await _read_frame(reader))


async def _read_frame(reader: asyncio.StreamReader) -> bytes:
    header = await reader.readexactly(_HEADER_LENGTH)
    return header + await reader.readexactly(int.from_bytes(header[:3]))


def _stream(frame: bytes) -> int:
    return int.from_bytes(frame[5:_HEADER_LENGTH])
