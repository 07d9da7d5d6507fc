"""Find the database that has a state.

An environment can be in a database of its own. The main database stores its location, and the
caller's permissions there (kl.placed_databases).
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeVar
from weakref import WeakValueDictionary

from msgspec import structs
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from pyengine import db
from pyengine.db import Caller, Database
from pyengine.db.errors import other_database_unavailable
from pyengine.errors import KilolockError
from pyengine.facts.generated import LOCK_THE_STATE
from pyengine.settings.state_url import environment_prefix

T = TypeVar("T")
Work = Callable[[Database, Caller], Awaitable[T]]

# Requests to a database that is down should fail soon.
_TIMEOUT_SECONDS: Final = 2
_PROBE_SECONDS: Final = 5
# One writer of a state holds its row lock, while the next one stages its objects. The others wait
# without a time limit, so during an outage they fail two at a time.
_WRITERS_IN_THE_DATABASE: Final = 2


class Places:
    """The main database, and the databases of environments that have moved out of it."""

    def __init__(self, main: Database, *, max_size: int = 16) -> None:
        self.main = main
        self._max_size = max_size  # of the pool of each other database
        self._others: dict[str, Database] = {}
        self._placed: set[str] = set()  # environments that were in another database lately
        # By state name. An entry lasts only while a writer of that state runs or waits.
        self._turns: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()

    async def run(self, state: str | None, caller: Caller, work: Work[T]) -> T:
        """Run `work` in the database that has a state. Without one, look for its apply run."""
        if state is None:
            return await self._run_for_apply(caller, work)
        environment = environment_prefix(state)
        if environment not in self._placed:
            try:
                return await work(self.main, caller)
            except KilolockError as exc:
                if exc.code not in ("environment_moved", "environment_elsewhere"):
                    raise
        for database, checked in await self._find(state, caller):
            self._placed.add(environment)
            try:
                result = await work(database, checked)
            except KilolockError as exc:
                if exc.code != "environment_elsewhere" or await self._has(database, state, caller):
                    raise
                message = "the environment has just moved; try again"
                raise KilolockError("environment_moved", message) from exc
            if not await self._has(database, state, caller):
                raise KilolockError(
                    "environment_moved",
                    "the environment moved during this request; check whether the change was"
                    " stored before you repeat it",
                    {"may_have_committed": True},
                )
            return result
        self._placed.discard(environment)
        return await work(self.main, caller)

    async def run_in_turn(self, state: str, caller: Caller, work: Work[T]) -> T:
        """Like `run`, for work that takes the row lock of the state.

        Such work runs one at a time anyway. Further writers wait here, in order and without a
        session, because in PostgreSQL they would use up the sessions that may wait for a lock.
        """
        async with self._turns.setdefault(state, asyncio.Semaphore(_WRITERS_IN_THE_DATABASE)):
            return await self.run(state, caller, work)

    async def call(
        self,
        caller: Caller,
        function: str,
        /,
        *,
        state: str,
        cast: str = "",
        read_only: bool = False,
        **arguments: object,
    ) -> Any:  # noqa: ANN401 - the function's result
        """Run `db.call` as a transaction in the database that has `state`."""

        async def work(conn: db.Connection) -> object:
            return await db.call(conn, function, cast=cast, state=state, **arguments)

        run = self.run_in_turn if function in LOCK_THE_STATE else self.run
        return await run(
            state, caller, lambda database, there: database.run(work, there, read_only=read_only)
        )

    async def _run_for_apply(self, caller: Caller, work: Work[T]) -> T:
        """Run `work` in one database after the other, until one has the apply run that it needs."""
        try:
            return await work(self.main, caller)
        except KilolockError as exc:
            if exc.code != "apply_run_not_found":
                raise
            problem = exc
        for database, checked in await self._find(None, caller):
            try:
                return await work(database, checked)
            except KilolockError as exc:
                if exc.code == "database_unavailable":
                    problem = exc  # the run may be there
                elif exc.code != "apply_run_not_found":
                    raise
        raise problem

    async def run_everywhere(self, caller: Caller, work: Work[T]) -> list[T]:
        """Run `work` in all databases, the main one first."""
        return [await work(database, checked) for database, checked in await self.find_all(caller)]

    async def find_all(self, caller: Caller) -> list[tuple[Database, Caller]]:
        """Return all databases, the main one first, each with the caller there."""
        return [(self.main, caller), *await self._find(None, caller)]

    async def while_all_respond(self, caller: Caller, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work`, which reads the views of all databases. Fail if one of them is frozen.

        postgres_fdw would wait for such a database without a limit. So while the work is slow, this
        checks that each database still accepts a session.
        """
        others = await self._find(None, caller) if self._others else []
        if not others:
            return await work()
        task = asyncio.ensure_future(work())
        try:
            while True:
                await asyncio.wait({task}, timeout=_PROBE_SECONDS)
                if task.done():
                    return task.result()
                for database, _ in others:
                    if not await _accepts_sessions(database) and not task.done():
                        raise other_database_unavailable()
        finally:
            task.cancel()

    async def aclose(self) -> None:
        """Close the sessions in the other databases."""
        for database in self._others.values():
            await database.close()

    async def _has(self, database: Database, state: str, caller: Caller) -> bool:
        """Return whether the main database still places a state in `database`."""
        return database in [place for place, _ in await self._find(state, caller)]

    async def _find(self, state: str | None, caller: Caller) -> list[tuple[Database, Caller]]:
        """Return the other database that has a state, or all others, and the caller there."""
        found = await self.main.run(
            lambda conn: db.call_rows(conn, "placed_databases", state=state), caller, read_only=True
        )
        return [
            (
                await self._open(row.database),
                structs.replace(
                    caller, token=None, checked=row.caller, enforced_policies=row.enforced_policies
                ),
            )
            for row in found
        ]

    async def _open(self, conninfo: str) -> Database:
        """Return the pool of a database. It uses the main database's role, password and options."""
        if conninfo not in self._others:
            whole = make_conninfo(self.main.conninfo, **conninfo_to_dict(conninfo))
            self._others[conninfo] = Database(
                whole,
                max_size=self._max_size,
                max_waiting=self.main.max_waiting,
                timeout=_TIMEOUT_SECONDS,
                application_name=self.main.application_name,
            )
        await self._others[conninfo].open_later()
        return self._others[conninfo]


async def _accepts_sessions(database: Database) -> bool:
    """Try a new session. A wait for the pool cannot distinguish busy from unreachable."""
    try:
        async with db.SingleSession(database.conninfo, "kilolock probe"):
            return True
    except KilolockError:
        return False
