"""Clients of all kinds read and write, while everything around them fails.

No write is lost or made twice, nobody writes over another, nobody reads half a write or an old
version, and nobody is refused without a reason.
`make chaos` runs it with 64 clients for some minutes, and prints the numbers for
docs/reference/architecture.md. KL_TEST_SEED fixes the order of faults and each client's choices,
but not how the processes interleave.
"""

import json
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from statistics import quantiles

import httpx
import psycopg
import pytest

from pyengine.embedded import EmbeddedServer
from tests.support.network.proxy import Proxy, losing_answers
from tests.support.processes.waiting import wait_for
from tests.support.servers.chaos_client import IN_SLICE, address_of, new_state, scope_of
from tests.support.servers.chaos_history import Notes, check, describe_lock
from tests.support.servers.service import Backend, serving
from tests.support.states.documents import encoded, lock_info

pytestmark = pytest.mark.slow

# The clients of one state. tests/support/servers/chaos_client.py tells what they do.
KINDS = (
    "backend",
    "slice",
    "refresh",
    "reader",
    "terraform",
    "sleeper",
    "key",
    "key",
    *["protocol"] * 8,
)
SEED = int(os.environ.get("KL_TEST_SEED", "1000"))
_BYTES = 1000  # of notes about one write


@dataclass
class World:
    """A server with its own database, a proxy in front of it, and clients."""

    folder: Path
    proxy: Proxy
    stack: ExitStack
    clients: dict[tuple[str, str, str], subprocess.Popen[bytes]] = field(default_factory=dict)
    chance: random.Random = field(default_factory=lambda: random.Random(SEED))

    def start_server(self) -> None:
        """Start `kld` with the embedded database."""
        self.server, url = self.stack.enter_context(serving(KL_DATA_DIR=str(self.data)))
        self.proxy.target = url.removeprefix("http://")

    @property
    def data(self) -> Path:
        """The folder of the database."""
        return self.folder / "disk" / "data"

    def start_client(self, state: str, kind: str, name: str) -> None:
        """Start a client. It goes on with the notes of the last one of its name."""
        notes = self.folder / f"{name}.notes"
        notes.touch()
        words = [self.proxy.url, state, kind, name, str(notes), str(self.chance.random())]
        command = [sys.executable, "-m", "tests.support.servers.chaos_client", *words]
        client = subprocess.Popen(command, start_new_session=True)
        self.clients[state, kind, name] = client
        self.stack.callback(_send, client, signal.SIGKILL)  # if the test fails

    def stop_clients(self) -> None:
        """Let each client finish its work, and wait for it to exit."""
        # SIGTERM would kill a client that is still starting, and its predecessor's lock would stay.
        wait_for(self._have_all_started)
        for client in self.clients.values():
            client.terminate()
        for client in self.clients.values():
            assert client.wait(timeout=120) == 0

    def _have_all_started(self) -> bool:
        return all(
            f'"pid": {client.pid}}}' in (self.folder / f"{name}.notes").read_text("utf-8")
            for (_, _, name), client in self.clients.items()
        )

    def wait_for_writes(self, count: int) -> None:
        """Wait until the clients have written so many times, more or less."""
        goal = self._noted() + count * _BYTES
        wait_for(lambda: self._noted() > goal)

    def _noted(self) -> int:
        assert not any(client.poll() for client in self.clients.values()), "a client has failed"
        writers = (name for _, kind, name in self.clients if kind != "reader")
        return sum((self.folder / f"{name}.notes").stat().st_size for name in writers)

    def kill_the_server(self) -> None:
        """SIGKILL; another one takes its place."""
        self.server.kill()
        self.server.wait()
        self.start_server()

    def kill_postgres(self) -> None:
        """SIGKILL its first process. The server starts it again."""
        pid = (self.data / "pgdata" / "postmaster.pid").read_text("ascii").split()[0]
        os.kill(int(pid), signal.SIGKILL)

    def kill_a_client(self) -> None:
        """SIGKILL, whatever it holds."""
        key = self.chance.choice([*self.clients])
        _send(self.clients[key], signal.SIGKILL)
        self.clients[key].wait()
        self.start_client(*key)

    def pause_a_client(self) -> None:
        """Stop a client while others write."""
        client = self.chance.choice([*self.clients.values()])
        _send(client, signal.SIGSTOP)
        self.wait_for_writes(5)
        _send(client, signal.SIGCONT)

    def cut_connections(self) -> None:
        """Lose some answers."""
        self.proxy.lose += ["POST", "GET", "LOCK", "POST", "UNLOCK", "POST"]

    def fill_the_disk(self) -> None:
        """Leave no room on the disk of the database until the server says so."""
        filler = self.data.parent / "filler"
        with filler.open("wb", buffering=0) as file, suppress(OSError):
            while True:
                file.write(bytes(1 << 20))
        try:
            wait_for(lambda: httpx.get(f"http://{self.proxy.target}/healthz").status_code >= 500)
        finally:
            filler.unlink()


def _send(client: subprocess.Popen[bytes], number: signal.Signals) -> None:
    """Send a signal to a client and the terraform that it may run."""
    if client.poll() is None:
        os.killpg(client.pid, number)


FAULTS = (
    World.kill_the_server,
    World.kill_postgres,
    World.kill_a_client,
    World.pause_a_client,
    World.cut_connections,
)


