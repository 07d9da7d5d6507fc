"""What the logs of the server and of PostgreSQL say, and that they have no secrets."""

import json
import re
from pathlib import Path
from typing import Final

import pytest

from server.auth import COOKIE
from tests.support.servers.clusters import Cluster
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import Server, running_server
from tests.support.states.documents import BUILTIN, encoded, instance, resource, state

pytestmark = pytest.mark.slow

PLANTED: Final = "planted-by-test-logs"  # other tests write to the same log


def test_the_log_names_who_asked_for_what(
    newest_cluster: Cluster, capfd: pytest.CaptureFixture[str]
) -> None:
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        made = Guarded(server)
        made.request(made.token("state:read"), "GET", "/v1/states/stolen")
        made.request("a guess", "GET", "/v1/states/stolen%0Ax")
        ((principal,),) = server.rows("select 'token:' || t.token_id from kl.list_tokens() as t")
    log = capfd.readouterr().err
    assert f" 127.0.0.1 {principal} GET /v1/states/stolen 404\n" in log
    assert " 127.0.0.1 - GET /v1/states/stolen%0Ax 401\n" in log


def test_the_log_names_the_state_whose_secrets_were_read(newest_cluster, capfd):
    name = {"state": "shop/db"}
    reads = {
        "/v1/call/read_outputs": name,
        "/v1/call/provider_configs": name,
        "/v1/call/reveal": name | {"address": "terraform_data.a"},
        "/v1/call/recorded_reads": {"states": ["shop/db"]},
        "/v1/state-engine/state/slice": {"state_url": "https://kl.example.com/v1/states/shop/db"},
    }
    with newest_cluster.clone() as database, running_server(database) as server:
        server.backend("shop/db").post(state(1, resource("a")))
        for path, body in reads.items():
            server.client.post(path, json=body)
        for odd in ("two\nlines", 7):
            server.client.post("/v1/call/read_outputs", json={"state": odd})
    log = capfd.readouterr().err
    for path in reads:
        assert f" {path} 200 state=shop/db\n" in log
    assert " state=two%0Alines\n" in log
    assert " state=7\n" in log


def test_the_log_says_why_a_state_was_refused(newest_cluster, capfd):
    with newest_cluster.clone() as database, running_server(database) as server:
        assert server.backend("s").post(state(), "lost-lock").status_code == 409
    assert " POST /v1/states/s failed with lock_mismatch\n" in capfd.readouterr().err


def _send_secrets(server: Server, token: str) -> list[int]:
    """Send PLANTED wherever a client can send a secret, ask for it, and return each status."""
    marks = [[{"type": "get_attr", "value": "password"}]]
    # PostgreSQL cannot convert all texts with a NUL, and says so.
    secret = instance({"id": "a", "password": f"{PLANTED}\0"}, sensitive_attributes=marks)
    outputs = {"o": {"value": f"{PLANTED}\0", "type": "string", "sensitive": True}}
    document = state(1, resource("a", secret), outputs=outputs)
    one = {"state": "s", "address": "terraform_data.a"}
    provider = {"state": "s", "provider": BUILTIN}
    requests: list[tuple[str, str, object]] = [
        ("POST", "/v1/states/s", document),
        ("POST", "/v1/call/configure_provider", provider | {"config": {"password": PLANTED}}),
        ("GET", f"/v1/states/s?password={PLANTED}", None),
        ("GET", "/v1/outputs/s", None),
        ("POST", "/v1/state-engine/state/slice", {"state": "s"}),
        ("POST", "/v1/call/reveal", one),
        ("POST", "/v1/call/scrub_state", {"state": "s", "text": PLANTED}),
        ("GET", "/ui/state?name=s", None),
        ("GET", "/ui/resource?state=s&address=terraform_data.a", None),
        ("GET", f"/ui/outputs?q={PLANTED}", None),
        ("GET", "/metrics", None),
        # These fail.
        (
            "POST",
            "/v1/call/configure_provider",
            provider | {"config": {"password": f"{PLANTED}\0"}},
        ),
        ("POST", "/v1/call/configure_provider", provider | {"config": PLANTED}),
        ("POST", "/v1/states/s", state(2, resource("a", secret, secret))),
        ("POST", "/v1/states/s", encoded(document)[:-60]),
        ("LOCK", "/v1/states/s", PLANTED.encode()),
        ("POST", "/v1/state-engine/state/commit", {"state": "s", "delta": document}),
        ("POST", "/v1/call/verify_state", f'{{"state": {PLANTED}}}'.encode()),
        ("POST", "/v1/query", {"sql": "select 'typed in'::int"}),
    ]
    return [
        server.client.request(
            method,
            path,
            auth=(PLANTED, token),  # as from a URL
            headers={"Cookie": f"{COOKIE}={token}", "X-Api-Key": PLANTED},
            content=body if isinstance(body, bytes | None) else json.dumps(body),
        ).status_code
        for method, path, body in requests
    ]


def test_the_logs_have_no_secrets(
    newest_cluster: Cluster, capfd: pytest.CaptureFixture[str]
) -> None:
    settings = {"KL_AUTH": "database", "KL_LOG_FORMAT": "json"}
    with newest_cluster.clone() as database:
        # The defaults of PostgreSQL. Those of the embedded one log less.
        for setting in ("log_min_error_statement = 'error'", "log_error_verbosity = 'default'"):
            newest_cluster.execute(f"alter database {database.name} set {setting}")
        with running_server(database, **settings) as server:
            token = Guarded(server).token("admin")
            answers = _send_secrets(server, token)
            assert answers == [200] * 11 + [400] * (len(answers) - 11)
            assert set(_send_secrets(server, PLANTED)) == {401}
            server.superuser.execute("drop schema kl cascade")
            assert server.client.get("/healthz").status_code == 500
            ((folder,),) = server.rows("show data_directory")
    log = "".join(capfd.readouterr())
    assert "database error" in log
    assert "typed in" not in log  # PostgreSQL logs such a statement with its error
    log += (Path(folder).parent / "server.log").read_text(encoding="utf-8")
    assert "STATEMENT: " in log
    assert [line for line in log.splitlines() if PLANTED in line or token in line] == []


def test_postgres_can_log_statements_without_their_values(newest_cluster: Cluster) -> None:
    """The page about security says how."""
    page = (Path(__file__).parents[2] / "docs/operate/security.md").read_text(encoding="utf-8")
    with newest_cluster.clone() as database, database.connect("postgres") as superuser:
        for setting in ("log_statement = 'all'", "log_error_verbosity = 'verbose'"):
            superuser.execute(f"alter database {database.name} set {setting}".encode())
        for statement in re.findall(r"^alter database kilolock (set log_.*?);", page, re.MULTILINE):
            superuser.execute(f"alter database {database.name} {statement}".encode())
        with running_server(database, KL_AUTH="database") as server:
            made = Guarded(server)
            token = made.token("admin")
            body = encoded(state(1, resource("a", instance({"id": "password-of-this-test"}))))
            assert made.request(token, "POST", "/v1/states/s", content=body).status_code == 200
            broken = b'{"state": "password-of-this-test", "version": 1.5e}'
            for path in ("/v1/call/verify_state", "/v1/call/state_history"):
                made.request(token, "POST", path, content=broken)
                made.request(token, "POST", path, content=b'{"state": "password-of-this-test"}')
            ((folder,),) = server.rows("show data_directory")
    log = (Path(folder).parent / "server.log").read_text(encoding="utf-8")
    assert "kl.write_state" in log
    assert token not in log
    assert "password-of-this-test" not in log
