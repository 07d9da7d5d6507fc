"""What monitoring sees: /metrics, and the log of requests in JSON."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.support.clouds.refreshing import Refreshing, thing, widget
from tests.support.servers.clusters import Cluster, Database
from tests.support.servers.service import Backend, running_server
from tests.support.servers.writing import put
from tests.support.states.documents import lock_info, resource, state

pytestmark = pytest.mark.variant

DEPLOY = Path(__file__).parents[2] / "deploy" / "monitoring"
_ID = "X-Request-Id"
Samples = dict[tuple[str, frozenset[tuple[str, str]]], float]


def _samples(answer: httpx.Response) -> Samples:
    assert answer.status_code == 200, answer.text
    return {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(answer.text)
        for sample in family.samples
    }


def _of(samples: Samples, **labels: str) -> dict[str, float]:
    """Return the samples with exactly these labels."""
    return {name: value for (name, of), value in samples.items() if of == set(labels.items())}


def test_a_state_that_is_locked_and_has_drifted(backend: Backend, tmp_path: Path) -> None:
    at = Refreshing(backend.server.database, tmp_path, backend.name)
    at.provider(reads_by_id={"a": {"new_state_json": thing("a", size=2)}})
    at.put(widget("a"), widget("b"))
    at.refresh()
    assert backend.lock(lock_info("one")).status_code == 200
    assert backend.lock(lock_info("two")).status_code == 423

    backend.server.rows("select kl.record_backup('x')")

    answer = backend.server.client.get("/metrics")
    samples = _samples(answer)
    numbers = _of(samples, state=backend.name)
    assert numbers["kilolock_state_objects"] == numbers["kilolock_state_versions"] == 2
    assert numbers["kilolock_state_refreshed_timestamp_seconds"] > 1.7e9
    drift = {kind: _of(samples, state=backend.name, kind=kind) for kind in ("changed", "deleted")}
    assert drift == {
        "changed": {"kilolock_state_drift": 1},
        "deleted": {"kilolock_state_drift": 0},
    }
    for kind in ("terraform", "waiting"):
        locks = _of(samples, state=backend.name, kind=kind)
        assert locks["kilolock_state_locks"] == 1
        assert locks["kilolock_state_lock_timestamp_seconds"] > 1.7e9

    alerts, dashboard = DEPLOY / "alerts.yml", DEPLOY / "dashboard.json"
    json.loads(dashboard.read_text("utf-8"))
    used = set(
        re.findall(r"kilolock_\w+", alerts.read_text("utf-8") + dashboard.read_text("utf-8"))
    )
    tested_elsewhere = {"kilolock_replica_up", "kilolock_state_mirrored_timestamp_seconds"}
    assert used <= {name for name, _ in samples} | tested_elsewhere
    if promtool := shutil.which("promtool"):
        subprocess.run([promtool, "check", "rules", alerts], check=True)
        subprocess.run([promtool, "check", "metrics"], input=answer.content, check=True)


def test_requests_are_counted_by_route_and_code(backend: Backend) -> None:
    def refused() -> float:
        samples = _samples(backend.server.client.get("/metrics"))
        labels = {"method": "GET", "route": "/v1/states/{name}", "code": "404"}
        return _of(samples, **labels).get("kilolock_request_seconds_count", 0)

    before = refused()
    assert backend.get().status_code == 404
    assert refused() == before + 1


def test_a_token_for_monitoring_reads_nothing_else(newest_cluster: Cluster) -> None:
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        for name in ("net/a", "web"):
            put(database, name, state(1, resource("a")))
        query = "select t.token from kl.create_token('m', '{metrics:read}', null, 'net/') as t"
        ((token,),) = server.rows(query)
        headers = {"Authorization": f"Bearer {token}"}
        samples = _samples(server.client.get("/metrics", headers=headers))
        assert {dict(labels).get("state") for _, labels in samples} == {None, "net/a"}
        assert server.client.get("/v1/states/net%2Fa", headers=headers).status_code == 403
        assert server.client.get("/metrics").status_code == 401


def test_the_log_in_json(database: Database, capfd: pytest.CaptureFixture[str]) -> None:
    with running_server(database, KL_LOG_FORMAT="json") as server:
        get = server.client.get
        assert get("/v1/states/a", headers={_ID: "proxy-1"}).headers[_ID] == "proxy-1"
        made = get("/v1/states/b", headers={_ID: 'a"b'}).headers[_ID]
    assert re.fullmatch("[0-9a-f]{32}", made)
    lines = [json.loads(line) for line in capfd.readouterr().err.splitlines()]
    assert [line["request_id"] for line in lines] == ["proxy-1", made]
    assert lines[0].items() >= {"method": "GET", "path": "/v1/states/a", "status": 404}.items()
