"""What measurements share: large uploads, other ways to store the same bytes, and a clock."""

import os
import statistics
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import httpx
import msgspec
import psutil

from tests.support.estates import aws_like, large
from tests.support.processes.waiting import wait_for
from tests.support.servers.clusters import Connection
from tests.support.servers.service import Server
from tests.support.states.documents import encoded

IS_LARGE = bool(os.environ.get("KL_BENCH_LARGE"))
_CHUNK = 1 << 20


def sizes(*usual: int, larger: Sequence[int] = (), setting="KL_BENCH_SIZES") -> tuple[int, ...]:
    """Return the sizes to measure. KL_BENCH_LARGE adds the larger ones; `setting` names others."""
    if named := os.environ.get(setting):
        return tuple(int(size) for size in named.split(","))
    return (*usual, *larger) if IS_LARGE else usual


def fill_database(server: Server) -> None:
    """Upload and index 80 states of 100 objects. An empty database hides costs of a real one."""
    for number in range(80):
        request(server, "POST", f"filler/{number}", encoded(aws_like.document(number)))
    settle(server.superuser)


def process_of(server: Server) -> psutil.Process:
    """Return the process of a server. Others may be running, such as the shared one."""
    port = urlsplit(server.url).port
    [process] = [
        child
        for child in psutil.Process().children()
        if port in [c.laddr.port for c in child.net_connections() if c.status == "LISTEN"]
    ]
    return process


@contextmanager
def memory_rise(server: Server) -> Iterator[Callable[[], int]]:
    """Watch the memory of the server's process, and return by how much it rose."""
    process = process_of(server)
    idle = process.memory_info().rss
    seen, done = [idle], threading.Event()

    def watch() -> None:
        while not done.wait(0.02):
            seen.append(process.memory_info().rss)

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield lambda: max(seen) - idle
    finally:
        done.set()
        watcher.join()


def settle(conn: Connection) -> None:
    """Finish the background work after an upload, which would count as that of later requests."""
    pending = (
        "select from kl_internal.cache_backlog"
        " union all select from kl_internal.identifier_cache where identifier is null"
        " union all select from kl_internal.change_backlog"
        " union all select from kl_internal.summarizable_states"
    )

    def is_indexed():
        conn.execute("select kl.fill_cache()")  # a server would work only half of the time
        return not conn.execute(f"{pending} limit 1").fetchall()

    wait_for(is_indexed, 3600)
    conn.execute("vacuum analyze")


def fill_cache(conn: Connection) -> None:
    """Do the background work of a server that leaves it undone."""
    while conn.execute("select kl.fill_cache()").fetchone() != (0,):
        pass


def flush_statistics(server: Server) -> None:
    """Bring PostgreSQL's counters up to date. Sessions report at once only when they end.

    So this ends the sessions in the server's database, except the two of `server`. kld reconnects.
    """
    own = (server.superuser, server.kl_server)
    end_others = """
        select pg_terminate_backend(pid) from pg_stat_activity
        where datname = current_database() and pid <> all (%(own)s)
    """
    wait_for(lambda: not server.rows(end_others, own=[conn.info.backend_pid for conn in own]))
    for conn in own:
        conn.execute("select pg_stat_force_next_flush()")


def milliseconds(work: Callable[[], object]) -> float:
    """Return how long something takes."""
    start = time.perf_counter()
    work()
    return (time.perf_counter() - start) * 1000


def cpu_clock(pid):
    """Return the CPU milliseconds of a Linux process so far. psutil has only ticks of 10 ms."""
    return time.clock_gettime((~pid << 3) | 2) * 1000


def cpu_milliseconds(conn, query):
    """Return the CPU time that a query takes in its session."""
    before = cpu_clock(conn.info.backend_pid)
    conn.execute(query)
    return cpu_clock(conn.info.backend_pid) - before


def get_during_pages(client: httpx.Client, path: str, page: str) -> float:
    """Return the median milliseconds of a GET while 16 clients keep loading a page."""
    done = threading.Event()

    def load() -> None:
        while not done.is_set():
            client.get(page)

    with ThreadPoolExecutor(16) as threads:
        for _ in range(16):
            threads.submit(load)
        try:
            return statistics.median(
                milliseconds(lambda: client.get(path).raise_for_status()) for _ in range(51)
            )
        finally:
            done.set()


class Clock:
    """Times the same steps several times."""

    def __init__(self) -> None:
        self._seconds: dict[str, list[float]] = {}

    def time(self, name: str, work: Callable[[], object]) -> None:
        """Run a step once more."""
        seconds = milliseconds(work) / 1000
        self._seconds.setdefault(name, []).append(seconds)

    def slowest(self, name: str) -> float:
        """Return the seconds of a step's slowest run."""
        return max(self._seconds[name])

    @property
    def medians(self) -> dict[str, float]:
        """The seconds of each step."""
        return {name: statistics.median(values) for name, values in self._seconds.items()}


