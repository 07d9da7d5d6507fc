"""Call functions of schema kl with named arguments in JSON, for `kl` and for the server."""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Final

import msgspec
from msgspec import Raw, Struct
from psycopg.errors import QueryCanceled

from pyengine import db, statefile
from pyengine.db.database_names import database_name
from pyengine.errors import KilolockError
from pyengine.facts.generated import LOCK_THE_STATE
from pyengine.store.places import Places, Work
from pyengine.store.states import stage_objects

# They also take `resources`, as in a state document. These are staged in the same transaction.
TAKE_RESOURCES: Final = ("commit_refresh", "preview_edit")
# Each database needs the schemas to mask sensitive attributes.
_EVERYWHERE: Final = ("cache_provider_schema", "import_provider_schemas")
# They return rows about the states of one database, so the rows of all databases are combined.
_LISTS: Final = ("list_deleted_states",)
# So do these. They change what they can, and report a missing database in a row.
_BEST_EFFORT: Final = ("lock_all_manually", "release_manual_locks")
# They follow dependencies between states. Only the main database sees those of all databases.
_IN_MAIN: Final = (
    "blast_radius_across_states",
    "has_hidden_readers",
    "hidden_object_users",
    "namesakes",
    "object_users",
    "output_consumers",
    "unsearched_states",
)
# They read views of all databases. With a state they need only its own, so the views skip the
# others, which may be down. A cached query plan keeps that setting: a function belongs here only if
# it always names a state, or is inlined.
_OF_ONE_DATABASE: Final = (
    "last_refreshes",
    "list_drift",
    "list_drift_rules",
    "list_findings",
    "list_tags",
    "match_workspaces",
    "recorded_reads",
    "sibling_roots",
)
# They write rows that belong to an environment, and to none of its states.
_OF_ENVIRONMENT: Final = ("ignore_unmanaged", "remove_unmanaged_rule")


class _Named(Struct):
    state: str | None = None
    states: list[str] | None = None  # of one environment
    slice: str | None = None
    across_states: bool | None = None
    environment: str | None = None


class _SliceSearch(Struct, forbid_unknown_fields=True):
    state: str
    slice: str
    addresses: list[str]


async def call(
    places: Places,
    caller: db.Caller,
    function: str,
    arguments: bytes | Mapping[str, object],
    seconds: int | None = None,
) -> bytes:
    """Call a function, and return its result in JSON. Raises `invalid_request`.

    The server offers this at /v1/call/FUNCTION. `kl` uses it directly on a database.

    `arguments` is a JSON object, encoded or not, whose names and types kl.call checks. `seconds`
    sets the statement timeout. A call that exceeds it raises `query_failed`, which clients do not
    retry.
    """
    encoded = arguments if isinstance(arguments, bytes) else msgspec.json.encode(arguments)
    if function in TAKE_RESOURCES:
        text, objects = await asyncio.to_thread(_split, encoded)
    else:
        text, objects = encoded.decode(), None
    named = _named(text)
    if function == "hidden_object_users" and named.slice:
        return await _search_for_slice(places, caller, text)

    async def work(conn: db.Connection) -> str | None:
        if objects is not None:
            await stage_objects(conn, objects)
        if seconds is not None:
            await db.apply_settings(conn, {"statement_timeout": f"{seconds}s"})
        if function in _OF_ONE_DATABASE and (named.state or named.states):
            await db.apply_settings(conn, {"kl.local": "on"})
        try:
            result: str | None = await db.call(
                conn, "call", cast="text", function=function, arguments=text
            )
        except QueryCanceled as exc:
            if seconds is None:
                raise
            raise KilolockError(
                "query_failed",
                f"{function} was canceled, or took longer than {seconds} s; narrow the request, or"
                " raise KL_REPORT_SECONDS on the server",
                sqlstate=exc.sqlstate,
            ) from exc
        return result

    routed = partial(
        _route, places, caller, function, named, lambda database, there: database.run(work, there)
    )
    reads_all = function in _IN_MAIN or named.across_states or not (named.state or named.states)
    if seconds is not None and reads_all:  # only a report has a limit, and it changes nothing
        result = await places.while_all_respond(caller, routed)
    else:
        result = await routed()
    return (result or "null").encode()


