"""Pass Terraform's connections to one provider on, without decoding any request or response.

Terraform *attaches* to kl's socket (TF_REATTACH_PROVIDERS), and opens a connection wherever it
would have started a plugin process. If the relay fails, kl repeats the command without it.

The first provider call on a connection chooses its destination, so the order of the connections
does not matter:

- Schema calls go to a server that has the cached responses.
- Calls that need no configuration share one unconfigured process. Terraform does not close its
  connections to an attached provider, so a process for each of them would stay in memory.
- The call that configures a provider gets a process that no other connection reaches from then on:
  the shared one if it is idle, or else a new one.

If a later call needs another destination, the router sends HTTP/2's GOAWAY instead of the call.
gRPC then repeats that call on a new connection, or fails it if it is above 256 KiB.
"""

import asyncio
import re
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import Path
from typing import Final

import hpack

from pyengine.client.terraform.relay import http2
from pyengine.provider.errors import ProviderError
from pyengine.provider.process import MAGIC_COOKIE, ProviderProcess


class _Need(IntEnum):
    """The kind of server that a call needs.

    A destination also serves the lower needs, but a configured process only for its own connection.
    """

    SCHEMA = 0
    PROCESS = 1
    OWN_PROCESS = 2


_NEEDS: Final = {
    _Need.SCHEMA: re.compile(r"Get(Provider)?Schema|GetResourceIdentitySchemas"),
    _Need.PROCESS: re.compile(
        r"Validate\w+|PrepareProviderConfig|GetMetadata|GetFunctions|CallFunction|Stop(Provider)?"
        r"|MoveResourceState"
    ),
    _Need.OWN_PROCESS: re.compile(r"Configure(Provider)?"),
}
_Frames = AsyncIterator[tuple[bytes, _Need | None]]


@dataclass
class _Destination:
    """A gRPC server that connections are passed to: the schema server or a plugin process."""

    serves: _Need
    # The path of its Unix socket, which is known once the server has started.
    socket: Awaitable[str]
    # The connection and the stream of each unfinished call, as long as the server is shared.
    calls: set[tuple[asyncio.StreamWriter, int]] = field(default_factory=set)


class _RelayError(Exception):
    """A connection cannot be served. The message says why."""


