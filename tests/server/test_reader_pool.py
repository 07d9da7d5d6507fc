"""Slow readers do not delay Terraform, and do not run forever."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from server.readers import SESSIONS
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


def test_a_page_has_a_statement_timeout(newest_cluster):
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_QUERY_SECONDS="1") as server,
        blocked_readers(server),
    ):
        response = server.client.get("/ui")
    assert response.status_code == 503
    assert "KL_QUERY_SECONDS" in response.text


@pytest.mark.parametrize(
    ("accepted", "encoding"),
    [("br, gzip", "gzip"), ("gzip;q=0.5", "gzip"), ("gzip;q=0, br", None), ("identity", None)],
)
def test_pages_are_compressed_on_request(service, accepted, encoding):
    response = service.client.get("/ui/ask", headers={"Accept-Encoding": accepted})
    assert response.headers.get("Content-Encoding") == encoding
    assert response.text.startswith("<!doctype html>")
