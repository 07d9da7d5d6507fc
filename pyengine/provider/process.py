"""Run a provider's plugin and read its handshake.

A provider does not notice that its client has died. Therefore a small shell runs beside it and
waits for the end of our pipe. The pipe closes when we close it or when this process dies, even by
SIGKILL. Then the shell kills the provider with its children and removes the socket directory.
"""

import asyncio
import base64
import ipaddress
import logging
import os
import shutil
import ssl
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import grpc
from msgspec import Struct

from pyengine.provider.errors import ProviderError
from pyengine.provider.go_programs import log_variable, with_defaults

HANDSHAKE_TIMEOUT: Final = 60.0
MAGIC_COOKIE: Final = "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2"
_KEPT_OUTPUT: Final = 64 * 1024
_LONGEST_LINE: Final = 1 << 20
_LONGEST_SOCKET_PATH: Final = 107
_SHORTEST_CERTIFICATE: Final = 50
_LOG: Final = logging.getLogger("kilolock.provider")

# $1 is the socket directory, $2 the plugin, $3 its input. $$ is the plugin's process ID, also in
# the subshells, and the ID of its process group if it has its own. A stopped process starts no
# further children, and keeps those that it has.
_START: Final = """
kill_tree() {
    [ "$1" != "$watcher" ] && kill -STOP "$1" || return
    for child in $(cat /proc/"$1"/task/*/children || pgrep -P "$1"); do kill_tree "$child"; done
    kill -KILL "$1"
}
exec 3<&0
( (
    trap '' HUP INT TERM
    read -r _ <&3
    watcher=$(exec /bin/sh -c 'echo $PPID')
    kill_tree $$
    rm -rf -- "$1"
    kill -KILL -$$
) >/dev/null 2>&1 & )
exec "$2" <"$3" 3<&-
"""


class Handshake(Struct, frozen=True):
    """Where a provider listens. A certificate (PEM) means that it requires TLS."""

    protocol: int
    target: str
    certificate: bytes | None


class ProviderProcess:
    """A running provider plugin. Start it with `start` and stop it with `kill`."""

    def __init__(self, name: str, process: asyncio.subprocess.Process) -> None:
        self._name = name
        self._process = process
        self._output = bytearray()
        self._first_line: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._readers = [
            asyncio.create_task(self._read(process.stdout, has_handshake=True)),
            asyncio.create_task(self._read(process.stderr)),
        ]
        self._draining: asyncio.Task[None] | None = None

    @classmethod
    async def start(
        cls, executable: Path, folder: Path | None = None, environ: Mapping[str, str] | None = None
    ) -> "ProviderProcess":
        """Start a plugin in a working directory, without waiting for its handshake.

        If `environ` is given, the plugin starts with that environment, as it would under Terraform.

        On a terminal, the plugin stays in our process group, so that a credential program can
        prompt. Otherwise its own group also identifies the children of a plugin that has crashed.
        """
        sockets = socket_directory()
        stdin = os.ttyname(0) if _reads_terminal() else os.devnull
        try:
            process = await asyncio.create_subprocess_exec(
                *("/bin/sh", "-c", _START, "sh", sockets, executable, stdin),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.PIPE,
                limit=_LONGEST_LINE,
                cwd=folder,
                env=_environment(executable.name, sockets, environ),
                start_new_session=environ is None and not _has_terminal(),
            )
        except BaseException as exc:
            shutil.rmtree(sockets, ignore_errors=True)
            if isinstance(exc, OSError):
                raise ProviderError(
                    "provider_start_failed", f"cannot start {executable}: {exc}"
                ) from exc
            raise
        return cls(executable.name, process)

    @property
    def exit_code(self) -> int | None:
        """The exit status, a negative signal number, or None while the plugin runs."""
        return self._process.returncode

    @property
    def output(self) -> str:
        """The last 64 KiB that the plugin wrote."""
        return self._output.decode(errors="replace").strip()

    async def handshake(self) -> Handshake:
        """Wait until the provider listens. Raises provider_start_failed with its output."""
        done, _ = await asyncio.wait([self._first_line], timeout=HANDSHAKE_TIMEOUT)
        if not done:
            problem = f"printed no handshake within {HANDSHAKE_TIMEOUT:g} s"
        elif line := self._first_line.result():
            try:
                handshake = parse_handshake(line)
            except ValueError as exc:
                problem = f"printed an invalid handshake: {exc}"
            else:
                self._draining = self._draining or asyncio.create_task(_drain_stdio(handshake))
                return handshake
        else:
            await self.has_ended()
            problem = f"exited without a handshake (exit code {self.exit_code})"
        output = f"; its output: {self.output[-2000:]}" if self.output else ""
        raise ProviderError("provider_start_failed", f"{self._name} {problem}{output}")

    async def has_ended(self, timeout: float = 1.0) -> bool:
        """Wait up to `timeout` seconds for the plugin to exit and its output to end."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._process.wait()
                await asyncio.wait(self._readers)
        return self.exit_code is not None

    async def kill(self) -> None:
        """Kill the plugin and its children. Idempotent."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        if self._draining:
            self._draining.cancel()
            await asyncio.wait([self._draining])
        await self.has_ended()  # the shell finds the children only while the plugin is alive
        with suppress(ProcessLookupError):
            self._process.kill()
        await self._process.wait()
        await self.has_ended()
        for reader in self._readers:
            reader.cancel()

    async def _read(
        self, stream: asyncio.StreamReader | None, *, has_handshake: bool = False
    ) -> None:
        """Read all output: a provider whose pipe is full stops responding."""
        assert stream is not None
        while not stream.at_eof():
            try:
                line = await stream.readline()
            except ValueError:  # asyncio drops lines above the limit
                continue
            self._output += line
            del self._output[:-_KEPT_OUTPUT]
            text = line.decode(errors="replace").strip()
            if text and has_handshake and not self._first_line.done():
                self._first_line.set_result(text)
            elif text:
                _LOG.debug("%s: %s", self._name, text)
        if has_handshake and not self._first_line.done():
            self._first_line.set_result("")


