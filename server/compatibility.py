"""The routes under /v1/admin, which the kl of format 1 (commit 6c6b1b9) uses.

Each route calls a current handler or a function of schema kl, and reshapes the result. Permissions
and all other rules are checked there.
"""

import base64
import re
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final
from urllib.parse import quote

import msgspec
from sanic import Blueprint, HTTPResponse, Request

from pyengine.errors import KilolockError
from server.api import backend, query
from server.bodies import drain
from server.logs import name_states
from server.readers import call_function

_Row = dict[str, Any]
_Position = tuple[str, int]

_DECODER: Final = msgspec.json.Decoder(float_hook=Decimal)
_ENCODER: Final = msgspec.json.Encoder(decimal_format="number")
_UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_PAGE_ROWS: Final = 1000
_MAX_ROWS: Final = 10_000


@dataclass(frozen=True, eq=False)
class _Route:
    """A route that calls one function with its query parameters; ?name= is the argument `state`."""

    function: str
    required: tuple[str, ...] = ("name",)
    optional: tuple[str, ...] = ()
    # Turns the result and the arguments into the response.
    reshape: Callable[[Any, _Row], object] = lambda result, _: result
    # Returns the sort key of a row. Only a route with a paginated response has it.
    position: Callable[[_Row], _Position] | None = None
    defaults: _Row | None = None


def _with_run_uuids(rows: list[_Row], _: _Row) -> list[_Row]:
    """Old clients parse run_id as a UUID. Now it can be any lock ID."""
    return [row if _UUID.fullmatch(row["run_id"] or "") else row | {"run_id": None} for row in rows]


def _history(rows: list[_Row], arguments: _Row) -> list[_Row]:
    return [
        row | {count: row[count] or 0 for count in ("opened", "closed")}
        for row in _with_run_uuids(rows, arguments)
    ]


def _resource_changes(rows: list[_Row], _: _Row) -> list[_Row]:
    if any(row["change"] == "encrypted" for row in rows):
        raise KilolockError("unsupported_capability", "the client encrypted one of the versions")
    return [row for row in rows if row["type"]]  # outputs have no type


def _written_status(status: _Row, _: _Row) -> _Row:
    if status["current_version"] is None:
        message = f'state "{status["name"]}" is locked, but has no version yet'
        raise KilolockError("state_not_found", message, {"state": status["name"]})
    return status


_ROUTES: Final = {
    "GET states": _Route("list_states", (), reshape=lambda rows, _: {"states": rows}),
    "GET status": _Route("state_status", reshape=_written_status),
    "POST unlock": _Route(
        "force_unlock",
        optional=("lock_id",),
        reshape=lambda locks, given: {"state": given["state"], "lock": next(iter(locks), None)},
    ),
    "GET history": _Route(
        "state_history",
        reshape=_history,
        position=lambda row: ("", -row["version_no"]),
        defaults={"every_save": True},
    ),
    "GET diff": _Route(
        "diff_versions", ("name", "from"), ("to",), _resource_changes, lambda row: (row["path"], 0)
    ),
    "GET resource": _Route(
        "resource_at",
        ("name", "address"),
        ("version",),
        lambda rows, _: [row | {"actor": row["create_actor"]} for row in rows],
    ),
    "GET timeline": _Route(
        "resource_timeline",
        ("name", "address"),
        reshape=_with_run_uuids,
        position=lambda row: (row["path"], -row["create_version_no"]),
    ),
    "GET graph": _Route(
        "dependency_graph",
        optional=("address", "dependents"),
        position=lambda row: (row["config_address"], 0),
    ),
    "GET tags": _Route("list_tags"),
    "PUT tags": _Route("set_tag", ("name", "tag"), ("version",), lambda rows, _: rows[0]),
    "DELETE tags": _Route(
        "unset_tag",
        ("name", "tag"),
        reshape=lambda number, _: {"version_no": None, "previous_version_no": number},
    ),
    "GET drift": _Route("list_current_drift", optional=("limit",), defaults={"limit": _MAX_ROWS}),
    "PUT drift": _Route(
        "ack_drift", ("name", "address", "reason"), reshape=lambda count, _: {"objects": count}
    ),
}


