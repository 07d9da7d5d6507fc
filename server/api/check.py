"""The routes that take plans: /v1/check runs policies, and /v1/plan-values masks for a reviewer."""

import msgspec
from sanic import Blueprint, HTTPResponse, Request

from pyengine import db
from pyengine.errors import KilolockError
from pyengine.policies import evaluation
from pyengine.policies.messages import MAX_REQUEST_BYTES, CheckRequest, EncodedPlan
from server.auth import caller_of
from server.bodies import read_body
from server.readers import ReaderPool


def blueprint() -> Blueprint:
    """Return the routes."""
    routes = Blueprint("check")
    routes.add_route(check, "/v1/check", methods=["POST"])
    routes.add_route(plan_values, "/v1/plan-values", methods=["POST"])
    return routes


async def check(request: Request) -> HTTPResponse:
    """Return the outcome of each policy. The plans are neither stored nor logged."""
    body = await read_body(request, MAX_REQUEST_BYTES)
    try:
        given = msgspec.json.decode(body, type=CheckRequest)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as exc:
        raise KilolockError("invalid_request", f"the body is not a valid check: {exc}") from exc
    if given.policies:
        database: db.Database = request.app.ctx.database
        async with database.transaction(caller_of(request), read_only=True) as conn:
            await db.call(conn, "require_query")
    readers: ReaderPool = request.app.ctx.readers
    checking = evaluation.check(readers.places, caller_of(request), readers.door, given)
    response = await readers.run(checking)
    return HTTPResponse(msgspec.json.encode(response), content_type="application/json")


async def plan_values(request: Request) -> HTTPResponse:
    """Return the result of kl.plan_values. The plan is neither stored nor logged."""
    body = await read_body(request, MAX_REQUEST_BYTES)
    try:
        plan = msgspec.json.decode(body, type=EncodedPlan)
        encoded = msgspec.json.encode(plan).decode()
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as exc:
        raise KilolockError("invalid_request", f"the body is not a valid plan: {exc}") from exc
    readers: ReaderPool = request.app.ctx.readers
    masking = evaluation.call_with_plans(
        readers.places, caller_of(request), plan.state, "plan_values", encoded
    )
    return HTTPResponse(await readers.run(masking), content_type="application/json")
