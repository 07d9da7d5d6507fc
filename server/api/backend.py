"""Terraform's http backend: a state at /v1/states/NAME, a slice of it with ?slice=SLICE.

The rules are in kl.write_state, kl.lock_state and kl.unlock_state. The command line uses these
routes too, to import (?source=) and export (?version=).
"""

import asyncio
import logging
from collections.abc import Mapping
from difflib import get_close_matches
from typing import Any, Final
from urllib.parse import quote, unquote

import msgspec
from sanic import Blueprint, HTTPResponse, Request
from sanic.response import json

from pyengine import statefile
from pyengine.errors import KilolockError
from pyengine.settings.state_url import RUN_PARAMETER, STATES_PATH, UNLOCK_PATH
from pyengine.store import states
from pyengine.store.places import Places
from server.auth import caller_of, require_access
from server.bodies import LOCK_INFO_BYTES, drain, read_body, send_document

_STATES: Final = f"{STATES_PATH}<name:path>"
_PARAMETERS: Final = ("ID", "slice", "version", "source", "force", "output")
_LOCK_SUFFIX: Final = "/lock"  # GitLab's lock address; no state name ends with it
_DOCUMENT_FIELDS: Final = {"version", "serial", "resources", "encrypted_data"}
_REDIRECTED: Final = (
    "a redirect has turned this request into a GET, so nothing was locked, saved or unlocked; set"
    " the backend's address, lock_address and unlock_address to the redirect's target, usually"
    " with https://, or make the proxy redirect with status 308"
)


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
    routes.add_route(unlock_state, f"{UNLOCK_PATH}<name:path>", methods=["POST"], name="post")
    return routes


def refuse_redirected(request: Request) -> HTTPResponse | None:
    """Refuse a lock, save or unlock that a redirect with status 301, 302 or 303 has made a GET.

    Terraform would take the response to a read for success. Such a request has lost its body, but
    not the body's checksum, which a real read never has. It can arrive at any route.
    """
    if request.method != "GET" or "content-md5" not in request.headers:
        return None
    logging.getLogger("kilolock.server").warning("GET %s: %s", request.path, _REDIRECTED)
    # Terraform prints no body, except the ID in the response 409 to a lock request.
    body = {"ID": _REDIRECTED, "error": "invalid_request", "message": _REDIRECTED, "details": {}}
    return json(body, status=409)


async def read_state(request: Request, name: str) -> None:
    """Stream a state, or a slice of it. 404: there is no state yet."""
    places: Places = request.app.ctx.places
    caller, state, slice_name = caller_of(request), decode(name), _slice(request)
    is_export = "version" in request.args
    if is_export:
        # An export, as by `kl state pull`, must never be the document with only the outputs.
        await places.call(caller, "slice_access", read_only=True, state=state, slice=slice_name)
    version, replica = request.args.get("version", "current"), request.app.ctx.replica
    await send_document(
        request,
        states.read_state(places, caller, state, version, slice_name, replica, is_export=is_export),
    )


async def read_outputs(request: Request, name: str) -> HTTPResponse:
    """Return all outputs as `terraform output -json` prints them, or the value of ?output=NAME."""
    if "version" in request.args:
        raise KilolockError(
            "invalid_request", "only the current outputs can be read here; remove ?version="
        )
    places: Places = request.app.ctx.places
    found = await places.call(
        caller_of(request),
        "read_outputs",
        cast="text",
        state=decode(name),
        output=request.args.get("output"),
        slice=_slice(request),
    )
    return HTTPResponse(found, content_type="application/json")


async def write_state(request: Request, name: str) -> HTTPResponse:
    """Store a document as the next version. A LockInfo in its place locks the state."""
    if "source" not in request.args and decode(name).endswith(_LOCK_SUFFIX):
        return await lock_state(request, name)
    try:
        name, slice_name = decode(name), _slice(request)
        caller = await require_access(request, name, "finish")
    except KilolockError:
        await drain(request)
        raise
    body = await read_body(request)
    if "source" not in request.args and _is_lock_info(body):
        # unlock_method = "POST" sends the same request, and must not get a success status.
        return await _lock(request, name, body, repeatable=False)
    document = await asyncio.to_thread(statefile.split, body)
    written = await states.write_state(
        request.app.ctx.places,
        caller,
        name,
        document,
        source=request.args.get("source", "http_backend"),
        slice_name=slice_name,
        lock_id=request.args.get("ID"),
        apply_id=_named_run(request),
        force=request.args.get("force") == "true",
        origin=request.args.get("migrated_from"),
    )
    return json(msgspec.to_builtins(written))


async def delete_state(request: Request, name: str) -> HTTPResponse:
    """Delete a state. Its history is kept. With unlock_method = "DELETE", release a lock.

    A missing state gives 404, also in a repeated request, or a typo would look like success.
    """
    body = await read_body(request, LOCK_INFO_BYTES)
    # `terraform force-unlock` sends an empty body, but with its checksum.
    if (
        body.strip() not in (b"", b"{}")
        or "content-md5" in request.headers
        or decode(name).endswith(_LOCK_SUFFIX)
    ):
        return await _unlock(request, decode(name), body)
    if _slice(request):
        raise KilolockError("invalid_request", "DELETE cannot remove a slice; use: kl slice delete")
    places: Places = request.app.ctx.places
    await places.call(caller_of(request), "delete_state", state=decode(name))
    return json({"deleted": decode(name)})


