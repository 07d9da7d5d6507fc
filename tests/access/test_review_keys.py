"""Who gets the keys of a review file's digests."""

import pytest

from tests.support.states.documents import ENCRYPTED, resource, state


def request_key(guarded, token, name, slice_name=""):
    body = {"review_id": "r", "states": [name], "slices": [slice_name]}
    return guarded.request(token, "POST", "/v1/call/review_keys", json=body)


@pytest.mark.parametrize(
    ("options", "slice_name", "status"),
    [
        ("--permission=state:read", "", 200),
        ("--permission=state:view", "", 403),
        ("--permission=outputs:read", "", 403),
        ("--permission=state:read --state-prefix=other/", "", 403),
        ("--permission=state:read --slice=mine", "mine", 200),
        ("--permission=state:read --slice=mine", "theirs", 403),
        ("--permission=state:read --slice=mine", "", 403),
    ],
)
def test_only_a_reader_of_the_secrets_gets_a_key(guarded, kld, options, slice_name, status):
    backend = guarded.server.backend()
    backend.post(state(1, resource("mine"), resource("theirs"))).raise_for_status()
    backend.slice("mine", "terraform_data.mine")
    backend.slice("theirs", "terraform_data.theirs")
    token = kld("token", "create", "planner", *options.split())
    assert request_key(guarded, token, backend.name, slice_name).status_code == status


def test_each_review_state_and_slice_has_its_own_key(service):
    wanted = {"states": ["a", "ab", "a"], "slices": ["", "", "b"]}
    rows = service.call("review_keys", review_id="first", **wanted)
    rows += service.call("review_keys", review_id="second", **wanted)
    assert len({row["key"] for row in rows}) == 6


def test_a_key_does_not_depend_on_the_contents_of_its_state(service, backend):
    before = service.call("review_keys", review_id="r", states=[backend.name])
    backend.post(ENCRYPTED).raise_for_status()
    assert service.call("review_keys", review_id="r", states=[backend.name]) == before
