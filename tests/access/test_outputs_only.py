"""The document with only outputs never passes for a state."""

import pytest

from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import resource, state

OUTPUTS = {"vpc": {"value": "vpc-1", "type": "string"}}
READ, WRITE, READ_OUTPUTS = (
    {"permissions": [name]} for name in ("state:read", "state:write", "outputs:read")
)
APPS, MINE = {"state_prefix": "apps/"}, {"slice": "mine"}


@pytest.fixture(scope="module")
def guarded(newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        made = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {made.token('admin')}"
        for name in ("apps/web", "global/net"):
            backend = server.backend(name)
            backend.post(state(7, resource("mine"), resource("theirs"), outputs=OUTPUTS))
            backend.slice("mine", "terraform_data.mine")
            backend.slice("theirs", "terraform_data.theirs")
        yield made


def token(guarded, *grants):
    return guarded.server.call("create_token", name="t", grants=grants)[0]["token"]


def read(guarded, grants, path):
    """Return what a token with outputs:read and more grants gets."""
    response = guarded.request(token(guarded, READ_OUTPUTS, *grants), "GET", path)
    if response.status_code == 403:
        assert "state:read" in response.json()["message"]
        return "refused"
    return "state" if response.raise_for_status().json()["resources"] else "outputs"


@pytest.mark.parametrize(
    ("grants", "name", "expected"),
    [
        ([], "apps/web", "outputs"),
        ([WRITE], "apps/web", "refused"),
        ([WRITE], "apps/web?slice=mine", "refused"),
        ([WRITE], "apps/unwritten", "refused"),
        ([WRITE | APPS], "apps/web", "refused"),
        ([WRITE | APPS], "global/net", "outputs"),
        ([WRITE | APPS, READ | APPS], "apps/web", "state"),
        ([WRITE, READ | APPS], "global/net", "refused"),
        ([WRITE | MINE], "apps/web?slice=mine", "refused"),
        ([WRITE | MINE], "apps/web?slice=theirs", "outputs"),
        ([WRITE | MINE], "apps/web", "outputs"),
        ([WRITE, READ | MINE], "apps/web?slice=mine", "state"),
        ([WRITE, READ | MINE], "apps/web?slice=theirs", "refused"),
        ([WRITE, READ | MINE], "apps/web", "refused"),
    ],
)
def test_a_writer_gets_the_state_or_nothing(guarded, grants, name, expected):
    assert read(guarded, grants, f"/v1/states/{name}") == expected


@pytest.mark.parametrize("grants", [[], [READ | APPS], [READ | MINE]])
@pytest.mark.parametrize(
    "path",
    [
        "/v1/states/global/net?version=current",
        "/v1/states/global/net?version=v1",
        "/v1/states/global/net?version=current&slice=theirs",
    ],
)
def test_an_export_is_complete_or_refused(guarded, grants, path):
    assert read(guarded, grants, path) == "refused"


def test_a_slice_token_exports_its_slice(guarded):
    assert read(guarded, [READ | MINE], "/v1/states/apps/web?version=current&slice=mine") == "state"


def test_a_reader_of_outputs_is_refused_while_slices_disagree(guarded):
    whole = guarded.server.backend("apps/split")
    whole.post(state(1, resource("mine"), outputs=OUTPUTS)).raise_for_status()
    mine = whole.slice("mine", "terraform_data.mine")
    document = mine.get().json()
    other = {"vpc": {"value": "vpc-2", "type": "string"}}
    mine.post(document | {"serial": document["serial"] + 1, "outputs": other}).raise_for_status()

    reader = token(guarded, READ_OUTPUTS)
    refused = guarded.request(reader, "GET", "/v1/states/apps/split")
    assert refused.status_code == 400
    assert "different values for the output vpc" in refused.json()["message"]
    own = guarded.request(reader, "GET", "/v1/states/apps/split?slice=mine")
    assert own.json()["outputs"] == other
    assert whole.get("current").json()["outputs"] == OUTPUTS


def test_a_writer_still_reads_the_outputs(guarded):
    writer = token(guarded, WRITE, READ_OUTPUTS)
    assert guarded.request(writer, "GET", "/v1/outputs/apps/web?output=vpc").json() == "vpc-1"


@pytest.mark.parametrize("name", ["apps/web", "apps/web?slice=mine"])
def test_the_outputs_are_older_than_the_state(guarded, name):
    path = f"/v1/states/{name}"
    outputs = guarded.request(token(guarded, READ_OUTPUTS), "GET", path).json()
    assert outputs["serial"] == 0
    assert guarded.server.client.get(path).json()["serial"] > 0
    assert guarded.server.client.post(path, json=outputs).status_code == 409
