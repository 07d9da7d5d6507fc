"""Every function and route refuses a limited token, unless it is listed here.

A new function or route fails these tests until it checks a permission, or is added to a list.
"""

import uuid
from contextlib import suppress

import pytest

from pyengine import db
from pyengine.errors import KilolockError
from tests.support.servers.routes import routes
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.variant

STATE, MINE, RUN = "walk/app", "terraform_data.mine", str(uuid.uuid4())
SECRET, THEIRS = "planted-secret", "theirs"

# They describe the caller or their own arguments.
HARMLESS = {
    "address_path", "capabilities", "check_health", "checked_caller", "touch_token",
    "like_patterns", "unqualified_name", "sign_out", "describe_caller",
}  # fmt: skip
# They read through views, which check the caller only once there is a row.
FILTERED = {
    "find_resources", "output_consumers", "search_resources", "list_drift", "last_refreshes",
    "inventory_at", "inventory_gaps", "list_findings",
}  # fmt: skip
VIEW = {
    "blast_radius", "changed_modules", "count_resources", "dependencies_of", "dependency_graph",
    "diff_versions", "holders_of", "list_current_drift",
    "list_deleted_states", "list_resources", "list_states", "list_tags", "raw_state",
    "require_query", "resource_at", "resource_timeline", "resources_at", "state_history",
    "state_id", "state_status", "version_author", "version_no", "blast_radius_across_states",
    "locate_resources", "object_users", "unsearched_states", "list_policies",
    "incomplete_notices", "count_unmanaged", "list_unmanaged", "list_unmanaged_rules",
    "namesakes", "unmanaged_gaps", "has_hidden_readers", "hidden_object_users", "list_activity",
    "list_policy_events", "adjacent_changes", "value_authors", "latest_writes",
}  # fmt: skip
SLICE = {
    "admit_apply", "dropped_objects", "once_configured", "forget_dependents",
    "begin_scoped_apply", "force_unlock", "list_resources", "list_slices", "lock_state",
    "read_outputs", "record_state_reads", "slice_access", "state_outline", "stored_providers",
    "unconfigured_resources", "unlock_state", "open_drift", "pending_moves", "settle_moves",
    "record_inventory", "changes_since_review", "current_version_id", "record_apply_result",
    "overlapping_changes", "plan_conflicts", "same_objects", "secret_outputs",
    "drift_news", "reverted_drift", "record_checkout", "last_runs", "clean_commits",
    "moved_away", "later_runs", "turn_holders", "place_evidence", "stored_outputs",
    "differing_inputs", "output_authors", "policy_basis", "record_run_inputs", "unwritten_outputs",
}  # fmt: skip
PUBLIC = (
    "/healthz", "/readyz", "/versionz", "/v1/version", "/v1/openapi.json", "/v1/token",
    "/ui/sign-in",
)  # fmt: skip
BY_TYPE = {
    "text": "anything", "text[]": [MINE], "uuid": RUN, "uuid[]": [], "json": {}, "jsonb": {},
    "boolean": True, "interval": "1 day", "integer": 1, "bigint": 1, "numeric": 1,
}  # fmt: skip
BY_NAME = {
    "state": STATE, "address": MINE, "apply_id": RUN, "version": "current", "from": "v1",
    "to": "v2", "permission": "state:read", "lock_info": lock_info("walk"), "status": "failed",
    "lane": "full-trunk-fallback", "moves": [{"address": MINE, "to": "terraform_data.b"}],
    "want": [{"address_glob": MINE, "mode": "write"}], "changes": [],
}  # fmt: skip


@pytest.fixture(scope="module")
def backend(guarded):
    backend = guarded.server.backend(STATE)
    marks = [[{"type": "get_attr", "value": "key"}]]
    for serial in (1, 2):
        secret = f"{SECRET}-{serial}"
        theirs = instance({"key": secret}, sensitive_attributes=marks, dependencies=[MINE])
        outputs = {THEIRS: {"value": secret, "type": "string", "sensitive": True}}
        document = state(serial, resource("mine"), resource(THEIRS, theirs), outputs=outputs)
        assert backend.post(document).is_success
    backend.slice("mine", MINE)
    run = {"apply_id": RUN, "lane": "full-trunk-fallback", "slice": "rest", "actor": "ann"}
    guarded.server.call("begin_scoped_apply", state=STATE, **run)
    before = backend.get().content
    yield backend
    assert backend.get().content == before


