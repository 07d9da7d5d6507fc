"""The users of an object, for tokens with few permissions."""

from tests.support.states.documents import instance, resource, state

ID = "0f3c8e5a-7a0e-4c1d-9a55-1d2f3b4c5d6e"


def test_a_token_finds_the_users_that_it_may_view(guarded):
    for name, attribute in (("used/owner", "id"), ("used/user", "of"), ("unseen/user", "of")):
        document = state(1, resource("a", instance({attribute: ID})))
        guarded.server.backend(name).post(document).raise_for_status()
    token = guarded.token("state:read", state_prefix="used/")

    def call(function, name):
        return guarded.request(token, "POST", f"/v1/call/{function}", json={"state": name})

    assert [row["state_name"] for row in call("object_users", "used/owner").json()] == ["used/user"]
    assert call("unsearched_states", "used/owner").json() == [
        {"state_name": None, "reason": "not visible to this caller"}
    ]
    assert call("object_users", "unseen/user").status_code == 403


def test_a_token_that_cannot_view_still_deletes(guarded, kl, monkeypatch):
    backend = guarded.server.backend()
    backend.post(state(1)).raise_for_status()
    monkeypatch.setenv("KL_STATE_URL", f"{guarded.server.url}/v1/states/{backend.name}")
    monkeypatch.setenv("KL_TOKEN", guarded.token("state:write"))
    done = kl("delete", backend.name, "-yes")
    assert done.exit_code == 0
    assert "could not list the states that depend on" in done.err
