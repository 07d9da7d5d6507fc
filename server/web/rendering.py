"""Render the templates of the web UI, including its error pages."""

import shlex
from pathlib import Path
from typing import Any, Final

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from sanic import HTTPResponse, Request
from sanic.exceptions import SanicException

from pyengine.errors import KilolockError
from server.auth import COOKIE
from server.web import changed_values, hidden_values, pictures, text
from server.web.public_url import base_url, with_public_links
from server.web.static_files import FILES, HEADERS

_HEADINGS: Final = {
    400: "Invalid request",
    403: "Access denied",
    404: "Not found",
    503: "Temporarily unavailable",
}

_templates = Environment(
    loader=FileSystemLoader(Path(__file__).parent / "templates"),
    autoescape=True,
    undefined=StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
)
_templates.filters |= text.FILTERS | pictures.FILTERS | changed_values.FILTERS
_templates.filters["shell"] = shlex.quote
_templates.globals |= {
    "files": FILES,
    "mask_labels": hidden_values.LABELS,
    "url": text.url,
    "sections": [  # with the key that follows "g" in the keyboard shortcut
        ("States", "/ui", "s"),
        ("Activity", "/ui/activity", "a"),
        ("Inventory", "/ui/inventory", "i"),
        ("Runs", "/ui/runs", "r"),
        ("Drift", "/ui/drift", "d"),
        ("Policies", "/ui/policies", "p"),
        ("Dependencies", "/ui/outputs", "o"),
        ("Versions", "/ui/versions", "v"),
        ("Query", "/ui/ask", "q"),
    ],
    "tabs": [  # with the parameter that names the state
        ("Overview", "state", "name"),
        ("Resources", "find", "state"),
        ("Changes", "changes", "name"),
        ("Drift", "drift", "state"),
        ("Outputs", "outputs", "state"),
    ],
}
_templates.globals["parts"] = _templates.get_template("parts.html").module  # macros
_templates.globals["author"] = _templates.get_template("author.html").module


def render(
    request: Request,
    template: str,
    status: int = 200,
    **values: Any,  # noqa: ANN401 - the template's variables
) -> HTTPResponse:
    """Return the response for a template."""
    settings = request.app.ctx.settings
    query = f"?{request.query_string}" if request.query_string else ""
    header = getattr(request.ctx, "header", None)  # from routing.py, if the caller is known
    values = {
        "caller": header and (header.person or header.token_name),
        "drift_count": header and header.drift_count,
        "invalid": None,
        "is_limited": header and not header.views_all_states,
        "may_view": not header or header.may_view,
        "may_query": not header or header.may_query,
        "here": request.path + query,
        "lacks_database": getattr(request.ctx, "lacks_database", False),
        "origin": base_url(request),
        "quiet": False,
        "section": "",
        "single_sign_on": settings.auth == "database" and settings.public_url,
        "signed_in": bool(request.cookies.get(COOKIE)) and status != 401,
    } | values
    body = with_public_links(request, _templates.get_template(template).render(values))
    headers = {"Cache-Control": "no-store"} | HEADERS
    return HTTPResponse(body, status, headers, content_type="text/html; charset=utf-8")


def show_error(request: Request, error: Exception) -> HTTPResponse:
    """Return the page for an error. Without a valid token, return the sign-in form."""
    if isinstance(error, KilolockError) and error.code == "unauthenticated":
        refused = error.message if request.cookies.get(COOKIE) else ""
        response = render(request, "sign_in.html", error.http_status, refused=refused)
        response.headers["HX-Refresh"] = "true"  # so that a polling page shows the form too
        return response
    status = 500
    message = "Internal server error. See the log of kld for details."
    if isinstance(error, KilolockError):
        status, message = error.http_status, error.message
    elif isinstance(error, SanicException):
        status, message = error.status_code, str(error)
    heading = _HEADINGS.get(status, "The request failed")
    # A link from another site is rejected, so offer the same link from our own origin.
    is_link = request.headers.get("sec-fetch-mode") == "navigate" and request.method == "GET"
    is_foreign = request.headers.get("sec-fetch-site") in ("cross-site", "same-site")
    return render(
        request,
        "error.html",
        status,
        heading=heading,
        message=message,
        linked=is_link and is_foreign,
    )
