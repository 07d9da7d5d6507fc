"""The provider relay for one run of Terraform. It works in a thread, while the main thread waits.

Loading a large provider's schema slows every plan. With TF_REATTACH_PROVIDERS, Terraform connects
to kl's socket instead of starting the plugin. There, a `Router` passes schema calls to a server
with a cached schema that omits the unused types, and all other calls to the real plugin.

Terraform itself starts each provider that the relay does not serve.
"""

import asyncio
import logging
import re
import resource
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, contextmanager, suppress
from pathlib import Path
from subprocess import PIPE
from typing import Any, Final

import grpc
import msgspec

from pyengine.client.terraform.relay import schemas
from pyengine.client.terraform.relay.plugins import Plugin
from pyengine.client.terraform.relay.router import Router
from pyengine.client.terraform.signals import SURVIVED_SIGNALS
from pyengine.provider.address import parse_source
from pyengine.provider.process import socket_directory

_LOG: Final = logging.getLogger("kilolock.relay")
_UNAVAILABLE: Final = re.compile(rb"Plugin did not respond|code\W+Unavailable")
_OPEN_FILES: Final = 10_000  # each provider configuration takes about ten


class RelaySession:
    """Serves the relayed providers of one run, and tells whether the relay made it fail."""

    def __init__(self, directory: Path, environ: Mapping[str, str]) -> None:
        """Take the working directory and the environment of the Terraform process."""
        # The messages of the plugins that crashed. They are known once `serving` has ended.
        self.panics: list[str] = []
        self._directory, self._environ = directory, environ
        # The entries of TF_REATTACH_PROVIDERS, by provider source.
        self._addresses: dict[str, dict[str, Any]] = {}
        self._served: dict[str, tuple[Router, schemas.PluginSchemas]] = {}

    @property
    def variables(self) -> dict[str, str]:
        """Return the environment variable that makes Terraform attach."""
        addresses = msgspec.json.encode(self._addresses).decode()
        return {"TF_REATTACH_PROVIDERS": addresses} if self._addresses else {}

    @property
    def attached(self) -> list[str]:
        """Return the sources of the providers that Terraform has connected to."""
        return [source for source, (router, _) in self._served.items() if router.client]

    def failure(self, errors: bytes) -> str | None:
        """Return why the run must be repeated without the relay, or None.

        `errors` has Terraform's error output if the run has failed, and is empty otherwise.
        """
        for router, served in self._served.values():
            if router.failure:
                return router.failure
            if missing := served.missing(errors):
                return f"the error names {missing[0]}, which is not in the relay's schema"
        if self._served and re.search(rb"(?i)reattach", errors):  # as from inside a container
            return "Terraform cannot reach the relay's socket"
        # gRPC does not repeat a call above 256 KiB that the router moves to another process.
        if self.attached and _UNAVAILABLE.search(errors):
            return "a call did not reach the plugin; it may be too large for the relay"
        return None

    def wait_until_unused(self) -> None:
        """Wait until Terraform has closed its connections, which it does only by exiting."""
        for router, _ in self._served.values():
            asyncio.run_coroutine_threadsafe(router.wait_until_unused(), router.loop).result()

    @contextmanager
    def serving(self, plugins: Sequence[Plugin], texts: Sequence[bytes] | None) -> Iterator[None]:
        """Serve the plugins until the `with` block ends.

        The schemas keep only the types that occur in `texts`, or every type if `texts` is None.
        Those are the contents of the files that the run reads, such as the configuration.
        """
        loop, stack = asyncio.new_event_loop(), AsyncExitStack()
        with ThreadPoolExecutor(1) as thread:
            thread.submit(loop.run_forever)
            start = asyncio.run_coroutine_threadsafe(self._start(stack, plugins, texts), loop)
            try:
                if error := start.exception():
                    self._addresses.clear()
                    _LOG.info("not used: %r", error)
                yield
            finally:
                start.cancel()  # after Ctrl-C
                try:
                    asyncio.run_coroutine_threadsafe(stack.aclose(), loop).result()
                finally:
                    loop.call_soon_threadsafe(loop.stop)
        loop.close()

    async def _start(
        self, stack: AsyncExitStack, plugins: Sequence[Plugin], texts: Sequence[bytes] | None
    ) -> None:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        with suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(_OPEN_FILES, hard)), hard))
        sockets = socket_directory()  # mode 0700: a configured provider holds credentials
        # This process removes the sockets even if kl is killed. Terraform also needs a process ID
        # for each provider, and gets this one so that it can never kill kl. Terraform cancels its
        # calls when that process ends, so it must survive every signal that a plugin survives.
        ignored = " ".join(str(int(number)) for number in SURVIVED_SIGNALS)
        cleaner = await asyncio.create_subprocess_exec(
            *("/bin/sh", "-c", f'trap "" {ignored}; read -r _; rm -rf -- "$0"', sockets),
            stdin=PIPE,
            start_new_session=True,
        )
        stack.push_async_callback(cleaner.communicate, b"\n")
        for number, plugin in enumerate(plugins):
            served = await self._find_schemas(plugin, texts)
            # The real plugin never gets the schema call, so it must work without one.
            if served is None or not served.is_call_optional:
                continue
            if texts is not None:
                served.cut(texts)
            front, cache = f"{sockets}/{number}", f"{sockets}/{number}-schemas"
            await _serve_schemas(stack, served, cache)
            router = Router(plugin.executable, self._directory, self._environ, cache)
            stack.push_async_callback(self._close, router)
            stack.callback((await asyncio.start_unix_server(router.accept, front)).close)
            self._served[plugin.source] = router, served
            self._addresses[plugin.source] = {
                "Protocol": "grpc",
                "ProtocolVersion": served.protocol,
                "Pid": cleaner.pid,
                "Test": True,  # or Terraform would kill that process, and assume protocol 5
                "Addr": {"Network": "unix", "String": front},
            }

    async def _find_schemas(
        self, plugin: Plugin, texts: Sequence[bytes] | None
    ) -> schemas.PluginSchemas | None:
        """Return a plugin's schemas, or None if they are not cached and no text names it."""
        name = parse_source(plugin.source).type.encode()
        if cached := schemas.read_cached(plugin, self._environ):
            return cached
        if texts is None or any(name in text for text in texts):
            return await schemas.fetch(plugin, self._directory, self._environ)
        return None

    async def _close(self, router: Router) -> None:
        if panic := await router.close():
            self.panics.append(panic)


async def _serve_schemas(stack: AsyncExitStack, served: schemas.PluginSchemas, path: str) -> None:
    def returning(response: bytes) -> Any:  # noqa: ANN401 - grpc has no types
        async def respond(*_: object) -> bytes:
            return response

        return grpc.unary_unary_rpc_method_handler(respond)

    calls = {name: returning(response) for name, response in served.responses().items()}
    service = grpc.method_handlers_generic_handler(f"tfplugin{served.protocol}.Provider", calls)
    output = grpc.method_handlers_generic_handler(
        "plugin.GRPCStdio", {"StreamStdio": grpc.unary_stream_rpc_method_handler(_stay_open)}
    )
    server = grpc.aio.server(handlers=[service, output])
    server.add_insecure_port(f"unix:{path}")
    await server.start()
    stack.push_async_callback(server.stop, None)


async def _stay_open(*_: object) -> None:
    """Never end the call that streams a plugin's output, as a real plugin does not.

    After half an hour without an open call, Terraform's gRPC client drops its connection. The
    router could not tell which configured process the next connection belongs to.
    """
    await asyncio.Event().wait()
