"""`kl` with the state URL of a slice."""

from tests.support.states.documents import resource, state

A, B = "terraform_data.a", "terraform_data.b"


def test_state_list_lists_the_slice(kl, backend, monkeypatch):
    backend.post(state(1, resource("a"), resource("b")))
    monkeypatch.setenv("KL_STATE_URL", backend.slice("a", A).address)
    assert kl("state", "list").lines == [A]
    assert kl("state", "list", B).lines == []
    assert kl("state", "list", "-state", backend.name).lines == [A, B]


def test_an_empty_slice_in_the_url_is_an_error(kl, backend, monkeypatch):
    backend.post(state(1, resource("a")))
    monkeypatch.setenv("KL_STATE_URL", f"{backend.address}?slice=")
    done = kl("state", "pull")
    assert done.exit_code != 0
    assert "?slice=" in done.err
