"""Unmanaged objects belong to a whole environment, so a narrower caller learns nothing of them."""

from uuid import uuid4

import pytest

from tests.support.clouds.listing import ACCOUNT, LOGS, REGION, found, log_group, run_listing
from tests.support.states.findings import AWS, Team

READS = ("list_unmanaged", "count_unmanaged", "unmanaged_gaps", "list_unmanaged_rules")
NAME = "hand-made-k7"


@pytest.fixture(scope="module")
def state(guarded):
    """A state in the environment default/listed, which has an unmanaged object and a rule."""
    server = guarded.server
    prefix = server.call("create_environment", workspace="default", name="listed")
    server.call("create_environment", workspace="default", name="unlisted")
    team = Team(server.backend(f"{prefix}/app"))
    team.apply(log_group("app"))
    team.backend.slice("mine", f"{LOGS}.app")
    run_listing(team.backend, found(LOGS, "app", NAME))
    server.call("ignore_unmanaged", name="other", reason=NAME, environment="default/listed")
    yield team.backend.name
    server.superuser.execute(
        "select pg_advisory_xact_lock(kl_internal.filler_key(id)) from kl_internal.states;"
        " select kl_internal.delete_states(id) from kl_internal.environments where name = 'listed'"
    )


def call_all(guarded, token, state):
    """Return the response of each function."""
    run = {"state": state, "run_id": str(uuid4())}
    listing = run | {"provider": AWS}
    rule = {"name": "hand-*", "environment": "default/listed"}
    calls = {name: {"environment": "default/listed"} for name in READS} | {
        "needs_listing": listing,
        "begin_listing": listing | {"account": ACCOUNT, "region": REGION, "types": []},
        "record_failed_listing": listing,
        "record_listing": run | {"account": ACCOUNT, "lists": []},
        "unmanaged_news": {"state": state},
        "mark_unmanaged_announced": {"state": state, "objects": []},
        "ignore_unmanaged": rule | {"reason": "a guess"},
        "remove_unmanaged_rule": rule,
    }
    return {
        name: guarded.request(token, "POST", f"/v1/call/{name}", json=body)
        for name, body in calls.items()
    }


def allowed(responses):
    assert {each.status_code for each in responses.values()} <= {200, 403}
    return {name for name, each in responses.items() if each.is_success}


@pytest.mark.parametrize(
    "limit", [{"state_prefix": "app"}, {"slice": "mine"}, {"environment": "default/unlisted"}]
)
def test_a_narrower_token_is_refused(guarded, state, limit):
    token = guarded.token("state:read", "state:write", **limit)
    assert allowed(call_all(guarded, token, state)) == set()
    anywhere = guarded.request(token, "POST", "/v1/call/list_unmanaged", json={})
    page = guarded.request(token, "GET", "/ui/drift", headers={"Cookie": f"kilolock_token={token}"})
    assert NAME not in anywhere.text + page.text
    assert page.is_success or "slice" in limit


def test_each_permission_for_the_whole_environment(guarded, state):
    def call_with(*permissions):
        return call_all(guarded, guarded.token(*permissions, environment="default/listed"), state)

    viewed = call_with("state:view")
    assert allowed(viewed) == set(READS)
    assert NAME in viewed["list_unmanaged"].text

    written = call_with("state:write")
    assert allowed(written) == {"ignore_unmanaged", "remove_unmanaged_rule"}
    assert written["ignore_unmanaged"].json() is None

    both = call_with("state:read", "state:write")
    assert allowed(both) == set(both)
    assert both["ignore_unmanaged"].json() == 1


@pytest.mark.usefixtures("state")
@pytest.mark.parametrize(("environment", "has_rows"), [("listed", True), ("unlisted", False)])
def test_an_analyst_sees_only_their_environments(guarded, environment, has_rows):
    login = f"kl_test_{uuid4().hex}"
    with guarded.server.database.rolled_back("postgres") as conn:
        conn.execute(f"create role {login} in role kl_analyst".encode())
        conn.execute("select kl.limit_analyst(%s, %s)", (login, [f"default/{environment}"]))
        conn.execute(f"set local session authorization {login}".encode())
        for view in ("unmanaged", "listings", "listing_gaps", "unmanaged_rules"):
            # The cast would fail with a value in its message, if it saw the row.
            probe = "true" if has_rows else "environment::integer > 0"
            rows = conn.execute(f"select from kl.{view} where {probe}".encode()).fetchall()
            assert bool(rows) == has_rows


@pytest.mark.variant
def test_a_refresh_says_that_its_token_may_not_list(guarded, state, kl, monkeypatch):
    monkeypatch.setenv("KL_STATE_URL", f"{guarded.server.url}/v1/states/{state}")
    monkeypatch.setenv("KL_TOKEN", guarded.token("state:read", "state:write", state_prefix="app"))
    done = kl("refresh", "-unmanaged")
    assert done.exit_code == 1
    assert done.err.splitlines()[-1].startswith(
        "kl: forbidden: the refresh has run, but -unmanaged"
    )
    assert NAME not in done.err