async def _drain_stdio(handshake: Handshake) -> None:
    """A serving plugin sends its output over gRPC, and blocks unless a client reads it."""
    if handshake.certificate:  # go-plugin uses TLS only if its client asks for it
        return
    options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
    async with grpc.aio.insecure_channel(handshake.target, options) as channel:
        with suppress(grpc.aio.AioRpcError):  # the plugin has ended, or has no such stream
            async for _ in channel.unary_stream("/plugin.GRPCStdio/StreamStdio")(b""):
                pass


def _has_terminal() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY))
    except OSError:
        return False
    return True


def _reads_terminal() -> bool:
    return os.isatty(0) and os.access(os.ttyname(0), os.R_OK)


def socket_directory() -> str:
    """Make a private directory whose path is short enough for a socket."""
    base = tempfile.gettempdir()
    if len(base) > _LONGEST_SOCKET_PATH - 40:
        base = "/tmp"  # noqa: S108 - a socket path must be short; the directory is private
    return tempfile.mkdtemp(prefix="kl-", dir=base)


def _environment(plugin: str, sockets: str, environ: Mapping[str, str] | None) -> dict[str, str]:
    """Return the plugin's environment: `environ` or ours without KL_*, and protocol settings."""
    if environ is None:
        environ = {name: value for name, value in os.environ.items() if not name.startswith("KL_")}
        environ["TMPDIR"] = sockets
    inherited = {name: value for name, value in environ.items() if not name.startswith("PLUGIN_")}
    quiet = {"TF_LOG_SDK": "off"}  # log lines may contain secrets
    if not _LOG.isEnabledFor(logging.DEBUG):
        provider = plugin.removeprefix("terraform-provider-").partition("_")[0]
        quiet[log_variable(provider)] = "warn"
    return {
        **quiet,
        **with_defaults(inherited),
        "TF_PLUGIN_MAGIC_COOKIE": MAGIC_COOKIE,
        "PLUGIN_PROTOCOL_VERSIONS": "5,6",
        "PLUGIN_UNIX_SOCKET_DIR": sockets,
    }


def parse_handshake(line: str) -> Handshake:
    """Parse `core|protocol|network|address|kind|certificate`. Raises ValueError."""
    core, protocol, network, address, kind, certificate, *_ = [*line.split("|"), "", "", "", "", ""]
    if not address:
        raise ValueError(f"{line[:200]!r}")
    if (core, kind) != ("1", "grpc") or protocol not in ("5", "6"):
        raise ValueError(
            f"core protocol {core}, plugin protocol {protocol}, {kind or 'netrpc'};"
            " supported are core protocol 1, plugin protocols 5 and 6, grpc"
        )
    # A shorter string is a placeholder. Terraform ignores it, too.
    has_certificate = len(certificate) > _SHORTEST_CERTIFICATE
    return Handshake(
        int(protocol), _target(network, address), _pem(certificate) if has_certificate else None
    )


def _target(network: str, address: str) -> str:
    if network == "unix":
        if len(address.encode()) > _LONGEST_SOCKET_PATH:
            raise ValueError(f"the path of the socket is too long: {address}")
        return f"unix:{address}"
    host, _, port = address.rpartition(":")
    ip = ipaddress.ip_address(host.strip("[]"))
    if network != "tcp" or not port.isdecimal() or not ip.is_loopback:
        raise ValueError(f"{network} {address} is not a local address")
    return f"ipv{ip.version}:{address}"


def _pem(certificate: str) -> bytes:
    unpadded = certificate.rstrip("=")
    der = base64.b64decode(unpadded + "=" * (-len(unpadded) % 4), validate=True)
    return ssl.DER_cert_to_PEM_cert(der).encode()
