"""The read-only web UI at /ui. Each page is one view function; `routing.py` runs them."""

from typing import Final

from sanic import Blueprint

from server.web import (
    activity,
    changes,
    downstream,
    drift,
    impact,
    inventory,
    locks,
    outputs,
    overview,
    policies,
    query,
    resource,
    runs,
    search,
    sign_in,
    state_list,
    versions,
)
from server.web.routing import route
from server.web.static_files import FILES, send_file

_VIEWS: Final = {
    "/ui": state_list.show_states,
    "/ui/inventory": inventory.show_inventory,
    "/ui/held": locks.show_locks,
    "/ui/state": overview.show_state,
    "/ui/history": overview.show_history,
    "/ui/changes": changes.show_changes,
    "/ui/find": search.show_search,
    "/ui/resource": resource.show_resource,
    "/ui/impact": impact.show_impact,
    "/ui/downstream": downstream.show_downstream,
    "/ui/activity": activity.show_activity,
    "/ui/runs": runs.show_runs,
    "/ui/drift": drift.show_drift,
    "/ui/policies": policies.show_policies,
    "/ui/outputs": outputs.show_outputs,
    "/ui/versions": versions.show_versions,
    "/ui/ask": query.show_query,
}


def blueprint() -> Blueprint:
    """Return the routes of the web UI."""
    routes = Blueprint("web")
    for path, view in _VIEWS.items():
        routes.add_route(route(view), path, methods=["GET"], name=view.__name__)
    routes.add_route(route(query.run_query), "/ui/ask", methods=["POST"], name="run_query")
    sign_in.add_routes(routes)
    routes.add_route(send_file, FILES + "/<name:str>", methods=["GET"])
    return routes
