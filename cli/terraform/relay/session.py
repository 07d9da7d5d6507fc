"""The relay for one run of Terraform. It works in a thread, while the main thread waits."""

import asyncio
import os
import shutil
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Any

import grpc
import msgspec

from cli.terraform.relay import schemas
from cli.terraform.relay.plugins import Plugin
from cli.terraform.relay.router import Router
from pyengine.provider.process import socket_directory


class Session:
    """The relayed providers of a run.

    addresses: how Terraform reaches each source. panics: of plugins that crashed, after the run.
    """

    def __init__(self, directory: Path, environ: Mapping[str, str]) -> None:
        """directory, environ: of the Terraform process."""
        self.panics: list[str] = []
        self._directory, self._environ = directory, environ
        self.addresses: dict[str, dict[str, Any]] = {}
        self._served: list[tuple[Router, schemas.Schemas]] = []

    @property
    def variables(self) -> dict[str, str]:
        """Return the environment variable that makes Terraform attach."""
        addresses = msgspec.json.encode(self.addresses).decode()
        return {"TF_REATTACH_PROVIDERS": addresses} if self.addresses else {}

    def failure(self, errors: bytes) -> str | None:
        """Return why the run must be repeated without the relay. errors: of a failed run."""
        for router, served in self._served:
            if router.failure:
                return router.failure
            if missing := served.missing(errors):
                return f"the error names {missing[0]}, which is not in the relay's schema"
        return None

    @contextmanager
    def serving(self, plugins: Sequence[Plugin], texts: Sequence[bytes] | None) -> Iterator[None]:
        """Serve inside the block. texts: they name all types in use; None keeps every type."""
        loop, stack = asyncio.new_event_loop(), AsyncExitStack()
        with ThreadPoolExecutor(1) as thread:
            thread.submit(loop.run_forever)
            start = asyncio.run_coroutine_threadsafe(self._start(stack, plugins, texts), loop)
            try:
                start.result()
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
        sockets = socket_directory()  # mode 0700: a configured provider holds credentials
        stack.callback(shutil.rmtree, sockets, ignore_errors=True)
        for number, plugin in enumerate(plugins):
            served = await self._find_schemas(plugin, texts)
            if served is None or not served.is_call_optional:
                continue
            if texts is not None:
                served.cut(texts)
            front, cache = f"{sockets}/{number}", f"{sockets}/{number}-schemas"
            await _serve_schemas(stack, served, cache)
            router = Router(plugin.executable, self._directory, self._environ, cache)
            stack.push_async_callback(self._close, router)
            stack.callback((await asyncio.start_unix_server(router.accept, front)).close)
            self._served.append((router, served))
            self.addresses[plugin.source] = {
                "Protocol": "grpc",
                "ProtocolVersion": served.protocol,
                "Pid": os.getpid(),
                "Test": True,  # or Terraform would kill that process, and assume protocol 5
                "Addr": {"Network": "unix", "String": front},
            }

    async def _find_schemas(
        self, plugin: Plugin, texts: Sequence[bytes] | None
    ) -> schemas.Schemas | None:
        """Return None rather than fetch a schema that Terraform would not ask for."""
        name = plugin.source.rpartition("/")[2].encode()
        if cached := schemas.read_cached(plugin, self._environ):
            return cached
        if texts is None or any(name in text for text in texts):
            return await schemas.fetch(plugin, self._directory, self._environ)
        return None

    async def _close(self, router: Router) -> None:
        if panic := await router.close():
            self.panics.append(panic)


async def _serve_schemas(stack: AsyncExitStack, served: schemas.Schemas, path: str) -> None:
    def returning(response: bytes) -> Any:  # noqa: ANN401 - grpc has no types
        async def respond(*_: object) -> bytes:
            return response

        return grpc.unary_unary_rpc_method_handler(respond)

    calls = {name: returning(response) for name, response in served.responses().items()}
    service = grpc.method_handlers_generic_handler(f"tfplugin{served.protocol}.Provider", calls)
    server = grpc.aio.server(handlers=[service])
    server.add_insecure_port(f"unix:{path}")
    await server.start()
    stack.push_async_callback(server.stop, None)
