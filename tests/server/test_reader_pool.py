"""Slow readers do not delay Terraform, and do not run forever."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from server.readers import REPORTS, SESSIONS
from tests.support.documents import lock_info, resource, state
from tests.support.service import running_server
from tests.support.waiting import wait_for

_BLOCKED = """
    select count(*) from pg_stat_activity
    where datname = current_database() and wait_event_type = 'Lock'
"""


@contextmanager
def blocked_readers(server):
    """Lock the view kl.states, which readers need and Terraform does not."""
    with server.database.connect("postgres") as conn, conn.transaction(force_rollback=True):
        conn.execute("alter view kl.states set (security_barrier = true)")
        yield


@pytest.mark.parametrize(
    ("method", "path"),
    [("GET", "/ui"), ("POST", "/v1/call/list_states"), ("GET", "/v1/admin/states")],
)
def test_terraform_works_while_readers_hang(service, backend, method, path):
    backend.post(state(1, resource())).raise_for_status()
    with ThreadPoolExecutor(20) as threads, blocked_readers(service):
        readers = [threads.submit(service.client.request, method, path) for _ in range(20)]
        wait_for(lambda: service.rows(_BLOCKED)[0][0] >= SESSIONS)
        assert backend.lock(lock_info("a")).status_code == 200
        assert backend.post(state(2, resource("b")), "a").status_code == 200
        assert backend.get().json()["serial"] == 2
        assert service.rows(_BLOCKED)[0][0] <= SESSIONS
        assert backend.unlock(lock_info("a")).status_code == 200
    assert 200 in {reader.result().status_code for reader in readers}


def test_scrapes_share_one_connection(service, backend):
    with ThreadPoolExecutor(20) as threads, service.database.connect("postgres") as conn:
        with conn.transaction():
            conn.execute("lock kl_internal.drift")
            scrapes = threads.map(service.client.get, ["/metrics"] * 20)
            wait_for(lambda: service.rows(_BLOCKED) != [(0,)])
            assert backend.get().status_code == 404
            assert service.rows(_BLOCKED) == [(1,)]
        assert {scrape.status_code for scrape in scrapes} == {200}


def test_every_read_only_function_is_a_report_or_needed_by_writers(service):
    needed = """
        address_path apply_run_status capabilities checked_caller expand_scope fetch_slice
        last_applies list_apply_runs list_slices migration_status name_state provider_configs
        provider_schema read_outputs refresh_page require_access require_admin require_not_deleted
        require_query required_providers resolve_state slice_access state_id state_outline
        stale_states state_status unconfigured_resources unmatched_receipts version_no
    """
    functions = service.rows("select name from kl.functions where read_only")
    assert {name for (name,) in functions} - set(needed.split()) == REPORTS


def test_pages_and_reports_have_a_statement_timeout(newest_cluster):
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_QUERY_SECONDS="1", KL_REPORT_SECONDS="1") as server,
        blocked_readers(server),
        ThreadPoolExecutor() as threads,
    ):
        paths = ("/ui", "/v1/call/list_states", "/v1/admin/states")
        page, *reports = threads.map(server.client.request, ("GET", "POST", "GET"), paths)
    assert page.status_code == 503
    assert "KL_QUERY_SECONDS" in page.text
    for report in reports:
        assert (report.status_code, report.json()["error"]) == (400, "query_failed")
        assert "KL_REPORT_SECONDS" in report.text


@pytest.mark.parametrize(
    ("accepted", "encoding"),
    [("br, gzip", "gzip"), ("gzip;q=0.5", "gzip"), ("gzip;q=0, br", None), ("identity", None)],
)
def test_pages_are_compressed_on_request(service, accepted, encoding):
    response = service.client.get("/ui/ask", headers={"Accept-Encoding": accepted})
    assert response.headers.get("Content-Encoding") == encoding
    assert response.text.startswith("<!doctype html>")
