"""Terraform's http backend: a state at /v1/states/NAME, a slice of it with ?slice=SLICE.

The rules are in kl.write_state, kl.lock_state and kl.unlock_state. The command line uses these
routes too, to import (?source=) and export (?version=).
"""

import asyncio
from difflib import get_close_matches
from typing import Any, Final
from urllib.parse import unquote

import msgspec
from sanic import Blueprint, HTTPResponse, Request
from sanic.response import json

from pyengine import db, statefile, states
from pyengine.errors import KilolockError
from pyengine.places import Places
from server.auth import caller_of, require_access
from server.bodies import LOCK_INFO_BYTES, drain, read_body, send_document

_STATES: Final = "/v1/states/<name:path>"
_PARAMETERS: Final = ("ID", "slice", "version", "source", "force", "output")


def blueprint() -> Blueprint:
    """Return the routes that an unmodified Terraform uses."""
    routes = Blueprint("backend")
    routes.add_route(read_state, _STATES, methods=["GET"])
    routes.add_route(write_state, _STATES, methods=["POST", "PUT"])
    routes.add_route(delete_state, _STATES, methods=["DELETE"])
    routes.add_route(lock_state, _STATES, methods=["LOCK"])
    routes.add_route(unlock_state, _STATES, methods=["UNLOCK"], name="unlock")
    routes.add_route(read_outputs, "/v1/outputs/<name:path>", methods=["GET"])
    # For proxies that refuse the method UNLOCK.
    routes.add_route(unlock_state, "/v1/state-unlock/<name:path>", methods=["POST"], name="post")
    return routes


async def read_state(request: Request, name: str) -> None:
    """Stream a state, or a slice of it. 404: there is no state yet."""
    version = request.args.get("version", "current")
    await send_document(
        request,
        states.read_state(
            request.app.ctx.places,
            caller_of(request),
            decode(name),
            version,
            _slice(request),
            request.app.ctx.replica,
        ),
    )


async def read_outputs(request: Request, name: str) -> HTTPResponse:
    """Answer all outputs as `terraform output -json` prints them, or the value of ?output=NAME."""
    if "version" in request.args:
        raise KilolockError("invalid_request", "only the current outputs can be read here")
    query = "select kl.read_outputs(%s, %s, %s)::text"
    found = await _call(request, query, decode(name), request.args.get("output"), _slice(request))
    return HTTPResponse(found, content_type="application/json")


async def write_state(request: Request, name: str) -> HTTPResponse:
    """Store a document as the next version. A retry of the current one answers 200, too."""
    name, slice_name = decode(name), _slice(request)
    try:
        caller = await require_access(request, name, "state:write")
    except KilolockError:
        await drain(request)
        raise
    body = await read_body(request, request.app.ctx.settings.max_body_bytes)
    document = await asyncio.to_thread(statefile.split, body)
    written = await states.write_state(
        request.app.ctx.places,
        caller,
        name,
        document,
        source=request.args.get("source", "http_backend"),
        slice_name=slice_name,
        lock_id=request.args.get("ID"),
        force=request.args.get("force") == "true",
    )
    return json(msgspec.to_builtins(written))


async def delete_state(request: Request, name: str) -> HTTPResponse:
    """Delete a state. Its history is kept."""
    if _slice(request):
        raise KilolockError("invalid_request", "a slice is deleted with: kl slice delete")
    await _call(request, "select kl.delete_state(%s)", decode(name))
    return json({"deleted": decode(name)})


async def lock_state(request: Request, name: str) -> HTTPResponse:
    """Lock a state, or a slice of it, with the LockInfo of the body. 423: somebody else has it."""
    info = await _read_lock_info(request)
    if info is None:
        raise KilolockError("invalid_request", "a lock needs a LockInfo with an ID")
    query, text = "select kl.lock_state(%s, %s::json, %s)", msgspec.json.encode(info).decode()
    try:
        holder = await _call(request, query, decode(name), text, _slice(request))
    except KilolockError as exc:
        if exc.code != "environment_moved":
            raise
        holder = {"ID": exc.message}  # Terraform shows only that of a lock, and can wait for it
    return json({"ID": info["ID"]} if holder is None else holder, status=423 if holder else 200)


async def unlock_state(request: Request, name: str) -> HTTPResponse:
    """Free the lock that the LockInfo of the body names. An empty body frees all of this state."""
    info = await _read_lock_info(request)
    lock_id = None if info is None else info["ID"]
    await _call(
        request, "select kl.unlock_state(%s, %s, %s)", decode(name), lock_id, _slice(request)
    )
    return json({"ID": lock_id})


def decode(name: str) -> str:
    """Undo the escapes of a state's name in a path, once: a%2Fb and a/b are one name."""
    try:
        plain = unquote(name, errors="strict")
    except UnicodeDecodeError as exc:
        raise KilolockError("invalid_request", f"state name {name!r} is not UTF-8") from exc
    if "\0" in plain:
        raise KilolockError("invalid_request", f"invalid state name {name!r}: it has a NUL")
    return plain


def _slice(request: Request) -> str:
    """Return the slice in the URL. A mistyped parameter must not mean the whole state.

    Other unknown parameters are accepted: proxies need them, and Terraform keeps them.
    """
    for name in request.args:
        if name not in _PARAMETERS and get_close_matches(name.lower(), _PARAMETERS):
            raise KilolockError(
                "invalid_request",
                f"unknown parameter {name!r} in the address; a slice is ?slice=NAME",
            )
    return str(request.args.get("slice", ""))


async def _call(request: Request, query: str, state: str, *values: Any) -> Any:  # noqa: ANN401
    async def call(database: db.Database, caller: db.Caller) -> Any:  # noqa: ANN401
        async with database.transaction(caller) as conn:
            return await db.fetch_value(conn, query, (state, *values))

    places: Places = request.app.ctx.places
    return await places.run(state, caller_of(request), call)


async def _read_lock_info(request: Request) -> dict[str, Any] | None:
    """Return the LockInfo; None for the empty body of `terraform force-unlock`."""
    body = await read_body(request, LOCK_INFO_BYTES)
    if not body:
        return None
    try:
        info: Any = msgspec.json.decode(body)
    except (msgspec.DecodeError, RecursionError) as exc:
        raise KilolockError("invalid_request", f"the LockInfo is not JSON: {exc}") from exc
    if not isinstance(info, dict) or not isinstance(info.get("ID"), str) or not info["ID"]:
        raise KilolockError("invalid_request", "the LockInfo has no ID")
    return info
