"""The state engine protocol, /v1/state-engine. docs/protocol.md describes it.

Most routes pass the members of their request to one SQL function as named arguments.
"""

import asyncio
import re
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

import msgspec
from sanic import Blueprint, HTTPResponse, Request

from pyengine import calls, db, statefile, states
from pyengine.errors import KilolockError
from pyengine.places import Places
from server.api import engine_types as types
from server.auth import caller_of
from server.bodies import read_body

T = TypeVar("T")
Handler = Callable[..., Coroutine[Any, Any, HTTPResponse]]

_PREFIX: Final = "/v1/state-engine"
_MAX_BODY: Final = 16 << 20
_ASK_SECONDS: Final = 0.5
_RUN: Final = "/apply-runs/<apply_id:str>"


@dataclass(frozen=True)
class Route:
    """A path, the SQL function that answers it, and the type of its request."""

    path: str
    function: str
    summary: str
    body: type[types.Body] = types.StateBody
    method: str = "POST"
    arguments: dict[str, Any] = field(default_factory=dict)


_OPERATIONS: Final = (
    ("remove", "remove_resources", types.Remove),
    ("move", "move_resources", types.Move),
    ("rollback", "rollback_state", types.Rollback),
)
_ROUTES: Final = (
    Route("/capabilities", "capabilities", "List what the caller may use", types.Body, "GET"),
    Route("/state/resolve", "resolve_state", "Find a state"),
    Route("/state/slice", "fetch_slice", "Read instances and outputs", types.Slice),
    Route("/state/commit", "commit_delta", "Commit what a run changed", types.Commit),
    Route("/scope/expand", "expand_scope", "Find out what a change needs", types.Expand),
    Route("/apply-runs/begin", "begin_apply_run", "Begin an apply run", types.Begin),
    Route("/apply-runs/list", "list_apply_runs", "List apply runs", types.ListRuns),
    Route(f"{_RUN}/status", "apply_run_status", "Read an apply run", types.Body, "GET"),
    Route(f"{_RUN}/finish", "finish_apply_run", "End an apply run", types.Finish),
    Route(f"{_RUN}/abort", "abort_apply_run", "Abort an apply run", types.Abort),
    Route("/reservations/acquire", "acquire_reservations", "Reserve addresses", types.Acquire),
    Route("/reservations/renew", "renew_reservations", "Renew a lease", types.Renew),
    Route("/reservations/release", "release_reservations", "Release reservations", types.Release),
    Route("/terraform-lock/acquire", "acquire_native_lock", "Lock Terraform out", types.Lock),
    Route("/terraform-lock/release", "release_native_lock", "Let Terraform in", types.Unlock),
    *(
        Route(
            f"/resource-{name}/{step}",
            function,
            f"{step.title()} a {name}",
            body,
            arguments={"apply": step == "apply"},
        )
        for name, function, body in _OPERATIONS
        for step in ("preview", "apply")
    ),
)


def blueprint() -> Blueprint:
    """Return the routes of the protocol."""
    routes = Blueprint("engine", url_prefix=_PREFIX)
    own_handlers: dict[str, Handler] = {"/state/commit": commit, "/reservations/acquire": acquire}
    for route in _ROUTES:
        handler = own_handlers.get(route.path) or _handler(route)
        name = re.sub(r"\W+", "_", route.path)
        routes.add_route(handler, route.path, methods=[route.method], name=name)
    return routes


def _handler(route: Route) -> Handler:
    async def handle(request: Request, **in_path: str) -> HTTPResponse:
        caller = caller_of(request)
        asked = parse(await read_body(request, _MAX_BODY), route.body)
        arguments = asked.arguments() | route.arguments | in_path
        try:
            return _json(
                await _call(request, _with_actor(caller, asked), route.function, arguments)
            )
        except KilolockError as exc:
            if getattr(asked, "address", None) is not None:  # it was sent as a list of one
                pointer = str(exc.details.get("pointer", ""))
                pointer = pointer.replace("/addresses/0", "/address").replace("/moves/0/", "/")
                exc.details |= {"pointer": pointer} if pointer else {}
            raise

    return handle