def blueprint() -> Blueprint:
    """Return the routes. OpenAPI does not list them."""
    routes = Blueprint("compatibility", url_prefix="/v1/admin")
    routes.add_route(_import_state, "/import", methods=["POST"])
    routes.add_route(_export_state, "/export", methods=["GET"])
    routes.add_route(_verify_state, "/verify", methods=["POST"])
    routes.add_route(query.query, "/query", methods=["POST"])
    for key, route in _ROUTES.items():
        method, path = key.split()
        routes.add_route(_respond, path, methods=[method], name=route.function, ctx_route=route)
    return routes


async def _respond(request: Request) -> HTTPResponse:
    assert request.route is not None
    route: _Route = request.route.ctx.route
    arguments = (route.defaults or {}) | _arguments(request, route.required, route.optional)
    returned = _DECODER.decode(await call_function(request, route.function, arguments))
    result: Any = route.reshape(returned, arguments)
    return _json(_page(request, result, route.position) if route.position else result)


async def _import_state(request: Request) -> HTTPResponse:
    given = _arguments(request, ("name",), ("source",))
    source = given.get("source", "import")
    if source not in ("import", "apply", "refresh"):
        await drain(request)
        raise KilolockError("invalid_request", "source= must be import, apply or refresh")
    request.args["source"] = [source]
    written = await backend.write_state(request, quote(given["state"]))
    return _json({"state": given["state"]} | _DECODER.decode(written.body or b""))


async def _export_state(request: Request) -> None:
    given = _arguments(request, ("name",), ("version",))
    name_states(request, given)
    request.args["version"] = [given.get("version", "current")]  # this makes it an export
    await backend.read_state(request, quote(given["state"]))


async def _verify_state(request: Request) -> HTTPResponse:
    """Verify the whole state in one step, so the client never gets a cursor to send back."""
    await drain(request)
    arguments = _arguments(request, ("name",))
    versions = _DECODER.decode(await call_function(request, "state_status", arguments))["versions"]
    problems = [
        row
        | {
            "kind": "resource" if row["address"] else "versions",
            "from_version_no": row["version_no"],
            "to_version_no": None,
        }
        for row in _DECODER.decode(await call_function(request, "verify_state", arguments))
    ]
    counts = dict.fromkeys(("version_no", "done", "total"), versions)
    return _json(counts | {"next_cursor": None, "damage": problems})


def _arguments(request: Request, required: tuple[str, ...], optional: tuple[str, ...] = ()) -> _Row:
    try:
        given = request.get_args(keep_blank_values=True, errors="strict")
    except UnicodeDecodeError as exc:
        raise KilolockError("invalid_request", "the query string is not UTF-8") from exc
    arguments = {}
    for name in (*required, *optional):
        values = given.getlist(name) or []
        if values or name in required:
            if len(values) != 1 or not values[0] or "\0" in values[0]:
                raise KilolockError("invalid_request", f"give exactly one valid value for {name}=")
            arguments["state" if name == "name" else name] = values[0]
    return arguments


def _page(request: Request, rows: list[_Row], position: Callable[[_Row], _Position]) -> _Row:
    """Return the rows after the cursor. It is a sort key, so concurrent writes shift nothing."""
    given = _arguments(request, (), ("after", "limit"))
    limit = given.get("limit", str(_PAGE_ROWS))
    if not re.fullmatch(r"[0-9]{1,5}", limit) or not 1 <= int(limit) <= _MAX_ROWS:
        raise KilolockError("invalid_request", f"limit= must be a number from 1 to {_MAX_ROWS}")
    if "after" in given:
        try:
            cursor = base64.urlsafe_b64decode(given["after"] + "==")
            after = msgspec.json.decode(cursor, type=_Position)
        except (ValueError, msgspec.DecodeError) as exc:
            raise KilolockError("invalid_request", "after= must be the `next` of a page") from exc
        rows = [row for row in rows if position(row) > after]
    items = sorted(rows, key=position)[: int(limit)]
    if len(items) == len(rows):
        return {"items": items, "next": None}
    cursor = base64.urlsafe_b64encode(msgspec.json.encode(position(items[-1])))
    return {"items": items, "next": cursor.decode().rstrip("=")}


def _json(value: object) -> HTTPResponse:
    return HTTPResponse(_ENCODER.encode(value), content_type="application/json")
