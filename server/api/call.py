"""Call functions of schema kl at /v1/call/FUNCTION.

No function has a route of its own. Names and arguments come from the catalog.
"""

from typing import Any, Final

from sanic import Blueprint, HTTPResponse, Request

from pyengine.store import calls
from server.api import engine
from server.bodies import read_body
from server.readers import call_function

_MAX_ARGUMENTS: Final = 16 << 20


def blueprint() -> Blueprint:
    """Return the generic route."""
    routes = Blueprint("call")
    routes.add_route(call, "/v1/call/<function:str>", methods=["POST"])
    return routes


async def call(request: Request, function: str) -> HTTPResponse:
    """Call a function with the named arguments of the body, and return its result."""
    if function in calls.TAKE_RESOURCES:
        arguments = await read_body(request)
    else:
        arguments = await read_body(request, _MAX_ARGUMENTS) or b"{}"
        engine.parse(arguments, dict[str, Any])  # raises unless it is a JSON object
    result = await call_function(request, function, arguments)
    # So that kl can refuse a state that is too large before it reads the file.
    headers = {"Kilolock-Max-Body": str(request.app.ctx.settings.max_body_bytes)}
    return HTTPResponse(result, headers=headers, content_type="application/json")
