"""What clients and analysts ask of aged_estate.py, grouped by what may make its cost grow."""

from collections.abc import Callable
from typing import Final

from tests.support.estates.aged_estate import APP, AUTHOR, NETWORK, TEAM, VPC, VPC_ID, Team
from tests.support.estates.measuring import fill_cache
from tests.support.servers.service import Server
from tests.support.states.documents import lock_info

Work = Callable[[Server], object]

_OWN: Final = f"state_name = '{NETWORK}'"
_LAST_WEEK: Final = "now() - interval '7 days'"
_RESOURCE: Final = f"state={NETWORK}&address={VPC}"


def _pages(*paths: str) -> dict[str, Work]:
    def page(path: str) -> Work:
        return lambda server: server.client.get(path).raise_for_status()

    return {path.replace(f"{TEAM}/", ""): page(path) for path in paths}


def _calls(*functions: str, **arguments: object) -> dict[str, Work]:
    def call(function: str) -> Work:
        return lambda server: server.call(function, **arguments)

    return {f"{function}({', '.join(arguments)})": call(function) for function in functions}


def _queries(sources: dict[str, str], columns: str = "*") -> dict[str, Work]:
    """Each source is what follows "from". It must have a row: no rows could be a cheap mistake."""

    def query(source: str) -> Work:
        def run(server: Server) -> None:
            sql = f"select {columns} from {source}"
            response = server.client.post("/v1/query", json={"sql": sql})
            assert response.is_success, response.text
            assert response.json()["rows"] not in ([], [[0]]), sql

        return run

    return {f"SQL: {name}": query(source) for name, source in sources.items()}


def _lock_and_unlock(server: Server) -> None:
    backend, lock = server.backend(NETWORK), lock_info("measured")
    backend.lock(lock).raise_for_status()
    backend.unlock(lock).raise_for_status()


def _upload(server: Server) -> None:
    backend = server.backend(NETWORK)
    document = backend.get().json()
    document["serial"] += 1
    document["resources"][1]["instances"][0]["attributes"]["description"] = str(document["serial"])
    backend.post(document).raise_for_status()
    fill_cache(server.superuser)


def _refresh(server: Server) -> None:
    Team(server).refresh(NETWORK)
    fill_cache(server.superuser)


def _rebuild_cache(server: Server) -> None:
    server.rows("select kl.reset_cache(%(name)s)", name=NETWORK)
    fill_cache(server.superuser)


# The present of one state, or its last week. Neither age nor other states may add to the cost.
ONE_STATE: Final = {
    "read": lambda server: server.backend(NETWORK).get().raise_for_status(),
    **_calls("state_status", "list_findings", "list_drift", "last_refreshes", state=NETWORK),
    **_calls("state_history", "list_apply_runs", state=NETWORK, limit=10),
    **_calls("object_users", "hidden_object_users", state=NETWORK, addresses=[VPC]),
    **_calls("unsearched_states", state=NETWORK),
    **_calls("locate_resources", text=VPC_ID),
    **_pages(
        "/healthz",
        "/ui/held",
        f"/ui/find?state={NETWORK}",
        f"/ui/impact?{_RESOURCE}",
        f"/ui/drift?state={NETWORK}",
        f"/ui/outputs?state={NETWORK}",
        f"/ui/downstream?state={NETWORK}&address=output.id",
    ),
    **_queries(
        {
            "references of a state": f"resource_references where state_name = '{APP}'",
            "freshness of a state": f"freshness where {_OWN}",
            "findings of a state": f"findings where {_OWN}",
            "providers of a state": f"provider_versions where {_OWN}",
            "root module of a state": f"root_modules where {_OWN}",
            "blast radius": f"blast_radius('{NETWORK}', '{VPC}')",
            "resources at a date": f"resources_at('{NETWORK}', {_LAST_WEEK})",
            "inventory of a state at a date": f"inventory_at({_LAST_WEEK}) where {_OWN}",
            "diff since a date": f"diff_versions('{NETWORK}', {_LAST_WEEK})",
        }
    ),
    **_queries({"inventory of a state": f"inventory where {_OWN}"}, "address, attributes, region"),
    "lock and unlock": _lock_and_unlock,
    "refresh": _refresh,
    "upload": _upload,
}

# The first page of the activity of all states. The same rule holds.
ACTIVITY: Final = {
    **_pages("/ui/activity"),
    **_calls("list_activity", limit=20),
    **_calls("list_activity", prefix=TEAM, limit=20),
    **_calls("list_activity", author=AUTHOR, limit=20),
}

# The present of all states, or their last week. Only more states may add to the cost.
ALL_STATES: Final = {
    **_calls("list_states", "list_findings", "list_drift", "last_refreshes", "health_checks"),
    **_calls("stale_states", older_than="1 day"),
    **_pages(
        "/metrics",
        "/ui",
        "/ui/inventory",
        "/ui/runs",
        "/ui/drift",
        "/ui/policies",
        "/ui/outputs",
        "/ui/versions",
        "/ui/find?q=vpc",
        f"/ui/find?q={VPC_ID}",
    ),
    **_queries(
        {
            "inventory": "inventory where region = 'eu-west-1'",
            "owner of an ID": f"inventory where resource_id = '{VPC_ID}'",
            "references": "resource_references",
            "freshness": f"freshness where last_apply_at > {_LAST_WEEK}",
            "inventory at a date": f"inventory_at({_LAST_WEEK})",
            "changes of a week": f"resource_changes where created_at > {_LAST_WEEK}",
            "versions of a week": f"state_versions where created_at > {_LAST_WEEK}",
            "apply runs of a week": f"apply_runs where started_at > {_LAST_WEEK}",
            "refreshes of a week": f"refresh_runs where started_at > {_LAST_WEEK}",
            "events of a week": f"events where occurred_at > {_LAST_WEEK}",
        },
        columns="count(*)",
    ),
    **_queries({"latest changes": "resource_changes order by created_at desc limit 20"}),
}

# The history of one state, of which a page shows up to 200 changes. Only its own changes may add to
# the cost: neither other states, nor refreshes that found nothing.
HISTORY: Final = {
    **_calls("resource_timeline", state=NETWORK, address=VPC),
    **_pages(
        f"/ui/state?name={NETWORK}",
        f"/ui/history?name={NETWORK}",
        f"/ui/changes?name={NETWORK}",
        f"/ui/resource?{_RESOURCE}",
    ),
    **_queries(
        {
            "changes of a state": f"resource_changes where {_OWN}",
            "objects that a state ever had": f"resource_history where {_OWN}",
            "past inventory of a state": f"inventory_history where {_OWN}",
            "events of a state": f"events where {_OWN}",
            "runs of a state": f"apply_runs where {_OWN}",
        }
    ),
    "rebuilding the cache": _rebuild_cache,
}
