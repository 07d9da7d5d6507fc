"""A child process that uses the network on behalf of a process that must still fork.

On macOS, name lookups and certificate checks start threads in Apple's libraries. After that, a
forked child can crash at its own first lookup or check. `-recursive` forks once for each root
module, and calls the server before and between those forks. So its main process never opens a
connection itself: a *delegate* does, which is a fork too. All platforms work this way.

A delegate survives Ctrl-C, because its parent decides whether a call is abandoned. It ends at
SIGTERM, because a CI runner may wait for that before it signals the parent.
"""

import asyncio
import gc
import os
import signal
import traceback
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe
from typing import Generic, NoReturn, ParamSpec, TypeVar

from pyengine.errors import KilolockError

P = ParamSpec("P")
T = TypeVar("T")


class Delegate(Generic[P, T]):
    """Calls one function in a child process. Arguments, results and exceptions are pickled."""

    def __init__(self, function: Callable[P, T]) -> None:
        self._function = function
        # The process ID, and the parent's end of the pipe.
        self._child: tuple[int, Connection] | None = None

    def start(self) -> None:
        """Fork the process, unless it is alive. No event loop may be running."""
        if self._child and not self._child[1].poll():  # an idle pipe is readable only at its end
            return
        self.close()

        ours, theirs = Pipe()
        # The child must not run the parent's handlers.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM})
        try:
            pid = os.fork()
            if pid == 0:
                ours.close()
                self._serve(theirs)
            self._child = (pid, ours)
            self._turn = asyncio.Lock()
        finally:
            theirs.close()
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    async def call(self, *args: P.args, **kwargs: P.kwargs) -> T:
        """Return the function's result, or raise its exception. Concurrent calls take turns."""
        async with self._turn:
            if self._child is None:
                raise _killed()
            _, pipe = self._child
            try:
                pipe.send((args, kwargs))
                await _wait_until_readable(pipe)
                result: T | Exception = pipe.recv()
            except (EOFError, OSError):
                if self.close() == -signal.SIGTERM:  # as if this process had got the signal
                    raise asyncio.CancelledError from None
                raise _killed() from None
            except BaseException:
                self.close()  # or the next call would get the result of this one
                raise
        if isinstance(result, Exception):
            raise result
        return result

    def close(self) -> int | None:
        """End the process if there is one. Return its exit status, or the negated signal."""
        if self._child is None:
            return None
        pid, pipe = self._child
        self._child = None
        pipe.close()
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

    def _serve(self, pipe: Connection) -> NoReturn:
        """Answer calls in the child process, until the parent closes the pipe or is killed."""
        try:
            gc.freeze()  # a collection would copy every page of the parent
            signal.signal(signal.SIGINT, lambda *_: None)  # programs would inherit SIG_IGN
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_SETMASK, ())
            while True:
                args, kwargs = pipe.recv()
                try:
                    pipe.send(self._function(*args, **kwargs))
                except Exception as exc:  # noqa: BLE001 - the parent raises it
                    exc.add_note(traceback.format_exc())
                    pipe.send(exc)
        finally:
            os._exit(0)


async def _wait_until_readable(pipe: Connection) -> None:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(pipe.fileno(), readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(pipe.fileno())


def _killed() -> KilolockError:
    return KilolockError(
        "server_unavailable", "the process that holds kl's connections was killed; try again"
    )
