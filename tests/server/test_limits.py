"""What is stored never breaks a reader, and a refusal names the limit that applies."""

import json
import socket
import subprocess
from http.client import HTTPResponse

import pytest

from tests.support.processes.client import start
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, resource, state
from tests.support.states.readers import marks, pages, query_results

pytestmark = pytest.mark.slow

MASK = "(sensitive value)"
_ATTRIBUTES = "select r.attributes from kl.resources as r where r.state_name = %(name)s"


@pytest.fixture(scope="module")
def server(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as running:
        running.client.timeout = None  # 280 MB take long on a busy machine
        yield running


@pytest.fixture
def backend(server):
    backend = server.backend()
    yield backend
    if backend.delete().is_success:  # the history views would still have it
        server.call("prune_state", state=backend.name, keep="0s", apply=True)


def document(serial, value, *, output=False, **fields):
    """Return a state with a value that is given as JSON."""
    one = instance({"id": "id-1", "big": "VALUE", "copy": "a-secret"}, **fields)
    element = "string" if value.startswith('["') else ["map", "number"]
    kind = "string" if value[0] == '"' else ["list", element]  # unchecked if too deep
    outputs = {"o": {"value": "VALUE", "type": kind}} if output else {}
    whole = state(serial, resource("a", one), outputs=outputs)
    return json.dumps(whole).replace('"VALUE"', value).encode()


def nested(value, levels=900):
    return '{"a":[' * (levels // 2) + value + "]}" * (levels // 2)


@pytest.mark.costly
@pytest.mark.parametrize(
    "value",
    [
        pytest.param(nested, id="deep"),
        pytest.param(lambda n: f'"\\u0000{"<" * 4_200_000}{n}"', id="large"),
        pytest.param(lambda n: f'"{n * 500_000}"', id="long"),
        pytest.param(lambda n: json.dumps(nested(n, 4000)), id="deep in a string"),
        pytest.param(lambda n: "[" + ",".join([f'{{"a":{n}}}'] * 10_000) + "]", id="wide"),
    ],
)
def test_every_reader_copes(server, backend, value):
    for serial in (1, 2):
        backend.post(document(serial, value(str(serial)), output=True)).raise_for_status()
    assert value("2") in backend.get().text
    assert value("2") in server.client.get(f"/v1/outputs/{backend.name}").text
    with server.database.connect("kl_query") as analyst:
        for query, rows in query_results(analyst):
            assert len(rows) < 5_000_000, query
            assert "bytes)#" not in rows, query
    for url, page in pages(server):
        assert len(page) < 900_000, url
    env = {"KL_DATABASE_URL": server.database.conninfo()}
    with start("diff", backend.name, env=env, stdout=subprocess.PIPE) as diff:
        assert b"big" in diff.communicate()[0]
    assert diff.returncode == 0


@pytest.mark.costly
@pytest.mark.parametrize("megabytes", [5, 50, 280])
def test_a_large_attribute_is_abbreviated(server, backend, megabytes):
    size = megabytes * 1_000_000
    backend.post(document(1, f'"{"x" * (size - 2)}"')).raise_for_status()
    shown = {"id": "id-1", "big": f"(abbreviated string: {size} bytes)", "copy": "a-secret"}
    with server.database.connect("kl_query") as analyst:
        assert analyst.execute("select attributes from resources").fetchall() == [(shown,)]
    place = {"state": backend.name, "address": "terraform_data.a"}
    page = server.client.get("/ui/resource", params=place).text
    assert shown["big"] in page
    assert len(page) < 100_000
    revealed = server.client.post("/v1/call/reveal", json=place).json()
    if megabytes < 256:
        assert len(revealed["big"]) == size - 2
    else:
        assert "kl state pull" in revealed["message"]


def test_scrub_reaches_an_abbreviated_object(server, backend):
    backend.post(document(1, f'"{"x" * 4_200_000}"'))
    backend.post(state(2))
    assert server.call("scrub_state", state=backend.name, text="a-secret", apply=True) == []
    assert backend.rows("select attributes ->> 'copy' from kl.resource_history") == [
        ("(scrubbed)",)
    ]


def test_100_levels_are_shown_in_full(backend):
    backend.post(document(1, nested("1", 100)))
    assert backend.rows(_ATTRIBUTES)[0][0]["big"] == json.loads(nested("1", 100))
    backend.post(document(2, nested("[1]", 100)))
    assert "(abbreviated array: 3 bytes)" in str(backend.rows(_ATTRIBUTES))


@pytest.mark.parametrize(
    "value", [nested('"a-secret"'), f'["a-secret","{"x" * 4_200_000}"]'], ids=["deep", "large"]
)
def test_copies_of_an_abbreviated_secret_are_masked(backend, value):
    backend.post(document(1, value, sensitive_attributes=marks("big")))
    assert backend.rows(_ATTRIBUTES) == [({"id": MASK, "big": MASK, "copy": MASK},)]


def test_values_that_jsonb_rejects(backend):
    value = r'["\u0000","sha:1e99999",1e999999,"\\u0000\/u\""]'
    backend.post(document(1, value, output=True, schema_version=None)).raise_for_status()
    query = "select schema_version, attributes -> 'big' from kl.resources"
    assert backend.rows(query) == [(0, [r"\u0000", "sha:1e99999", "1e999999", r'\u0000/u"'])]
    assert value in backend.server.client.get(f"/v1/outputs/{backend.name}").text


def test_nesting_beyond_the_limit_is_refused(server, backend):
    body = f'{{"x":{nested("1", 200_000)}}}'
    paths = ("call/list_states", "call/commit_refresh", "state-engine/state/commit", "query")
    for path in (backend.path, *(f"/v1/{path}" for path in paths)):
        assert server.client.post(path, content=body).status_code == 400, path
    assert "nested too deeply" in backend.post(body.encode()).text


def test_a_refusal_names_the_setting_only_where_it_applies(server):
    routes = [
        ("POST", "/v1/states/s", 1, True),
        ("POST", "/v1/state-engine/state/commit", 1, True),
        ("POST", "/v1/call/commit_refresh", 1, True),
        ("LOCK", "/v1/states/s", 1, False),
        ("POST", "/v1/query", 1, False),
        ("POST", "/v1/call/list_states", 16, False),
        ("POST", "/v1/state-engine/scope/expand", 16, False),
    ]
    with running_server(server.database, KL_MAX_BODY="1m") as small:
        for method, path, mebibytes, is_setting in routes:
            response = small.client.request(method, path, content=b" " * ((mebibytes << 20) + 1))
            assert response.status_code == 413, path
            assert response.json()["details"] == {"limit": mebibytes << 20}
            assert ("KL_MAX_BODY" in response.text) == is_setting, path
        with socket.create_connection(("127.0.0.1", small.client.base_url.port), 50) as client:
            client.sendall(
                b"POST /v1/states/s HTTP/1.1\r\nHost: localhost\r\n"
                b"Content-Length: 9000000000\r\n\r\n"
            )
            response = HTTPResponse(client)
            response.begin()
            assert response.status == 413
            assert b"KL_MAX_BODY" in response.read()
