"""Run requests of the state engine protocol on a database.

The server uses `commit_delta` for its route. `kl` uses `request` when it has no server.
"""

from typing import Any, Final

import msgspec

from pyengine import db, statefile
from pyengine.errors import KilolockError
from pyengine.store import calls, states
from pyengine.store.places import Places

# The routes that kl uses, and the SQL functions whose arguments are the fields of their requests.
_FUNCTIONS: Final = {
    "scope/expand": "expand_scope",
    "state/slice": "fetch_slice",
    "reservations/acquire": "acquire_reservations",
    "apply-runs/begin": "begin_apply_run",
    "terraform-lock/acquire": "acquire_native_lock",
    "apply-runs/{apply_id}/finish": "finish_apply_run",
    "apply-runs/{apply_id}/abort": "abort_apply_run",
}


async def request(places: Places, caller: db.Caller, route: str, body: dict[str, Any]) -> bytes:
    """Return the response that a server would give, or raise its error."""
    if route == "state/commit":
        arguments = body | body["delta"]
        del arguments["delta"]
        document = msgspec.json.encode({"version": 4, "resources": arguments.pop("resources")})
        objects = statefile.split(document, checks_forms=not arguments.get("edit")).objects
        assert objects is not None
        return msgspec.json.encode(await commit_delta(places, caller, objects, **arguments))

    response = await calls.call(places, caller, _FUNCTIONS[route], body)
    if route == "reservations/acquire" and (conflict := reservation_error(response)):
        raise conflict
    return response


def reservation_error(response: bytes) -> KilolockError | None:
    """Return the conflict in a result of kl.acquire_reservations, which does not raise it."""
    result = msgspec.json.decode(response)
    if "error" not in result:
        return None
    return KilolockError(result["error"], result["message"], {"conflicts": result["conflicts"]})


async def commit_delta(
    places: Places,
    caller: db.Caller,
    objects: statefile.Objects,
    *,
    state: str,
    **arguments: Any,  # noqa: ANN401 - those of the SQL function
) -> object:
    """Stage `objects` and call kl.commit_delta, in one transaction."""

    async def work(conn: db.Connection) -> object:
        await states.stage_objects(conn, objects)
        return await db.call(conn, "commit_delta", state=state, **arguments)

    return await places.run_in_turn(
        state, caller, lambda database, checked: database.run(work, checked)
    )