async def acquire(request: Request) -> HTTPResponse:
    """Reserve parts of a state. While others hold them, ask again until the time is up."""
    caller = caller_of(request)
    asked = parse(await read_body(request, _MAX_BODY), types.Acquire)
    arguments = asked.arguments() | {"queue": asked.wait_seconds > 0}
    arguments.pop("wait_seconds", None)
    clock = asyncio.get_running_loop()
    deadline = clock.time() + asked.wait_seconds
    while True:
        text = await _call(request, _with_actor(caller, asked), "acquire_reservations", arguments)
        answer = msgspec.json.decode(text)
        if "error" not in answer:
            return _json(text)
        left = deadline - clock.time()
        if left <= 0:
            details = {"conflicts": answer["conflicts"]}
            raise KilolockError(answer["error"], answer["message"], details)
        await asyncio.sleep(min(left, _ASK_SECONDS))


async def commit(request: Request) -> HTTPResponse:
    """Commit what an apply run changed: a delta, or a whole document."""
    caller = caller_of(request)
    body = await read_body(request)
    asked, head, objects = await asyncio.to_thread(_read_commit, body)
    caller, delta = _with_actor(caller, asked), asked.delta or types.Delta()
    state, places = asked.name(), request.app.ctx.places

    async def commit_delta(conn: db.Connection) -> Any:  # noqa: ANN401
        await states.stage_objects(conn, objects)
        return await db.fetch_value(
            conn,
            "select kl.commit_delta(%s, %s, %s, %s, %s, %s, %s, %s, %s, %s::json)",
            (
                *(state, asked.apply_id),
                *(delta.write_set, delta.delete_set, delta.output_delete_set),
                *(asked.base_serial, asked.version_id),
                *(delta.lineage, delta.terraform_version, head.rest.decode()),
            ),
        )

    async def commit_snapshot(conn: db.Connection, digests: str | None) -> Any:  # noqa: ANN401
        return await db.fetch_value(
            conn,
            "select kl.commit_snapshot(%s, %s, %s, %s, %s, %s::json, %s::uuid[], %s, %s)",
            (
                *(state, asked.apply_id),
                *(head.serial, head.lineage, head.terraform_version, head.rest.decode()),
                *(digests, asked.base_serial, asked.version_id),
            ),
        )

    if asked.mode == "snapshot":
        document = statefile.Document(head, objects)
        answer = await states.stage_and_write(places, caller, state, document, "", commit_snapshot)
    else:
        answer = await places.run(
            state, caller, lambda database, checked: database.run(commit_delta, checked)
        )
    return _json(msgspec.json.encode(answer))


