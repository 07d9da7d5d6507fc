"""Slow readers do not delay Terraform, and do not run forever."""

import re
import textwrap
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import psycopg
import pytest

from server.readers import SESSIONS
from tests.support.processes.waiting import wait_for
from tests.support.servers.replicas import following
from tests.support.servers.service import running_server
from tests.support.states.documents import lock_info, resource, state

pytestmark = pytest.mark.variant

_BLOCKED = """
    select count(*) from pg_stat_activity
    where datname = current_database() and wait_event_type = 'Lock'
"""
_IDLE_READERS = """
    select from pg_stat_activity
    where datname = current_database() and application_name = 'kld reader'
        and state = 'idle in transaction' and query ~ 'require_query|current_resource_drift'
"""
_LOCKED_VIEW = """
    select from pg_locks
    where relation = 'kl_internal.secured_states'::regclass and mode ~ 'Exclusive'
"""
_REPLAY = "select pg_get_wal_replay_pause_state()"


@contextmanager
def blocked_readers(server):
    """Lock the view behind kl.states, which readers need and Terraform does not."""
    with server.database.connect("postgres") as conn, conn.transaction(force_rollback=True):
        conn.execute("alter view kl_internal.secured_states set (security_barrier = true)")
        yield


@pytest.mark.parametrize(
    ("method", "path"),
    [("GET", "/ui"), ("POST", "/v1/call/list_states")],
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


@pytest.mark.costly
def test_terraform_works_while_a_page_computes(newest_cluster, tmp_path):
    """The page is made to wait for a file, without yielding to the event loop."""
    started, finish = tmp_path / "started", tmp_path / "finish"
    stall = textwrap.dedent(f"""
        import os, time, server.web.pictures as pictures
        def lanes(_):
            os.mkdir("{started}")
            while not os.path.exists("{finish}"):
                time.sleep(0.01)
            return []
        pictures.lanes = lanes
    """)
    with (
        newest_cluster.clone() as database,
        running_server(database, prelude=stall) as server,
        ThreadPoolExecutor() as threads,
    ):
        backend = server.backend()
        backend.post(state(1, resource())).raise_for_status()
        page = threads.submit(server.client.get, f"/ui/state?name={backend.name}")
        try:
            wait_for(started.exists)
            assert backend.post(state(2, resource("b"))).status_code == 200
            assert backend.get().json()["serial"] == 2
            assert not page.done()
        finally:
            finish.touch()
        assert page.result().status_code == 200


@pytest.mark.costly
def test_terraform_reads_from_the_replica_while_pages_hang_there(newest_cluster):
    with newest_cluster.clone() as database, following(database) as replica:
        with (
            running_server(
                database, KL_READ_URL=replica.conninfo("kl_server", database.name)
            ) as server,
            psycopg.connect(replica.conninfo("postgres", database.name), autocommit=True) as there,
            ThreadPoolExecutor(20) as threads,
        ):
            backend, document = server.backend(), state(1, resource())
            backend.post(document).raise_for_status()
            with blocked_readers(server):
                server.rows("select pg_switch_wal()")
                wait_for(lambda: there.execute(_LOCKED_VIEW).fetchall())
                for _ in range(20):
                    threads.submit(server.client.get, "/ui")
                wait_for(lambda: there.execute(_BLOCKED).fetchone()[0] >= SESSIONS)
                # From here on, only the replica has the document.
                there.execute("select pg_wal_replay_pause()")
                wait_for(lambda: there.execute(_REPLAY).fetchone() == ("paused",))
                server.superuser.execute("update kl_internal.objects set body = '{}'")
                found = backend.get().json()["resources"]
                blocked = there.execute(_BLOCKED).fetchone()
                there.execute("select pg_wal_replay_resume()")
            server.rows("select pg_switch_wal()")
        assert (found, blocked) == (document["resources"], (SESSIONS,))


def test_the_map_of_a_state_with_many_modules_counts_every_resource(service, backend):
    resources = [resource(f"r{no}", module=f"module.m{no // 2}") for no in range(2000)]
    backend.post(state(1, *resources)).raise_for_status()
    page = service.client.get(f"/ui/state?name={backend.name}").raise_for_status().text
    assert "(others)" in page
    assert len(re.findall("h1v1h-1z", page)) == 2 * len(resources)  # a wide and a tall map


def test_queries_in_the_web_ui_hold_no_connection_of_other_pages(service):
    sleeping = """
        select pid from pg_stat_activity
        where datname = current_database() and wait_event = 'PgSleep'
    """
    with ThreadPoolExecutor(1) as threads:
        asked = threads.submit(service.client.post, "/ui/ask", data={"sql": "select pg_sleep(99)"})
        wait_for(lambda: service.rows(sleeping))
        held = service.rows(_IDLE_READERS)
        service.rows(f"select pg_cancel_backend(pid) from ({sleeping}) as s")
    assert (held, asked.result().status_code) == ([], 400)


def test_scrapes_share_one_connection(service, backend):
    with ThreadPoolExecutor(20) as threads, service.database.connect("postgres") as conn:
        with conn.transaction():
            conn.execute("lock kl_internal.drift")
            scrapes = threads.map(service.client.get, ["/metrics"] * 20)
            wait_for(lambda: service.rows(_BLOCKED) != [(0,)])
            assert backend.get().status_code == 404
            assert service.rows(_BLOCKED) == [(1,)]
        assert {scrape.status_code for scrape in scrapes} == {200}


def test_pages_and_reports_have_a_statement_timeout(newest_cluster):
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_QUERY_SECONDS="1", KL_REPORT_SECONDS="1") as server,
        blocked_readers(server),
        ThreadPoolExecutor() as threads,
    ):
        paths = ("/ui", "/v1/call/list_states")
        page, report = threads.map(server.client.request, ("GET", "POST"), paths)
    assert page.status_code == 503
    assert "KL_QUERY_SECONDS" in page.text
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
