"""The read-only page at /ui. `frame.py` has what all views share; one function is one view."""

from typing import Final

from sanic import Blueprint

from server.web import ask, changes, drift, estate, find, frame, impact, resource, sign_in, states

_VIEWS: Final = {
    "/ui": states.show_states,
    "/ui/held": states.show_held,
    "/ui/state": states.show_state,
    "/ui/history": states.show_history,
    "/ui/changes": changes.show_changes,
    "/ui/find": find.show_found,
    "/ui/resource": resource.show_resource,
    "/ui/impact": impact.show_impact,
    "/ui/downstream": impact.show_downstream,
    "/ui/drift": drift.show_drift,
    "/ui/outputs": estate.show_outputs,
    "/ui/versions": estate.show_versions,
    "/ui/ask": ask.show_ask,
}


def blueprint() -> Blueprint:
    """Return the routes of the page."""
    routes = Blueprint("web")
    for path, view in _VIEWS.items():
        routes.add_route(frame.route(view), path, methods=["GET"], name=view.__name__)
    routes.add_route(frame.route(ask.answer_question), "/ui/ask", methods=["POST"], name="answer")
    sign_in.add_routes(routes)
    routes.add_route(frame.send_file, frame.FILES + "/<name:str>", methods=["GET"])
    return routes