@contextmanager
def _small_disk(folder: Path, megabytes: int) -> Iterator[None]:
    """Mount a disk of its own for the database, if we may."""
    folder.mkdir()
    size = f"size={megabytes}m"
    mounted = subprocess.run(
        ["/bin/mount", "-t", "tmpfs", "-o", size, "tmpfs", folder], check=False, capture_output=True
    )
    try:
        yield
    finally:
        if mounted.returncode == 0:
            subprocess.run(["/bin/umount", "--lazy", folder], check=True)


def _has_worked(notes: Path) -> bool:
    """Tell whether a client has read or written, or has come too late."""
    return re.search(rb'"(seen|lost)"', notes.read_bytes()) is not None


def _create_slice(url: str, state: str, kind: str, name: str) -> None:
    """Create a client's slice. As for a plan, it gets keys only when it is narrowed."""
    place = {"state": state, "slice": name}
    writes = list(map(address_of, scope_of(kind, name)))
    blocks = [address.partition("[")[0] for address in writes]
    created = place | {"writes": blocks, "permanent": kind != "key", "root_slice": "rest"}
    httpx.post(f"{url}/v1/call/create_slice", json=created).raise_for_status()
    if kind == "key":
        narrowed = place | {"writes": writes, "reads": []}
        httpx.post(f"{url}/v1/call/narrow_slice", json=narrowed).raise_for_status()
        # An apply that has not said what it changes would wait for that of the other key.
        types = [{"provider": "terraform.io/builtin/terraform", "type": "terraform_data"}]
        changes = place | {"types": types, "names": [], "updates": []}
        httpx.post(f"{url}/v1/call/request_turns", json=changes).raise_for_status()


def _run(clients: int, seconds: int, megabytes: int) -> tuple[Notes, Counter[str]]:
    """Let clients write until every fault has happened, and the time is over."""
    print(f"\nKL_TEST_SEED={SEED}")
    happened: Counter[str] = Counter()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kl-", dir="/tmp")))
        folder.chmod(0o755)
        stack.enter_context(_small_disk(folder / "disk", megabytes))
        proxy = stack.enter_context(losing_answers("http://127.0.0.1:9"))
        world = World(folder, proxy, stack)
        world.start_server()
        faults = (*FAULTS, World.fill_the_disk) if world.data.parent.is_mount() else FAULTS
        for number in range(clients):
            state, kind = f"s{number // len(KINDS)}", KINDS[number % len(KINDS)]
            name = f"{kind}-{number}"
            if kind == KINDS[0]:
                url = f"{proxy.url}/v1/states/{state}"
                assert httpx.post(url, content=encoded(new_state())).status_code == 200
            if kind in IN_SLICE:
                _create_slice(proxy.url, state, kind, name)
            world.start_client(state, kind, name)

        end = time.monotonic() + seconds
        while time.monotonic() < end or len(happened) < len(faults):
            missing = [fault for fault in faults if fault.__name__ not in happened]
            fault = world.chance.choice(missing or faults)
            world.wait_for_writes(clients)
            fault(world)
            happened[fault.__name__] += 1
        wait_for(lambda: all(map(_has_worked, folder.glob("*.notes"))), seconds=300)
        world.stop_clients()
        conninfo = EmbeddedServer(world.data).conninfo("postgres")
        with psycopg.connect(conninfo, autocommit=True) as conn:
            return check(folder.glob("*.notes"), conn), happened


def test_a_client_that_is_killed_last_leaves_no_lock(backend: Backend, tmp_path: Path) -> None:
    info = lock_info("of-the-killed-client", Who="backend-0")
    backend.post(new_state()).raise_for_status()
    backend.lock(info).raise_for_status()
    note = json.dumps({"who": "backend-0", "state": backend.name, "lock": info["ID"]})
    notes = tmp_path / "backend-0.notes"
    notes.write_text(f"{note}\n")
    assert note in describe_lock(backend.name, info, [notes])

    with losing_answers(backend.server.url) as proxy, ExitStack() as stack:
        world = World(tmp_path, proxy, stack)
        world.start_client(backend.name, "backend", "backend-0")
        world.stop_clients()
    assert backend.lock(lock_info("next")).status_code == 200


@pytest.mark.costly
def test_nothing_is_lost() -> None:
    notes, _ = _run(clients=9, seconds=0, megabytes=1000)
    assert len(notes.written) > 9


@pytest.mark.chaos
def test_nothing_is_lost_for_minutes() -> None:
    notes, happened = _run(64, int(os.environ.get("KL_CHAOS_SECONDS", "300")), megabytes=6000)
    cuts = quantiles(notes.seconds, n=1000)
    print(f"acknowledged writes: {len(notes.written)}")
    for kind, count in Counter(seen.who.partition("-")[0] for seen in notes.written).most_common():
        print(f"  by {kind}: {count}")
    print(f"reads: {len(notes.read)}")
    print(f"refused while somebody else was there: {len(notes.refused)}")
    print(f"refused because a lease had ended: {len(notes.lost)}")
    print(f"requests: {notes.counts['requests']}, sent again: {notes.counts['sent again']}")
    print(f"time of a request: median {cuts[499]:.3f} s, 99 % {cuts[989]:.3f} s")
    for name, count in sorted(happened.items()):
        print(f"{name.replace('_', ' ')}: {count}")