def walk_functions(guarded, token, slice_name):
    """Return the responses that are not a refusal."""
    (version, *_) = guarded.server.call("state_history", state=STATE)
    values, responses = BY_NAME | {"slice": slice_name}, {}
    for name, arguments in guarded.server.rows("select name, arguments from kl.functions"):
        body = {
            each["name"]: values.get(each["name"], BY_TYPE.get(each["type"]))
            for each in arguments
            if each["required"] or each["name"] in ("state", "slice", "apply_id")
        }
        if name == "raw_state":
            body = {"version": {"version_id": version["version_id"]}}
        if name in ("record_state_reads", "place_evidence"):
            body["reads"] = []
        if name in ("changes_since_review", "overlapping_changes"):
            body["objects"] = [{"address": f"terraform_data.{THEIRS}"}]
        if name == "same_objects":
            body |= {"objects": [], "others": []}
        if name == "record_apply_result":
            body |= {"result": "stopped", "info": {"invocation": RUN}}
        if name == "unlock_state":
            body["lock_id"] = BY_NAME["lock_info"]["ID"]
        if name == "unconfigured_resources":
            body["addresses"] = []
        responses[name] = guarded.request(token, "POST", f"/v1/call/{name}", json=body)
    assert len(responses) > 80
    return {name: each for name, each in responses.items() if each.status_code != 403}


def walk_routes(guarded, token, slice_name=None):
    """Return the responses that are not a refusal. Each request is valid for its route."""
    responses = {}
    for method, route in routes():
        if route == "/" or route.startswith((*PUBLIC, "/ui/files/", "/v1/call/")):
            continue
        params = {"slice": slice_name} if slice_name else {}
        body = lock_info("walk") if "lock" in f"{method}{route}".lower() else state(3)
        if route.startswith("/v1/state-engine/"):
            body = BY_NAME | {"moves": None, "base_serial": 2, "delta": {}}
        elif route.endswith("/query"):
            body = {"sql": "select * from resources"}
        elif route == "/v1/plan-values":
            body = {"state": STATE, "slice": slice_name or ""}
        elif route == "/v1/check":
            body = {"plans": [{"state": STATE, "slice": slice_name or ""}]}
        elif route == "/v1/admin/quota/check":
            body = {"state_name": STATE}
        elif route.startswith("/ui") and route != "/ui/inventory":  # that refuses unknown filters
            params = {"name": STATE, "state": STATE, "address": f"terraform_data.{THEIRS}"}
        responses[f"{method} {route}"] = guarded.request(
            token,
            method,
            route.format(name=STATE, apply_id=RUN),
            params=params,
            json=None if method in ("GET", "DELETE") else body,
            headers={"Cookie": f"kilolock_token={token}"},
        )
    assert len(responses) > 50
    return {name: each for name, each in responses.items() if each.status_code != 403}


def unexpected(responses, allowed):
    return {name: each.text[:200] for name, each in responses.items() if name not in allowed}


def showing(responses, *words):
    return [name for name, each in responses.items() if any(word in each.text for word in words)]


@pytest.mark.usefixtures("backend")
def test_functions_with_state_view(guarded):
    responses = walk_functions(guarded, guarded.token("state:view"), "")
    assert unexpected(responses, HARMLESS | FILTERED | VIEW) == {}
    assert {name for name, each in responses.items() if each.is_success} >= VIEW
    assert "raw_state" in showing(responses, "(sensitive value)")
    assert showing(responses, SECRET) == []


@pytest.mark.usefixtures("backend")
def test_routes_with_state_view(guarded):
    responses = walk_routes(guarded, guarded.token("state:view"))
    allowed = {
        *(f"GET {path}" for _, path in routes() if path.startswith("/ui") and path.count("/") < 3),
        "GET /v1/state-engine/capabilities",
        "POST /v1/query",
    } - {"GET /ui/sign-in"}
    assert unexpected(responses, allowed | {"POST /ui/ask"}) == {}
    assert {name for name, each in responses.items() if each.is_success} == allowed
    assert showing(responses, SECRET) == []


