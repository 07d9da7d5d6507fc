"""Writers that wait for a state leave sessions for the requests of other states."""

import json
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection

import pytest
from click.testing import CliRunner

from server import commands
from server.app import WAITING_SESSIONS
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server
from tests.support.states.documents import lock_info, resource, state

WRITERS = 24  # more than the pool has sessions
PER_STATE = 2  # the other writers of a state wait in the server
# On a busy machine, a burst of writers can wait longer for a session than the usual 2 seconds.
_PATIENT = "import pyengine.store.places; pyengine.store.places._TIMEOUT_SECONDS = 60"
_WAITING = """
    select a.pid, a.xact_start from pg_stat_activity as a
    where a.datname = %(name)s and a.wait_event_type = 'Lock'
"""


@pytest.fixture(scope="module", params=["main", pytest.param("placed", marks=pytest.mark.slow)])
def setup(request, newest_cluster):
    """A server, and the database that has its states."""
    with ExitStack() as stack:
        main = database = stack.enter_context(newest_cluster.clone())
        if request.param == "placed":
            database = stack.enter_context(newest_cluster.empty_database())
            url = database.conninfo("postgres")
            words = ["environment", "place", "default/default", "--database-url", url]
            env = {"KL_DATABASE_URL": main.conninfo("postgres")}
            assert CliRunner().invoke(commands.kld, words, env=env).exit_code == 0
        yield stack.enter_context(running_server(main, prelude=_PATIENT)), database


@contextmanager
def row_locks(database, backends):
    with database.connect("postgres") as conn, conn.transaction():
        names = [backend.name for backend in backends]
        conn.execute("select from kl_internal.states where name = any (%s) for update", [names])
        yield


def written(server):
    backend = server.backend()
    backend.post(state(1, resource("a"))).raise_for_status()
    return backend


def wait_for_attempts(server, database, count):
    """Wait until that many different transactions have been seen to wait for a lock."""
    seen = set()
    wait_for(lambda: seen.update(server.rows(_WAITING, name=database.name)) or len(seen) >= count)


def upload(backend, _number):
    return backend.post(state(2, resource("b")))


def lock(backend, number):
    return backend.lock(lock_info(f"plan-{number}") | {"Operation": "OperationTypePlan"})


def call(backend, number):
    arguments = {"state": backend.name, "slice": f"s{number}", "writes": [f"module.m{number}"]}
    return backend.server.client.post("/v1/call/create_slice", json=arguments)


def reserve(backend, number):
    body = {
        "state": backend.name,
        "apply_id": str(uuid.uuid4()),
        "holder": "ann",
        "want": [{"address_glob": f"module.m{number}", "mode": "write"}],
    }
    return backend.server.client.post("/v1/state-engine/reservations/acquire", json=body)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("write", "states"),
    [
        (upload, WRITERS),
        *(pytest.param(each, 1, marks=pytest.mark.slow) for each in (upload, lock, call, reserve)),
    ],
)
def test_another_state_works_and_every_writer_succeeds(setup, write, states):
    server, database = setup
    other, blocked = written(server), [written(server) for _ in range(states)]
    with ThreadPoolExecutor(WRITERS) as threads, row_locks(database, blocked):
        writers = [threads.submit(write, blocked[n % states], n) for n in range(WRITERS)]
        wait_for_attempts(server, database, 2 * WAITING_SESSIONS if states > 1 else PER_STATE)
        assert other.lock(lock_info("a")).status_code == 200
        assert other.post(state(2, resource("b")), "a").status_code == 200
        assert other.unlock(lock_info("a")).status_code == 200
        assert other.get().json()["serial"] == 2
        assert blocked[0].get().json()["serial"] == 1
        assert not any(writer.done() for writer in writers)
    assert [writer.result().status_code for writer in writers] == [200] * WRITERS
    if write is upload:
        assert [backend.get().json()["serial"] for backend in blocked] == [2] * states


@pytest.mark.variant
def test_a_short_wait_ends_while_long_waits_have_every_slot(setup):
    server, database = setup
    slow, quick = [written(server) for _ in range(WAITING_SESSIONS)], written(server)
    with ThreadPoolExecutor(WRITERS) as threads, row_locks(database, slow):
        writers = [threads.submit(upload, backend, 0) for backend in slow]
        wait_for_attempts(server, database, WAITING_SESSIONS)
        with row_locks(database, [quick]):
            writer = threads.submit(upload, quick, 0)
            wait_for_attempts(server, database, WAITING_SESSIONS + 2)
        assert writer.result().status_code == 200
        assert not any(each.done() for each in writers)
    assert quick.get().json()["serial"] == 2


@pytest.mark.variant
@pytest.mark.parametrize("write", [upload, lock, call, reserve])
def test_the_writers_of_one_state_queue_without_a_rollback(setup, write):
    server, database = setup
    blocked, other = written(server), written(server)
    with ThreadPoolExecutor(WRITERS) as threads, row_locks(database, [blocked]):
        writers = [threads.submit(write, blocked, n) for n in range(WRITERS)]
        wait_for_attempts(server, database, PER_STATE)
        seen = set()
        for serial in range(2, 12):  # time for the others to arrive, and to give up a wait
            other.post(state(serial, resource("b"))).raise_for_status()
            seen.update(server.rows(_WAITING, name=database.name))
        # A call that only reads does not queue.
        assert server.call("version_no", state=blocked.name) == 1
    assert len(seen) == PER_STATE
    assert [writer.result().status_code for writer in writers] == [200] * WRITERS


@pytest.mark.variant
def test_a_client_that_disconnects_while_it_waits_gets_no_lock(setup):
    server, database = setup
    backend = written(server)
    with row_locks(database, [backend]):
        with closing(HTTPConnection(server.url.removeprefix("http://"))) as client:
            client.request("LOCK", backend.path, json.dumps(lock_info("gone")))
            wait_for_attempts(server, database, 1)
        backend.get().raise_for_status()  # by now, the server has seen the disconnect
    assert backend.lock(lock_info("next")).status_code == 200
