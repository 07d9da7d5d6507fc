"""A state prefix ends at a boundary of the name."""

import json
import uuid

import pytest

from tests.support.states.documents import resource, state

NAMES = ("shop", "shop/prod", "shop/prod/eu", "shop/production", "shop-old", "shopping/prod")


@pytest.fixture(scope="module")
def team(guarded):
    team = uuid.uuid4().hex
    for name in NAMES:
        guarded.server.backend(f"{team}/{name}").post(state(1, resource())).raise_for_status()
        guarded.server.call("set_tag", state=f"{team}/{name}", tag="with-an-event")
    return team


def covered(guarded, team, token):
    """Return the names that a token may download. Every listing must have the same."""
    found = {
        name
        for name in NAMES
        if guarded.request(token, "GET", f"/v1/states/{team}/{name}").is_success
    }
    with guarded.server.database.connect("kl_server") as conn:
        conn.execute("select set_config('kl.token', %s, false)", [token])
        for source in ("states", "resources", "events", "activity", "list_activity()"):
            rows = conn.execute(f"select state_name from kl.{source}".encode())
            listed = {name.removeprefix(f"{team}/") for (name,) in rows}
            assert listed == found, source
    return found


@pytest.mark.parametrize(
    ("prefix", "expected"),
    [
        ("shop", {"shop", "shop/prod", "shop/prod/eu", "shop/production"}),
        ("shop/", {"shop/prod", "shop/prod/eu", "shop/production"}),
        ("shop/prod", {"shop/prod", "shop/prod/eu"}),
        ("sho", set()),
    ],
)
@pytest.mark.parametrize("environment", [{}, {"environment": "default/default"}])
def test_a_token(guarded, team, prefix, expected, environment):
    token = guarded.token("state:read", state_prefix=f"{team}/{prefix}", **environment)
    assert covered(guarded, team, token) == expected


@pytest.mark.variant
def test_the_grant_of_a_rule(guarded, team, issuer, kld):
    rule = ("rule", "create", team, "--issuer", issuer.url, "--audience=kl", "--claim=sub=job")
    assert kld(*rule, f"--grant=state:read state-prefix={team}/shop/prod") == f"created rule {team}"
    body = {"rule": team, "id_token": issuer.sign("kl")}
    token = guarded.server.client.post("/v1/token", json=body).json()["token"]
    assert covered(guarded, team, token) == {"shop/prod", "shop/prod/eu"}


@pytest.mark.parametrize("prefix", ["shop-", "shop_", "shop/*", "shop\x03"])
def test_a_prefix_that_seems_to_match_more_is_refused(kld, prefix):
    said = kld("token", "create", "x", "--permission=state:read", f"--state-prefix={prefix}")
    assert "a state prefix must end at a slash" in said


def test_a_stored_grant_keeps_its_meaning(guarded, team, kld):
    token = guarded.token("state:read", name=f"old-{team}")
    grants = [{"permissions": ["state:read"], "state_prefix": f"{team}/shop"}]
    update = "update kl_internal.tokens set grants = %(grants)s where name = %(name)s returning 1"
    guarded.server.rows(update, grants=json.dumps(grants), name=f"old-{team}")
    assert covered(guarded, team, token) == set(NAMES)
    guarded.token("state:read", state_prefix=f"{team}/net")
    listing = kld("token", "list").split()
    assert f"{team}/shop*" in listing
    assert f"{team}/net" in listing
