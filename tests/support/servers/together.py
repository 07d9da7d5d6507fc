"""Make writes overlap, in a fixed order."""

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Database
from tests.support.servers.writing import put
from tests.support.states.documents import Json

_WAITING = (
    "select wait_event from pg_stat_activity"
    " where datname = current_database() and wait_event_type = 'Lock' order by 1"
)


def write_together(
    database: Database, documents: Iterable[tuple[str, Json]], lock: str = "resource_cache in share"
) -> list[str]:
    """Start writes in order, and stop each at a table's lock. Return what they all waited for."""

    def waiting() -> list[str]:
        with database.connect("postgres") as conn:
            return [event for (event,) in conn.execute(_WAITING)]

    with ThreadPoolExecutor() as pool, database.connect("postgres") as gate, gate.transaction():
        gate.execute(f"lock kl_internal.{lock} mode".encode())
        writes = []
        for name, document in documents:
            writes.append(pool.submit(put, database, name, document))
            wait_for(lambda: len(waiting()) == len(writes))
        events = waiting()
    for write in writes:
        write.result()
    return events
