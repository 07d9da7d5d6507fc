"""Kill the primary of a Patroni cluster while real applies run. Print how long writes pause."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import pairwise
from threading import Event

import httpx
import psycopg
import pytest

from pyengine import install
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.client import start
from tests.support.processes.waiting import wait_for
from tests.support.servers.daemons import accepts
from tests.support.servers.patroni import cluster_url, patroni_cluster
from tests.support.servers.service import serving
from tests.support.states.documents import instance, lock_info, resource, state

CONFIGURATION = """
resource "terraform_data" "before" { count = 5 }
resource "terraform_data" "gate" {
  depends_on = [terraform_data.before]
  provisioner "local-exec" { command = "touch waiting; until [ -e go ]; do sleep 0.1; done" }
}
resource "terraform_data" "after" {
  count      = 5
  depends_on = [terraform_data.gate]
}
"""


@pytest.mark.chaos
def test_no_write_and_no_lock_is_lost(tmp_path):
    with patroni_cluster() as nodes, ExitStack() as stack:
        _primary(nodes)
        asyncio.run(install.migrate(cluster_url(nodes, "postgres")))
        with psycopg.connect(cluster_url(nodes, "postgres")) as conn:
            conn.execute("create role kld login password 'CHANGE-ME' in role kl_server")
        clients = []
        for _ in range(2):
            _, url = stack.enter_context(serving(KL_DATABASE_URL=cluster_url(nodes, "kld")))
            clients.append(stack.enter_context(httpx.Client(base_url=url, timeout=120)))
        for name in ("first", "second"):  # the second one shows that the cluster has healed
            primary = _primary(nodes)
            _fail_over(primary, cluster_url(nodes, "kld"), clients, tmp_path / name)
            primary.start()


def _primary(nodes):
    """Wait until both standbys follow, one of them synchronously."""
    wait_for(lambda: sum(node.has_role("replica") for node in nodes) == 2, seconds=180)
    wait_for(lambda: any(node.has_role("synchronous") for node in nodes))
    return wait_for(lambda: [node for node in nodes if node.has_role("primary")])[0]


def _fail_over(primary, url, clients, directory):
    writers = [Writer(client, f"{directory.name}-{n}") for n, client in enumerate(clients)]
    program, stop = next(iter(programs().values())), Event()
    with ThreadPoolExecutor() as threads, ExitStack() as stack:
        stack.callback(stop.set)
        applies = []
        for number, client in enumerate(clients * 2):
            terraform = Terraform(directory / str(number), program)
            terraform.use(f"{client.base_url}/v1/states/{directory.name}-apply-{number}")
            terraform.variables["TF_HTTP_RETRY_MAX"] = "10"  # as the documentation advises
            terraform.write(CONFIGURATION)
            running = stack.enter_context(terraform.running("apply", "-auto-approve"))
            applies.append((terraform, running))
            wait_for((terraform.folder / "waiting").exists)
        writing = [threads.submit(writer.run, stop) for writer in writers]
        wait_for(lambda: all(len(writer.acknowledged) > 50 for writer in writers))

        primary.kill()
        promotion = threads.submit(_seconds_until_writable, url)
        before = {writer: len(writer.acknowledged) for writer in writers}
        for terraform, _ in applies:
            (terraform.folder / "go").touch()  # they save while there is no primary
        assert [client.get("/readyz").status_code for client in clients] == [503, 503]
        with start("verify", env={"KL_STATE_URL": str(clients[0].base_url)}) as kl:
            assert kl.wait() == 0
        wait_for(lambda: all(len(w.acknowledged) > count + 10 for w, count in before.items()))
        stop.set()
        for terraform, running in applies:
            done = running.finish()
            assert done.exit_code == 0, done.out
            assert "11 added" in done.out
            terraform("plan", "-detailed-exitcode")  # all is stored, and the lock is released
    for writer, future, other in zip(writers, writing, reversed(clients), strict=True):
        future.result()
        writer.check(other)
    pause = max(b - a for writer in writers for a, b in pairwise(writer.acknowledged))
    count = sum(len(writer.acknowledged) for writer in writers)
    print(f"\n{directory.name} failover: writes paused for {pause:.1f} s; none of {count} is lost")
    print(f"the cluster itself accepted a commit after {promotion.result():.1f} s")


def _seconds_until_writable(url):
    began = time.monotonic()
    wait_for(lambda: accepts(url), seconds=120)
    with psycopg.connect(url) as conn:
        conn.execute("select pg_logical_emit_message(true, 'test', '')")  # waits for a standby
    return time.monotonic() - began


class Writer:
    """Takes a new lock, which it keeps, and writes a new version, again and again."""

    def __init__(self, client, name):
        self.acknowledged = []  # when
        self._client, self._name, self._path = client, name, f"/v1/states/{name}"

    def run(self, stop):
        while not stop.is_set():
            serial = len(self.acknowledged) + 1
            self._send("LOCK", f"{self._path}-{serial}", lock_info(f"{self._name}-{serial}"))
            self._send("POST", self._path, _document(serial))
            self.acknowledged.append(time.monotonic())

    def check(self, client):
        for serial in range(1, len(self.acknowledged) + 1):
            stored = client.get(self._path, params={"version": f"v{serial}"})
            assert stored.json() == _document(serial)
            refused = client.request("LOCK", f"{self._path}-{serial}", json=lock_info("other"))
            assert (refused.status_code, refused.json()["ID"]) == (423, f"{self._name}-{serial}")

    def _send(self, method, path, body):
        def is_acknowledged():
            response = self._client.request(method, path, json=body)
            assert response.status_code in (200, 503), response.text
            return response.is_success

        wait_for(is_acknowledged, seconds=120)


def _document(serial):
    return state(serial, resource("a", instance({"id": str(serial)})))
