"""A request that PostgreSQL rolls back to end a deadlock is retried."""

from concurrent.futures import ThreadPoolExecutor

from tests.support.processes.waiting import wait_for
from tests.support.states.documents import resource, state

_IS_BLOCKING = "select from pg_stat_activity where %(pid)s = any (pg_blocking_pids(pid))"
_IS_BLOCKED = "select where pg_blocking_pids(%(pid)s) <> '{}'"


def deadlocked(server, request, first, second, third):
    """Return the response to a request that conflicts with three statements, in that order.

    It is held at the second one, until a rival that has run the third waits for it at the first.
    """
    with (
        ThreadPoolExecutor() as threads,
        server.database.connect("postgres") as rival,
        server.database.connect("postgres") as gate,
        rival.transaction(force_rollback=True),
    ):
        rival.execute("set deadlock_timeout = '1h'")  # the request is the victim
        rival.execute(third)
        with gate.transaction(force_rollback=True):
            gate.execute(second)
            response = threads.submit(request)
            wait_for(lambda: server.rows(_IS_BLOCKING, pid=gate.info.backend_pid))
            waiting = threads.submit(rival.execute, first)
            wait_for(lambda: server.rows(_IS_BLOCKED, pid=rival.info.backend_pid))
        waiting.result()
    return response.result()


def test_a_page_survives_a_migration(service):
    views = ("states", "resources", "current_resource_drift")
    statements = [f"alter view kl.{view} set (security_barrier = true)" for view in views]
    assert deadlocked(service, lambda: service.client.get("/ui/versions"), *statements).is_success


def test_an_upload_is_stored(service, backend):
    document = state(1, resource())
    tables = ("staged_objects", "blocks", "state_versions")
    statements = [f"lock kl_internal.{table} in share mode" for table in tables]
    assert deadlocked(service, lambda: backend.post(document), *statements).is_success
    assert backend.get().json() == document


def test_a_download_survives_a_migration(service, backend):
    document = state(1, resource())
    backend.post(document).raise_for_status()
    statements = [f"lock kl_internal.{table}" for table in ("states", "state_versions", "objects")]
    assert deadlocked(service, backend.get, *statements).json() == document