def large_body(instances: int, serial: int = 1) -> bytes:
    """Return a document as Terraform writes it, with one value that depends on the serial."""
    document = large.document(instances, serial)
    if serial > 1:
        document["resources"][-1]["instances"][0]["attributes"]["size"] = serial
    return msgspec.json.format(msgspec.json.encode(document), indent=2) + b"\n"


def request(server: Server, method: str, name: str, content: bytes | None = None) -> bytes:
    """Send a document, or get one. httpx would take a good part of two processors for it."""
    url = urlsplit(server.url)
    client = HTTPConnection(str(url.hostname), url.port, timeout=600)
    client.request(method, f"/v1/states/{name}", content)
    answer = client.getresponse()
    text = answer.read()
    assert answer.status == 200, text[:500]
    client.close()
    return text


def insert_jsonb(conn: Connection, content: bytes) -> None:
    """Store the same bytes as one jsonb value. They arrive in pieces, as an upload does."""
    conn.execute("drop table if exists public.pieces, public.bodies")
    conn.execute("create unlogged table public.pieces (number int, piece bytea)")
    conn.execute("create table public.bodies (body jsonb)")
    with conn.cursor().copy("copy public.pieces from stdin (format binary)") as copy:
        copy.set_types(["int4", "bytea"])
        for start in range(0, len(content), _CHUNK):
            copy.write_row((start // _CHUNK, content[start : start + _CHUNK]))
    conn.execute(
        "insert into public.bodies select convert_from("
        "string_agg(p.piece, ''::bytea order by p.number), 'UTF8')::jsonb from public.pieces as p"
    )


def select_jsonb(conn: Connection) -> None:
    """Read it."""
    conn.execute("select b.body::text from public.bodies as b").fetchone()


def insert_text(conn: Connection, content: bytes) -> None:
    """Store the bytes as Terraform's backend "pg" does, with its statements."""
    conn.execute(
        "create table if not exists public.states"
        " (id serial primary key, name text unique, data text)"
    )
    conn.execute(
        "insert into public.states (name, data) values ('default', %s)"
        " on conflict (name) do update set data = excluded.data",
        [content.decode()],
    )


def select_text(conn: Connection) -> None:
    """Read them as it does."""
    conn.execute("select s.data from public.states as s where s.name = 'default'").fetchone()


def write_file(path: Path, content: bytes) -> None:
    """Store the bytes in a file that a crash cannot damage."""
    new = path.with_suffix(".new")
    with new.open("wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    new.replace(path)


class Writer:
    """A client of the protocol. Its methods return how long the server took, in milliseconds.

    `block` selects the resource that it changes.
    """

    def __init__(self, server: Server, state: str, block: int = 0) -> None:
        self._server, self._state = server, state
        self._id = self._post("apply-runs/begin", {"state": state, "actor": "bench"})["id"]
        self._block = large.document(1000)["resources"][large.FIRST_BLOCK + block]
        self.address = large.address(block, 0)

    def claim(self) -> None:
        """Reserve its resource, and for reading what that depends on."""
        needs = self._block["instances"][0]["dependencies"]
        self.reserve([self.address], reads=needs)

    def reserve(
        self, addresses: list[str], *, reads: Sequence[str] = (), release: bool = False
    ) -> float:
        """Reserve addresses for writing, and others for reading."""
        want = [{"address_glob": address, "mode": "write"} for address in addresses]
        want += [{"address_glob": address, "mode": "read"} for address in reads]
        body = {"state": self._state, "apply_id": self._id, "want": want}
        taken = milliseconds(lambda: self._post("reservations/acquire", body))
        if release:
            self._post("reservations/release", {"apply_id": self._id})
        return taken

    def commit(self, number: int) -> float:
        """Change the first instance of its resource, which it has reserved."""
        instance = self._block["instances"][0] | {"attributes": {"id": str(number)}}
        state = self._post("state/resolve", {"state": self._state})
        delta = {
            "lineage": state["lineage"],
            "write_set": [self.address],
            "resources": [self._block | {"instances": [instance]}],
        }
        body = {"state": self._state, "apply_id": self._id, "mode": "delta", "delta": delta}
        body["base_serial"] = state["serial"]
        return milliseconds(lambda: self._post("state/commit", body))

    def expand(self, module: str) -> float:
        """Ask what a module needs."""
        selectors = [{"kind": "module_prefix", "value": module}]
        body = {"state": self._state, "selectors": selectors}
        return milliseconds(lambda: self._post("scope/expand", body))

    def _post(self, path: str, body: object) -> dict[str, Any]:
        answer = self._server.client.post(f"/v1/state-engine/{path}", json=body)
        assert answer.status_code == 200, answer.text
        return answer.json()  # type: ignore[no-any-return]