def _read_commit(body: bytes) -> tuple[types.Commit, statefile.Head, statefile.Objects]:
    """Return a commit and its payload. A delta is read like a small state document."""
    with suppress(msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        body = statefile.compact(body)  # msgspec refuses half surrogate pairs
    asked = parse(body, types.Commit)
    delta, pointer = asked.delta, "/delta/resources"
    if delta is None or asked.mode == "snapshot":
        text, pointer = bytes(asked.raw_state), "/raw_state"
        if text == b"null":
            missing = "raw_state" if asked.mode == "snapshot" else "delta"
            raise types.invalid(f"{missing} is missing", f"/{missing}")
        if text.startswith(b'"'):
            text = msgspec.json.decode(text, type=str).encode()
    else:
        members = {
            "version": 4,
            "resources": delta.resources,
            "outputs": delta.output_writes,
            "check_results": delta.check_results,
        }
        text = msgspec.json.encode(members)
    try:
        document = statefile.split(text)
    except KilolockError as exc:
        exc.details.setdefault("pointer", pointer)
        raise
    head, objects = document.head, document.objects
    if objects is None:
        raise KilolockError("unsupported_capability", "an apply run cannot commit encrypted states")
    if delta is None and asked.mode == "delta":
        asked.delta = _select_delta(asked, head, objects)
    return asked, head, objects


def _select_delta(
    asked: types.Commit, head: statefile.Head, objects: statefile.Objects
) -> types.Delta:
    """Return the delta of the older form: write_set selects objects of a whole document."""
    if asked.write_set is None:
        raise types.invalid(
            "write_set is missing; name the objects of raw_state that changed", "/write_set"
        )
    selected = set(asked.write_set)

    def is_selected(row: statefile.Row) -> bool:
        mode, kind, name, module, *_ = objects.blocks[row.block]
        resource = statefile.Block(mode or "", kind or "", name or "", module)
        return mode == "output" or bool({row.address, statefile.block_address(resource)} & selected)

    objects.rows = [row for row in objects.rows if is_selected(row)]
    return types.Delta(
        write_set=asked.write_set,
        delete_set=asked.delete_set,
        output_delete_set=asked.output_delete_set,
        lineage=head.lineage,
        terraform_version=head.terraform_version,
    )


def parse(body: bytes, kind: type[T]) -> T:
    """Decode a JSON body as `kind`. An empty body is {}. Raises `invalid_request`."""
    try:
        return msgspec.json.decode(body or b"{}", type=kind)
    except msgspec.ValidationError as exc:
        problem, _, place = str(exc).partition(" - at `")
        missing = re.findall("missing required field `(.*)`", problem)
        steps = re.findall(r"\.(\w+)|\[(\d+)\]", place) + [(name, "") for name in missing]
        pointer = "".join(f"/{name or number}" for name, number in steps)
        raise types.invalid(f"invalid request at {pointer or '/'}: {problem}", pointer) from exc
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as exc:
        raise types.invalid(f"the body is not JSON: {exc}", "") from exc


async def _call(
    request: Request, caller: db.Caller, function: str, arguments: dict[str, Any]
) -> bytes:
    places: Places = request.app.ctx.places
    return await calls.call(places, caller, function, msgspec.json.encode(arguments))


def _with_actor(caller: db.Caller, asked: types.Body) -> db.Caller:
    """Return the caller, with the name that the request gives."""
    return db.Caller(token=caller.token, actor=asked.actor or caller.actor)


def _json(text: bytes) -> HTTPResponse:
    return HTTPResponse(text, content_type="application/json")


def describe() -> dict[str, Any]:
    """Return the routes for OpenAPI."""
    return {
        _PREFIX + re.sub("<(.*):str>", r"{\1}", r.path): {r.method.lower(): _operation(r)}
        for r in _ROUTES
    }


def schemas() -> dict[str, Any]:
    """Return the requests for OpenAPI."""
    bodies = {route.body for route in _ROUTES}
    found: dict[str, Any] = msgspec.json.schema_components(bodies, ref_template=_REFERENCE)[1]
    return found


_REFERENCE: Final = "#/components/schemas/{name}"


def _operation(route: Route) -> dict[str, Any]:
    operation: dict[str, Any] = {
        "summary": route.summary,
        "responses": responses({"type": "object"}),
    }
    if route.method == "POST":
        operation["requestBody"] = _content({"$ref": _REFERENCE.format(name=route.body.__name__)})
    if _RUN in route.path:
        schema = {"type": "string", "format": "uuid"}
        operation["parameters"] = [
            {"name": "apply_id", "in": "path", "required": True, "schema": schema}
        ]
    return operation


def responses(schema: dict[str, Any]) -> dict[str, Any]:
    """Return the responses of a route for OpenAPI: its answer, and every error."""
    error = {"$ref": _REFERENCE.format(name="Error")}
    return {
        "200": {"description": "OK", **_content(schema)},
        "default": {"description": "An error", **_content(error)},
    }


def _content(schema: dict[str, Any]) -> dict[str, Any]:
    return {"content": {"application/json": {"schema": schema}}}