async def lock_state(request: Request, name: str) -> HTTPResponse:
    """Lock a state, or a slice of it, with the LockInfo of the body. 423: it is locked already."""
    return await _lock(request, decode(name), await read_body(request, LOCK_INFO_BYTES))


async def _lock(
    request: Request, name: str, body: bytes, *, repeatable: bool = True
) -> HTTPResponse:
    state, info = name.removesuffix(_LOCK_SUFFIX), _parse_lock_info(body)
    if info is None:
        raise KilolockError("invalid_request", "a lock needs a LockInfo with an ID")
    places: Places = request.app.ctx.places
    try:
        holder = await places.call(
            caller_of(request),
            "lock_state",
            state=state,
            lock_info=msgspec.json.encode(info).decode(),
            slice=_slice(request),
            repeatable=repeatable,
            username=_username(request),
            apply_id=_named_run(request),
        )
    except KilolockError as exc:
        if exc.code not in ("environment_moved", "environment_elsewhere"):
            raise
        holder = {"ID": exc.message}  # Terraform shows only a lock's ID; it can then wait
    return json({"ID": info["ID"]} if holder is None else holder, status=423 if holder else 200)


async def unlock_state(request: Request, name: str) -> HTTPResponse:
    """Release the lock that the body's LockInfo names, or else one that has rejected the caller."""
    return await _unlock(request, decode(name), await read_body(request, LOCK_INFO_BYTES))


async def _unlock(request: Request, name: str, body: bytes) -> HTTPResponse:
    state, info = name.removesuffix(_LOCK_SUFFIX), _parse_lock_info(body)
    lock_id = None if info is None else info["ID"]
    places: Places = request.app.ctx.places
    await places.call(
        caller_of(request),
        "unlock_state",
        state=state,
        lock_id=lock_id,
        slice=_slice(request),
        username=_username(request),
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


def _username(request: Request) -> str:
    """Return the user name of HTTP Basic, or "". It is escaped, because it may contain a NUL."""
    credentials = request.credentials
    if credentials is None or credentials.auth_type != "Basic":
        return ""
    return quote(credentials.username)


def _named_run(request: Request) -> str | None:
    """Return the run that a Terraform presents, in its address or after its user name."""
    _, _, in_username = unquote(_username(request)).partition(f"+{RUN_PARAMETER}=")
    return quote(request.args.get(RUN_PARAMETER) or in_username) or None


def _slice(request: Request) -> str:
    """Return the slice in the URL of a request."""
    # `kl state pull` and `kl state push` send an empty slice for the whole state.
    is_pull_or_push = {"GET": "version", "POST": "source"}.get(request.method) in request.args
    return slice_in(request.get_args(keep_blank_values=True), may_be_empty=is_pull_or_push)


def slice_in(given: Mapping[str, list[str]], *, may_be_empty: bool = False) -> str:
    """Return the slice in a URL's parameters. An empty or mistyped one is not the whole state.

    Other unknown parameters are accepted: proxies need them, and Terraform keeps them.
    """
    for name in given:
        if name not in _PARAMETERS and _is_typo(name.lower()):
            raise KilolockError(
                "invalid_request",
                f"unknown parameter {name!r} in the address; a slice is ?slice=NAME",
            )
    slices = {value for name, values in given.items() if name == "slice" for value in values}
    if may_be_empty:
        slices.discard("")
    if "" in slices or len(slices) > 1:
        raise KilolockError(
            "invalid_request",
            "?slice= in the address must name one slice; remove it to use the whole state",
        )
    return slices.pop() if slices else ""


def _is_typo(name: str) -> bool:
    """Return whether a name mentions a slice, or is about one letter away from a parameter."""
    candidates = [known for known in _PARAMETERS if abs(len(known) - len(name)) <= 1]
    return "slice" in name or bool(get_close_matches(name, candidates, cutoff=0.8))


def _is_lock_info(body: bytes) -> bool:
    if len(body) > LOCK_INFO_BYTES:
        return False
    try:
        fields = msgspec.json.decode(body, type=dict[str, msgspec.Raw])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return False
    return "ID" in fields and _DOCUMENT_FIELDS.isdisjoint(fields)


def _parse_lock_info(body: bytes) -> dict[str, Any] | None:
    """Return the LockInfo; None for the empty body of `terraform force-unlock`."""
    if not body:
        return None
    try:
        info: Any = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as exc:
        raise KilolockError("invalid_request", f"the LockInfo is not JSON: {exc}") from exc
    if not isinstance(info, dict) or not isinstance(info.get("ID"), str) or not info["ID"]:
        raise KilolockError("invalid_request", "the LockInfo has no ID")
    return info