class Router:
    """The connections to one provider. After a `failure`, the run's result must not be used."""

    def __init__(
        self, executable: Path, directory: Path, environ: Mapping[str, str], cache: str
    ) -> None:
        """Prepare to start plugins with the directory and environment that Terraform would use.

        `cache` is the socket of the server that has the cached schemas.
        """
        self.failure: str | None = None
        self.loop = asyncio.get_running_loop()
        self._executable, self._directory, self._environ = executable, directory, environ
        self._cache = _Destination(_Need.SCHEMA, asyncio.create_task(asyncio.sleep(0, cache)))
        # The unconfigured process that several connections may use.
        self._shared: _Destination | None = None
        self._processes: list[ProviderProcess] = []
        self._tasks: set[asyncio.Task[object]] = set()
        self.client: int | None = None  # the process ID of Terraform

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve a new connection in the background."""
        self._tasks.add(asyncio.create_task(self._serve(reader, writer)))

    async def wait_until_unused(self) -> None:
        """Wait until no connection is open."""
        while unfinished := [task for task in self._tasks if not task.done()]:
            await asyncio.wait(unfinished)

    async def close(self) -> str:
        """End all connections and processes. Return the panic message of one that crashed."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await asyncio.gather(*(process.kill() for process in self._processes))
        outputs = (process.output for process in self._processes)
        panics = (re.search(r"(?ms)^(?:panic|fatal error): .*", output) for output in outputs)
        return next((panic[0] for panic in panics if panic), "")

    async def _serve(self, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        try:
            # go-plugin first connects without sending anything, and Terraform just exits.
            with suppress(asyncio.IncompleteReadError, ConnectionResetError, BrokenPipeError):
                await self._route(reader, client)
        except (_RelayError, ProviderError) as exc:
            self.failure = self.failure or str(exc)
        except Exception as exc:  # noqa: BLE001 - a run without the relay follows
            self.failure = self.failure or repr(exc)
        finally:
            client.close()

    async def _route(self, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        buffered = [await reader.readexactly(http2.PREFACE_LENGTH)]
        self._require_our_terraform(client)
        client.write(http2.EMPTY_SETTINGS)  # gRPC waits for settings before its first call
        frames, need = _frames(reader), None
        while need is None:
            frame, need = await anext(frames)
            buffered.append(frame)
        with suppress(ValueError):  # the destination did not send those settings
            buffered.remove(http2.SETTINGS_ACK)
        destination, stream = self._choose(need), http2.stream_of(buffered[-1])
        destination.calls.add((client, stream))
        responses, server = await asyncio.open_unix_connection(await destination.socket)
        server.write(b"".join(buffered))
        if need is _Need.OWN_PROCESS:
            up, down = _copy(reader, server), _copy(responses, client)
        else:
            up = _pass_calls(frames, destination, stream, client, server)
            down = _pass_responses(responses, destination, client)
        requesting, responding = asyncio.create_task(up), asyncio.create_task(down)
        try:
            await asyncio.wait([requesting, responding], return_when=asyncio.FIRST_COMPLETED)
            if not requesting.done():
                raise _RelayError("the plugin closed its connection") from responding.exception()
            requesting.result()
        finally:
            requesting.cancel()
            responding.cancel()
            server.close()

    def _require_our_terraform(self, client: asyncio.StreamWriter) -> None:
        """Refuse a Terraform that an `external` program starts.

        It inherits the relay's address, but its providers need its own directory and credentials.
        """
        # On macOS, the numbers are SOL_LOCAL and LOCAL_PEERPID.
        option = (0, 2) if sys.platform == "darwin" else (socket.SOL_SOCKET, socket.SO_PEERCRED)
        credentials = client.get_extra_info("socket").getsockopt(*option, 12)
        pid = int.from_bytes(credentials[:4], sys.byteorder)
        if self.client is None and not _is_below_plugin(pid):
            self.client = pid
        if pid != self.client:
            raise _RelayError("a second Terraform process connected")

    def _choose(self, need: _Need) -> _Destination:
        """Return the destination for a connection's first call."""
        if self.failure:
            raise _RelayError(self.failure)
        if need is _Need.SCHEMA:
            return self._cache
        if need is _Need.PROCESS:
            self._shared = self._shared or self._new(need)
            return self._shared
        if self._shared is None or self._shared.calls:
            return self._new(need)
        taken, self._shared = self._shared, None
        taken.serves = need
        return taken

    def _new(self, need: _Need) -> _Destination:
        task = asyncio.create_task(self._start())
        self._tasks.add(task)
        return _Destination(need, task)

    async def _start(self) -> str:
        process = await ProviderProcess.start(self._executable, self._directory, self._environ)
        self._processes.append(process)
        handshake = await process.handshake()
        if handshake.certificate or not handshake.target.startswith("unix:"):
            raise _RelayError("the plugin does not listen on a plain Unix socket")
        return handshake.target.removeprefix("unix:")


def _is_below_plugin(pid: int) -> bool:
    """Return whether a process has inherited the environment of a provider plugin."""
    if sys.platform == "darwin":
        environment = subprocess.check_output(["/bin/ps", "-Eww", "-p", str(pid)])
    else:
        environment = Path(f"/proc/{pid}/environ").read_bytes()
    return MAGIC_COOKIE.encode() in environment


async def _frames(reader: asyncio.StreamReader) -> _Frames:
    """Yield each of Terraform's frames, with a need if it starts a provider call."""
    decoder = hpack.Decoder()
    while True:
        frame = await http2.read_frame(reader)
        service, _, call = http2.path_of(frame, decoder).rpartition("/")
        yield frame, _need(call) if service.startswith("/tfplugin") else None


def _need(call: str) -> _Need:
    for need, names in _NEEDS.items():
        if names.fullmatch(call):
            return need
    # For example, gRPC connected again after the configured process had ended.
    raise _RelayError(f"Terraform called {call} on a connection without a configuration")


async def _pass_calls(
    frames: _Frames,
    destination: _Destination,
    last_stream: int,
    client: asyncio.StreamWriter,
    server: asyncio.StreamWriter,
) -> None:
    """Pass frames on until a call needs another destination. Then let the earlier calls finish."""
    is_open = True
    async for frame, need in frames:
        stream = http2.stream_of(frame)
        if is_open and need is not None:
            # `serves` becomes OWN_PROCESS when another connection takes the shared process.
            is_open = need <= destination.serves < _Need.OWN_PROCESS
            if is_open:
                destination.calls.add((client, stream))
            else:
                client.write(http2.goaway(last_stream))
        if is_open or stream <= last_stream:
            last_stream = max(last_stream, stream)
            server.write(frame)


async def _pass_responses(
    reader: asyncio.StreamReader, destination: _Destination, client: asyncio.StreamWriter
) -> None:
    """Pass whole frames, so that a GOAWAY never lands inside one."""
    while True:
        frame = await http2.read_frame(reader)
        if http2.ends_call(frame):
            destination.calls.discard((client, http2.stream_of(frame)))
        client.write(frame)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """HTTP/2's flow control bounds what is buffered, so this need not wait for a slow reader."""
    while data := await reader.read(1 << 18):
        writer.write(data)
