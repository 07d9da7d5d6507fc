"""Make the calls of one command, to servers or to a database.

`call(settings, "state_history", state=name)` runs `kl.state_history` in the database, or calls
/v1/call/state_history on a server, as the settings decide. `use` passes the client to a coroutine
function. `call_server` and `use_server` do the same, but always with the server of the state URL.

Workflows are synchronous and clients are asynchronous, so each of these methods runs an event loop
until its work is done. A database connection is closed afterward. HTTP connections stay open: a
command has one HTTP client for each server, and all its calls share that client. The HTTP library
is imported on first use, to keep start-up fast.
"""

import asyncio
import os
import signal
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import aclosing, closing, contextmanager
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, TypeVar
from weakref import WeakSet

from pyengine.client.connections import ServerClient, Work, decode
from pyengine.client.connections.known_servers import KnownServers
from pyengine.client.connections.sql_client import SqlClient, open_database
from pyengine.client.reporter import Reporter
from pyengine.settings import Settings

if TYPE_CHECKING:
    from pyengine.client.connections.delegated_transport import HttpDelegate
    from pyengine.client.connections.http_client import HttpClient

T = TypeVar("T")

# In the embedded database, only the owner may call these.
_ADMIN_FUNCTIONS: Final = ("prune_state", "scrub_state", "secrets_beside")


class TerminatedError(Exception):
    """SIGTERM has cancelled a call, and its connections are closed."""


class Connections:
    """The HTTP clients of one thread, and the event loop that their connections belong to."""

    def __init__(self, reporter: Reporter, *, is_outside_ci: bool = False) -> None:
        self.reporter = reporter
        self._is_outside_ci = is_outside_ci
        self._runner: asyncio.Runner | None = None
        self._clients: list[HttpClient] = []
        self.known = KnownServers()
        # Inside `delegating`, the process that holds the connections.
        self.delegate: HttpDelegate | None = None
        if threading.current_thread() is threading.main_thread():  # no other thread forks
            _OF_MAIN_THREAD.add(self)

    def call(self, settings: Settings, function: str, /, **arguments: Any) -> Any:  # noqa: ANN401
        """Call one function of `kl` and return its result. Arguments that are None are left out."""
        given = {name: value for name, value in arguments.items() if value is not None}

        async def work(client: ServerClient) -> Any:  # noqa: ANN401 - any JSON
            return decode(await client.call(function, given))

        return self.use(settings, work, admin=function in _ADMIN_FUNCTIONS)

    def use(
        self,
        settings: Settings,
        work: Work[T],
        *,
        admin: bool = False,
        create: bool = False,
        pool: bool = False,
    ) -> T:
        """Run `work` with a client for the server or the database that the settings select.

        The keyword arguments matter only without a server. `admin` connects to the embedded
        database as its owner, and `create` creates that database if it is missing. `pool` opens
        several connections, so that `work` can make concurrent calls.
        """
        if settings.transport == "http":
            return self.use_server(settings, work)

        async def connected() -> T:
            opening = open_database(
                self.reporter, self.known, settings, admin=admin, create=create, pool=pool
            )
            async with opening as (database, caller):
                from pyengine.store.places import Places

                async with aclosing(Places(database)) as places:
                    return await work(SqlClient(places, caller))

        return run(connected)

    def call_server(self, settings: Settings, function: str, /, **arguments: Any) -> Any:  # noqa: ANN401
        """Call one function of `kl` on the server of the state URL. None is sent as null."""
        return decode(self.use_server(settings, lambda server: server.call(function, arguments)))

    def use_server(self, settings: Settings, work: Callable[["HttpClient"], Awaitable[T]]) -> T:
        """Run `work` with the client for the server of the state URL."""
        if self.delegate:
            self.delegate.start()
        return run(lambda: work(self.client(settings)), self)

    @contextmanager
    def delegating(self) -> Iterator[None]:
        """Let a child process make the calls to servers, so that this one can safely fork.

        The process must not have used the network yet, and must use it in no other way in the
        block. For a database, see `use_delegated`.
        """
        from pyengine.client.connections.delegated_transport import create_delegate

        self.delegate = create_delegate()
        try:
            yield
        finally:
            self.close()
            self.delegate = None

    def use_delegated(self, settings: Settings, work: Work[T]) -> T:
        """Do what `use` does, inside `delegating`.

        With a database, all of `work` runs in a child process, so only its pickled result has
        effect.
        """
        from pyengine.client.connections.delegate import Delegate

        if settings.transport == "http":
            return self.use(settings, work)
        import_module(
            "pyengine.store.places"
        )  # with the driver, or each later fork would import it
        with closing(Delegate(lambda: self.use(settings, work))) as delegate:
            delegate.start()
            return run(delegate.call)

    def client(self, settings: Settings) -> "HttpClient":
        """Return the client for the server of the state URL. It works only inside `run`."""
        from pyengine.client.connections.http_client import HttpClient

        for client in self._clients:
            if client.serves(settings):
                return client
        transport = None
        if self.delegate:
            from pyengine.client.connections.delegated_transport import DelegatedTransport

            transport = DelegatedTransport(settings, self.delegate)
        client = HttpClient(
            settings,
            self.known,
            self.reporter,
            transport,
            is_outside_ci=self._is_outside_ci,
        )
        self._clients.append(client)
        return client

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine. No task outlives it."""
        if self._runner is None:
            self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
        runner = self._runner
        try:
            return runner.run(work)
        finally:
            if asyncio.all_tasks(runner.get_loop()):
                self.close()

    def close(self) -> None:
        """Close everything, unless it is in use. A later call connects again."""
        if self._runner and not self._runner.get_loop().is_running():
            with self._runner as runner:
                self._runner = None
                runner.run(self._shut_down())

    async def _shut_down(self) -> None:
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        while self._clients:
            await self._clients.pop().aclose()
        if self.delegate:
            self.delegate.close()


def run(work: Callable[[], Awaitable[T]], connections: Connections | None = None) -> T:
    """Run `work` in the main thread. SIGTERM cancels it, so that everything is closed in order."""

    async def cancellable() -> T:
        loop = asyncio.get_running_loop()
        task = asyncio.current_task()
        assert task is not None
        previous_handler = signal.getsignal(signal.SIGTERM)
        loop.add_signal_handler(signal.SIGTERM, task.cancel)
        try:
            return await work()
        finally:
            loop.remove_signal_handler(signal.SIGTERM)
            signal.signal(signal.SIGTERM, previous_handler)

    try:
        return connections.run(cancellable()) if connections else asyncio.run(cancellable())
    except asyncio.CancelledError:
        raise TerminatedError from None


def _close_all() -> None:
    for connections in _OF_MAIN_THREAD:
        connections.close()


def _stop_delegating() -> None:
    for connections in _OF_MAIN_THREAD:
        connections.delegate = None


# A child process shares no socket or event loop, but keeps what is known about the servers.
_OF_MAIN_THREAD: Final[WeakSet[Connections]] = WeakSet()
os.register_at_fork(before=_close_all, after_in_child=_stop_delegating)
