"""The CPU time of Terraform's requests with real AWS objects.

It counts kld and its sessions in PostgreSQL. The work that an upload leaves to the server's
background task is done after each upload, and counted apart.
"""

import json
import statistics
from collections import defaultdict

import pytest

from tests.figures.table import Table
from tests.support.estates import real_aws
from tests.support.estates.measuring import cpu_clock, process_of, sizes
from tests.support.servers.clusters import running_cluster
from tests.support.servers.service import running_server
from tests.support.states.documents import lock_info

pytestmark = pytest.mark.bench

FIRST, ONE_CHANGE = "first upload", "one change"
UPGRADE, DEFAULT_TAG = "provider's upgrade", "new default tag"
_EDITS = (
    *[(ONE_CHANGE, real_aws.change_one)] * 2,
    (UPGRADE, real_aws.upgrade_provider),
    (DEFAULT_TAG, real_aws.add_default_tag),
)
_ROUNDS = {100: 15, 1000: 7}  # other sizes get five
_OTHER_STATES = 80
_SESSIONS = """
    select pid from pg_stat_activity
    where datname = current_database() and application_name = 'kld'
"""
# The server's background task uses the same sessions as the requests.
_STOP_THE_BACKGROUND_TASK = """
    alter function kl.fill_cache() rename to fill_cache_now;
    create function kl.fill_cache() returns integer language sql return 0
"""


class Installation:
    """A server, with the CPU milliseconds of its requests by their kind."""

    def __init__(self, server):
        self.server, self.costs = server, defaultdict(list)
        self._pid = process_of(server).pid
        server.superuser.execute(_STOP_THE_BACKGROUND_TASK)

    def apply(self, kind, name, body):
        """Send the requests of one `terraform apply`."""
        lock = json.dumps(lock_info("bench"))
        self.send("lock", "LOCK", name, lock)
        if kind != FIRST:
            self.send("read", "GET", name)
        upload = self.send(kind, "POST", f"{name}?ID=bench", body)
        self.send("unlock", "UNLOCK", name, lock)
        self.costs[f"{kind} with its deferred work"].append(upload + self.do_deferred_work())

    def do_deferred_work(self):
        """Return its CPU milliseconds."""
        pid = self.server.superuser.info.backend_pid
        before = cpu_clock(pid)
        while self.server.rows("select kl.fill_cache_now()") != [(0,)]:
            pass
        return cpu_clock(pid) - before

    def send(self, kind, method, name, body=None):
        """Send one request, and return its CPU milliseconds."""
        before = self._clocks()
        self.server.client.request(method, f"/v1/states/{name}", content=body).raise_for_status()
        cost = sum(used - before.get(pid, 0) for pid, used in self._clocks().items())
        self.costs[kind].append(cost)
        return cost

    def _clocks(self):
        sessions = [pid for (pid,) in self.server.rows(_SESSIONS)]
        assert sessions, "the database's share would be missing"
        return {pid: cpu_clock(pid) for pid in (self._pid, *sessions)}


@pytest.fixture(scope="module")
def installation():
    with (
        running_cluster(durable=True) as cluster,
        cluster.clone() as database,
        running_server(database) as server,
    ):
        filled = Installation(server)
        fill(filled)
        yield filled


def fill(installation):
    """Add other states, because an empty database hides costs. Then warm up the sessions."""
    for number in range(_OTHER_STATES):
        body = as_terraform_writes(real_aws.document(100, f"other{number}"))
        installation.apply(FIRST, f"other{number}", body)
    run_round(installation, 100, "warm0")
    installation.server.superuser.execute("vacuum analyze")
    for name in ("warm1", "warm2"):
        run_round(installation, 100, name)


def as_terraform_writes(document):
    return json.dumps(document, indent=2).encode() + b"\n"


def run_round(installation, size, name):
    """Upload a new state, and each of its edits."""
    document = real_aws.document(size, name)
    uploads = [(FIRST, as_terraform_writes(document))]
    for kind, edit in _EDITS:
        edit(document)
        uploads.append((kind, as_terraform_writes(document)))
    for kind, body in uploads:
        installation.apply(kind, name, body)


@pytest.mark.parametrize("size", sizes(100, 1000, 10_000))
def test_real_uploads(installation, size):
    installation.costs.clear()
    for number in range(_ROUNDS.get(size, 5)):
        run_round(installation, size, f"r{size}x{number}")

    table = Table()
    for kind, costs in sorted(installation.costs.items()):
        table.note(f"{kind}, CPU ms", statistics.median(costs))
    table.show()
