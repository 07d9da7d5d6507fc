"""/v1/openapi.json describes every route that it can, and the server answers as described."""

import json
import os
from typing import Any
from urllib.parse import quote, urlencode

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from server.api.openapi import describe
from tests.support.servers.routes import routes
from tests.support.servers.service import Server, running_server
from tests.support.states.documents import resource, state
from tests.support.states.strategies import texts

REQUESTS = int(os.environ.get("KL_TEST_REQUESTS", "50"))  # for each operation
OUTPUTS = {"o": {"value": 1.5, "type": "number"}}
# They replace random values now and then, so that requests come further than the first check.
REAL = {
    "address": "terraform_data.a",
    "addresses": ["terraform_data.a"],
    "from": "v1",
    "to": "current",
    "version": "current",
    "slice": "a",
    "limit": 3,
    "base_serial": 1,
    "sql": "select r.address, 1 from resources as r",
}
Texts = dict[str, str]
PARAMETERS = (*REAL, "ID", "module", "name", "q", "question", "skip", "state", "type")


@pytest.fixture(scope="module")
def service(newest_cluster):
    """Random requests leave rows that tests on the shared server do not expect."""
    with newest_cluster.clone() as database, running_server(database) as server:
        yield server


@pytest.mark.slow
def test_every_public_function_is_described_from_its_comment(service: Server) -> None:
    paths = service.client.get("/v1/openapi.json").json()["paths"]
    public = service.as_kl_server("select f.name from kl.functions as f where not f.is_private")
    calls = {path for path in paths if path.startswith("/v1/call/")}
    assert calls == {f"/v1/call/{name}" for (name,) in public}
    for path, item in paths.items():
        for method, operation in item.items():
            assert operation["summary"], f"{method} {path}"
    described = {(method.upper(), path) for path, item in paths.items() for method in item}
    itself = {("POST", "/v1/call/{function}"), ("GET", "/v1/openapi.json")}
    assert {*routes()} - described == _others() | itself


@pytest.mark.costly
def test_whatever_is_sent_is_answered_as_described(service: Server) -> None:
    import schemathesis  # it takes a second, which the quick tests need not pay
    from schemathesis.specs.openapi.checks import (
        response_schema_conformance,
        status_code_conformance,
    )

    # The published description leaves out the private functions, but a client can call them, too.
    [(functions,)] = service.as_kl_server("select json_agg(f) from kl.functions as f")
    description: Any = schemathesis.openapi.from_dict(describe(functions))
    description.config.update(base_url=service.url)
    real = _real_values(service)
    for operation in description.get_all_operations():

        @given(case=operation.ok().as_strategy(), use=st.sets(st.sampled_from(sorted(real))))
        @settings(
            max_examples=REQUESTS,
            deadline=None,
            phases=[Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        def send(case: schemathesis.Case, use: set[str]) -> None:
            for part in (case.query, case.path_parameters, case.body):
                if isinstance(part, dict):
                    part.update({name: real[name] for name in use & part.keys()})
            answer = case.call()
            assert answer.status_code < 500, (case.path, answer.text)
            case.validate_response(
                answer, checks=[status_code_conformance, response_schema_conformance]
            )

        send()


@pytest.mark.costly
def test_whatever_is_sent_elsewhere_is_answered(service: Server) -> None:
    real = {name: str(value) for name, value in _real_values(service).items()}
    values = texts | st.sampled_from(sorted(real.values()))
    parameters = st.builds(
        lambda given, use: given | {name: real[name] for name in use},
        st.dictionaries(st.sampled_from(PARAMETERS), values),
        st.sets(st.sampled_from(sorted(real))),
    )

    @given(
        route=st.sampled_from(sorted(_others())),
        name=values | st.just(real["name"]),
        sent=parameters,
        form=parameters,
        is_json=st.booleans(),
    )
    @settings(max_examples=60 * REQUESTS, phases=[Phase.generate])
    def send(route: tuple[str, str], name: str, sent: Texts, form: Texts, *, is_json: bool) -> None:
        path = route[1].replace("{name}", quote(name, safe="", errors="surrogatepass"))
        url = f"{path}?{urlencode(sent, errors='surrogatepass')}"
        body = json.dumps(form) if is_json else urlencode(form, errors="surrogatepass")
        answer = service.client.request(route[0], url, content=body)
        assert answer.status_code < 500, (route[0], url, body, answer.text)

    send()


def _others() -> set[tuple[str, str]]:
    """Return the routes that OpenAPI cannot describe, or need not."""
    return {
        (method, path)
        for method, path in routes()
        if method in ("LOCK", "UNLOCK") or not path.startswith("/v1/") or "/admin/" in path
    }


def _real_values(service: Server) -> dict[str, Any]:
    backend = service.backend()
    backend.post(state(1, resource("a"), resource("b"), outputs=OUTPUTS))
    return REAL | {"name": backend.name, "state": backend.name}