@pytest.mark.usefixtures("backend")
@pytest.mark.parametrize("limit", ["state_prefix", "environment"])
def test_state_view_stays_within_its_limit(guarded, limit):
    guarded.server.call("create_environment", workspace="default", name=limit)
    token = guarded.token("state:view", **{limit: f"default/{limit}"})
    responses = walk_functions(guarded, token, "") | walk_routes(guarded, token)
    assert showing(responses, SECRET, THEIRS, STATE) == []
    assert not [name for name in responses if name.endswith(("query", "/ask"))]


@pytest.mark.usefixtures("backend")
@pytest.mark.parametrize(
    "asked",
    [
        "mine",
        "rest",
        "",
        None,
    ],
)
def test_functions_with_a_slice_token(guarded, asked):
    token = guarded.token("state:read", "state:write", slice="mine")
    responses = walk_functions(guarded, token, asked)
    own = {"mine": SLICE, None: {"list_slices"}}.get(asked, set())
    for_any_reader = {"require_access", "list_policies", "unreviewed_changes"}
    assert unexpected(responses, HARMLESS | FILTERED | own | for_any_reader) == {}
    assert {name for name, each in responses.items() if each.is_success} >= own
    assert all(responses[name].json() == [] for name in FILTERED & responses.keys())
    assert showing(responses, SECRET, THEIRS) == []


@pytest.mark.usefixtures("backend")
@pytest.mark.parametrize("asked", ["rest", None])
def test_routes_with_a_slice_token(guarded, asked):
    token = guarded.token("state:read", "state:write", slice="mine")
    responses = walk_routes(guarded, token, asked)
    assert "true" not in responses.pop("GET /v1/state-engine/capabilities").text
    assert responses.pop("POST /v1/admin/quota/check").is_success  # a constant, for any reader
    if asked:  # no token can delete a slice here
        assert responses.pop("DELETE /v1/states/{name}").status_code == 400
    assert unexpected(responses, ()) == {}


@pytest.mark.costly
@pytest.mark.usefixtures("backend")
@pytest.mark.parametrize(
    ("permissions", "slice_name", "hidden"),
    [
        (["metrics:read"], None, [SECRET, THEIRS]),
        (["outputs:read"], None, [f"terraform_data.{THEIRS}", f"{SECRET}-1", "sensitive_attrib"]),
        (["state:view"], None, [SECRET]),
        (["state:read"], None, []),
        (["state:read", "state:write"], "mine", [SECRET, THEIRS]),
    ],
    ids=["metrics", "outputs", "view", "read", "slice"],
)
def test_grants_for_other_states_add_nothing(guarded, permissions, slice_name, hidden):
    environment = f"other-{uuid.uuid4()}"
    guarded.server.call("create_environment", workspace="default", name=environment)
    here = {"permissions": permissions, "state_prefix": "walk/", "slice": slice_name}
    elsewhere = [
        {"permissions": ["admin"], "state_prefix": "other/"},
        {"permissions": ["admin"], "environment": f"default/{environment}"},
    ]

    def walk(grants):
        token = guarded.server.call("create_token", name="walk", grants=grants)[0]["token"]
        return walk_functions(guarded, token, "") | walk_routes(guarded, token)

    alone, others, both = walk([here]), walk(elsewhere), walk([elsewhere[0], here, elsewhere[1]])
    assert unexpected(both, alone | others) == {}
    succeeded = [{name for name in each if each[name].is_success} for each in (alone, others, both)]
    assert succeeded[2] == succeeded[0] | succeeded[1]
    assert showing(both, *hidden) == []
    assert showing(others, SECRET, THEIRS) == []


@pytest.mark.usefixtures("backend")
@pytest.mark.parametrize("more", [[], [{"permissions": ["outputs:read", "state:write"]}]])
def test_views_have_no_rows_for_a_slice_token(guarded, more):
    grants = [{"permissions": ["state:read"], "slice": "mine"}, *more]
    token = guarded.server.call("create_token", name="walk", grants=grants)[0]["token"]
    conn = guarded.server.kl_server
    views = guarded.server.rows("select viewname from pg_views where schemaname = 'kl'")
    filled = set()
    for (name,) in views:
        with suppress(KilolockError), db.translated(), conn.transaction():
            conn.execute("select set_config('kl.token', %s, true)", (token,))
            filled |= {name for _ in conn.execute(f"table kl.{name}")}
    lists_of_types = {"reporting_fields", "shared_parents", "tolerated_fields"}
    lists_of_types |= {"examined_providers", "independent_types"}
    assert filled == {"error_codes", "functions", "installation"} | lists_of_types
