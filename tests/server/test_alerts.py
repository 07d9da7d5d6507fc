"""The checks of kld doctor as metrics, and the alerts that they fire."""

import json
import shutil
import subprocess
from pathlib import Path

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.support.processes.waiting import wait_for
from tests.support.servers.own_postgresql import own_postgresql
from tests.support.servers.placing import run_kld
from tests.support.servers.service import running_server, serving
from tests.support.servers.writing import put
from tests.support.states.documents import resource, state

ALERTS = Path(__file__).parents[2] / "deploy/monitoring/alerts.yml"
_AT_ONCE = "import server.monitor; server.monitor._FIRST_SECONDS = 0; server.monitor._MINUTE = 0.1"


def _statuses(response):
    assert response.status_code == 200, response.text
    return {
        sample.labels["check"]: sample.value
        for family in text_string_to_metric_families(response.text)
        for sample in family.samples
        if sample.name == "kilolock_check_status"
    }


def _assert_alerts(tmp_path, samples, expected):
    """Let promtool keep the samples constant for hours. `expected` has the firing alerts."""
    promtool = shutil.which("promtool")
    if promtool is None:
        pytest.skip("promtool is not installed")
    series = [{"series": name, "values": f"{value}x400"} for name, value in samples.items()]
    firing = {
        "expr": 'count by (alertname, check) (ALERTS{alertstate="firing"})',
        "eval_time": "5h",
        "exp_samples": [{"labels": f"{{{labels}}}", "value": 1} for labels in expected],
    }
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [firing]}
    file = tmp_path / "rules.json"
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [test]}))
    done = subprocess.run([promtool, "test", "rules", file], check=False, capture_output=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_database_that_cannot_write_fires_an_alert(newest_cluster, tmp_path):
    with newest_cluster.clone() as database:
        # The probe gets the same error as on a full disk.
        newest_cluster.execute(f"alter database {database.name} set temp_file_limit = 0")
        with running_server(database) as server:
            assert server.client.get("/healthz").status_code == 507
            status = _statuses(server.client.get("/metrics"))["write"]
    _assert_alerts(
        tmp_path,
        {'kilolock_check_status{check="write"}': status},
        ['alertname="KilolockCheckCritical",check="write"'],
    )


@pytest.mark.variant
def test_each_status_has_its_alert_and_a_manual_lock_has_none(tmp_path):
    checks = {"clock": 0, "coverage": 1, "tokens": 1, "backup": 2, "versions": 3}
    samples = {f'kilolock_check_status{{check="{name}"}}': value for name, value in checks.items()}
    lock = 'kilolock_state_lock_timestamp_seconds{{state="prod",kind="{}"}}'
    expected = [
        'alertname="KilolockCheckWarning",check="tokens"',
        'alertname="KilolockCheckCritical",check="backup"',
        'alertname="KilolockCheckFailed",check="versions"',
    ]
    _assert_alerts(tmp_path, samples | {lock.format("manual"): 0}, expected)
    _assert_alerts(tmp_path, {lock.format("terraform"): 0}, ['alertname="KilolockForgottenLock"'])


@pytest.mark.costly
def test_a_server_exports_what_the_doctor_finds(newest_cluster):
    with newest_cluster.clone() as database, database.connect("postgres") as admin:
        put(database, "prod", state(1, resource("a")))
        admin.execute("update kl_internal.state_versions set object_count = 7")
        create_token = "select token from kl.create_token('m', '{metrics:read}')"
        (token,) = admin.execute(create_token).fetchone()
        expected = {"write": 0}
        for check in json.loads(run_kld(database, "doctor", "--json")):
            status = ("ok", "warning", "critical").index(check["status"])
            expected[check["name"]] = max(status, expected.get(check["name"], 0))
        assert expected["versions"] == 2

        with running_server(database, KL_AUTH="database", prelude=_AT_ONCE) as server:

            def scrape():
                headers = {"Authorization": f"Bearer {token}"}
                return _statuses(server.client.get("/metrics", headers=headers))

            wait_for(lambda: scrape().keys() == expected.keys())
            assert scrape() == expected

            # Two checks break, and the corruption ends, which only the next hour would show.
            admin.execute("update kl_internal.state_versions set object_count = 1")
            admin.execute("drop function kl_internal.backup_problems, kl_internal.token_problems")
            wait_for(lambda: scrape()["tokens"] == 3)
            assert scrape() == expected | {"backup": 3, "tokens": 3}


@pytest.mark.costly
def test_a_wal_archive_has_metrics():
    with own_postgresql() as postgresql:
        postgresql.shell("""
            mkdir /backup
            psql -c "alter system set archive_mode = on" \\
                -c "alter system set archive_command = 'cp %p /backup/%f'"
            pg_ctl restart
        """)
        with serving("--database-url", postgresql.url()) as (_, url):
            httpx.post(f"{url}/v1/states/prod", json=state(1)).raise_for_status()
            before = httpx.get(f"{url}/metrics")
            assert _statuses(before)["backup"] == 0
            assert "kilolock_backup_timestamp_seconds" not in before.text

            postgresql.as_superuser("select kl.record_backup('base')")
            assert "kilolock_backup_timestamp_seconds 1." in httpx.get(f"{url}/metrics").text

            postgresql.shell("mv /backup /backup.gone; psql -c 'select pg_switch_wal()'")
            wait_for(lambda: _statuses(httpx.get(f"{url}/metrics"))["backup"] == 2)
