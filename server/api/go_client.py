"""Keep the original Go client (kilolockio/kilolock) on the HTTP backend.

That client expects other fields than the protocol's specification has. It would plan to create
resources that exist, and report failure after a successful write. Even with those fields, it would
forget the objects that a failed apply has created. If the state engine refuses it, it runs
Terraform against the HTTP backend instead.
"""

from typing import Final

from msgspec import Struct
from sanic import Blueprint, HTTPResponse, Request, json

from pyengine.errors import KilolockError
from server.api import engine
from server.api.engine_types import Text
from server.bodies import read_body
from server.readers import call_function

# The specification has no such header, and that client sends it with every request about a state.
_HEADER: Final = "X-Kilolock-State-Name"
_MAX_BODY: Final = 1 << 16


class _QuotaCheck(Struct):
    state_name: Text | None = None


def blueprint() -> Blueprint:
    """Return the route without which that client cannot plan."""
    routes = Blueprint("go_client")
    routes.add_route(check_quota, "/v1/admin/quota/check", methods=["POST"])
    return routes


async def refuse_engine(request: Request) -> None:
    """Refuse that client's requests to the state engine."""
    if _HEADER in request.headers and request.path.startswith(f"{engine.PREFIX}/"):
        raise KilolockError(
            "unsupported_capability",
            f"the original Go client, which sends the header {_HEADER}, is not supported by this"
            " server's state engine; set KL_PROTOCOL=terraform-http to plan and apply, or use the"
            " kl of this server's release",
        )


async def check_quota(request: Request) -> HTTPResponse:
    """Tell a reader of a state that there are no quotas."""
    given = engine.parse(await read_body(request, _MAX_BODY), _QuotaCheck)
    state = given.state_name or request.headers.get(_HEADER)
    await call_function(request, "require_access", {"state": state, "permission": "state:read"})
    return json({"state": {"unlimited": True}, "environment": {"unlimited": True}})