async def _forget_distant_readers(places: Places, caller: db.Caller, state: str) -> None:
    """Follow the readers of a state through all databases that respond, and end their proofs."""
    databases = await places.find_all(caller)
    if len(databases) == 1:
        return

    async def forget(names: list[str], conn: db.Connection) -> list[str]:
        return list(await db.call(conn, "forget_readers", names=names))

    outage = None
    seen: set[str] = set()
    reached = {state}
    while names := sorted(reached - seen):
        seen.update(names)
        for database, there in databases.copy():
            try:
                reached.update(await database.run(partial(forget, names), there))
            except KilolockError as exc:
                if exc.code != "database_unavailable":
                    raise
                databases.remove((database, there))
                outage = exc
    if outage:
        # Clients would retry `database_unavailable`, and so delay an apply that needs no other one.
        message = "the database of another environment, which may have readers, cannot be reached"
        raise KilolockError("query_failed", message) from outage


async def _search_for_slice(places: Places, caller: db.Caller, arguments: str) -> bytes:
    """Check a slice in its own database, and search for its objects from the main database."""
    try:
        given = msgspec.json.decode(arguments, type=_SliceSearch)
    except msgspec.DecodeError as exc:
        message = f"the arguments are state, slice and addresses: {exc}"
        raise KilolockError("invalid_request", message) from exc
    own = await places.call(
        caller, "addresses_of_slice", read_only=True, **msgspec.structs.asdict(given)
    )
    rows = await places.main.run(
        lambda conn: db.call_rows(conn, "slice_object_users", state=given.state, addresses=own),
        caller,
        read_only=True,
    )
    return msgspec.json.encode([row._asdict() for row in rows])


async def _route(
    places: Places, caller: db.Caller, function: str, named: _Named, run: Work[str | None]
) -> str | None:
    """Run a call in the databases that it concerns."""
    if function in _EVERYWHERE and named.state is None:
        result, *_ = await places.run_everywhere(caller, run)
        return result
    if function in _LISTS or function in _BEST_EFFORT:
        return await _combine_rows(places, caller, run, may_be_partial=function in _BEST_EFFORT)
    if function in _IN_MAIN or named.across_states:
        return await run(places.main, caller)
    if function in _OF_ENVIRONMENT:
        prefix = await places.main.run(
            lambda conn: db.call(conn, "state_prefix", environment=named.environment or ""),
            caller,
            read_only=True,
        )
        return await places.run(f"{prefix}any", caller, run)
    if function in LOCK_THE_STATE and named.state is not None:
        return await places.run_in_turn(named.state, caller, run)
    result = await places.run(named.states[0] if named.states else named.state, caller, run)
    if function == "forget_dependents" and named.state is not None:
        await _forget_distant_readers(places, caller, named.state)
    return result


async def _combine_rows(
    places: Places, caller: db.Caller, run: Work[str | None], *, may_be_partial: bool
) -> str:
    """Run a call in all databases, and return all their rows."""

    async def read_rows(database: db.Database, caller: db.Caller) -> list[object]:
        try:
            return list(msgspec.json.decode(await run(database, caller) or "[]", type=list[Raw]))
        except KilolockError as exc:
            if database is places.main or not may_be_partial:
                raise
            message = f"in the database {database_name(database.conninfo)}: {exc.message}"
            return [{"name": None, "outcome": "failed", "message": message}]

    results = await places.run_everywhere(caller, read_rows)
    return msgspec.json.encode([row for rows in results for row in rows]).decode()


def _named(arguments: str) -> _Named:
    """Return the arguments that select the database. PostgreSQL checks them."""
    try:
        return msgspec.json.decode(arguments, type=_Named, strict=False)
    except msgspec.DecodeError:
        return _Named()


def _split(arguments: bytes) -> tuple[str, statefile.Objects | None]:
    """Return the arguments without `resources`, and the objects of these resources."""
    try:
        given = msgspec.json.decode(statefile.compact(arguments), type=dict[str, Raw])
        resources = given.pop("resources", Raw(b"[]"))
        text = msgspec.json.encode(given).decode()
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as exc:
        raise KilolockError("invalid_request", f"the body is not a JSON object: {exc}") from exc
    document = msgspec.json.encode({"version": 4, "resources": resources})
    # A refresh and an edit start from stored objects, and keep the fields that would be checked.
    return text, statefile.split(document, checks_forms=False).objects
