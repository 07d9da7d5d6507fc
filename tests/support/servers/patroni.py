"""The cluster of deploy/patroni on loopback: three nodes with etcd, Patroni and PostgreSQL."""

import os
import re
import subprocess
from contextlib import ExitStack, contextmanager, suppress

import httpx
import psutil

from pyengine.embedded import programs
from tests.support.processes.client import ROOT
from tests.support.servers.clusters import VERSIONS
from tests.support.servers.daemons import daemon_directory, free_ports, require

DEPLOY = ROOT / "deploy" / "patroni"
NUMBERS = "123"


class Node:
    def __init__(self, number, ports, directory, run_as):
        self.port = ports[number, "5432"]
        self._directory, self._run_as, self._processes = directory, run_as, []
        own, shared = (DEPLOY / "node.env").read_text().split("# The same on every node.")
        text = own.replace("db1", f"db{number}").replace(".1:", f".{number}:") + shared
        text = re.sub(r"192\.0\.2\.(\d):(\d+)", lambda m: f"127.0.0.1:{ports[m[1], m[2]]}", text)
        assert set(re.findall(r"\d+(?:\.\d+){3}", text)) == {"127.0.0.1"}
        self._env = dict(re.findall(r"(?m)^(\w+)=(.*)$", text)) | {
            "PATH": os.defpath,
            "HOME": str(directory),
            "ETCD_DATA_DIR": str(directory / "etcd"),
            "PATRONI_POSTGRESQL_DATA_DIR": str(directory / "data"),
            # The Patroni of a distribution does not know later versions of PostgreSQL.
            "PATRONI_POSTGRESQL_BIN_DIR": str(programs.find_server(min(VERSIONS))[1].parent),
        }
        # A test must never arm the machine's watchdog.
        config = (DEPLOY / "patroni.yml").read_text() + 'watchdog: {mode: "off"}\n'
        (directory / "patroni.yml").write_text(config)

    def start(self):
        with (self._directory / "log").open("ab") as log:
            options = {"env": self._env, "stdout": log, "stderr": log}
            patroni = [require("patroni"), "patroni.yml"]
            self._processes.append(subprocess.Popen([require("etcd")], **options))
            self._processes.append(subprocess.Popen(patroni, **options, **self._run_as))

    def kill(self):
        """SIGKILL everything on the node."""
        pids = [process.pid for process in self._processes]
        with suppress(FileNotFoundError):
            if pids:  # Patroni detaches its PostgreSQL
                first_line = (self._directory / "data/postmaster.pid").read_text().split()[:1]
                # The PID is negative while Patroni runs crash recovery in single-user mode.
                pids += [abs(int(pid)) for pid in first_line]
        victims = []
        for pid in pids:
            with suppress(psutil.NoSuchProcess):
                victims += [psutil.Process(pid), *psutil.Process(pid).children(recursive=True)]
        for victim in victims:
            with suppress(psutil.NoSuchProcess):
                victim.kill()
        while self._processes:
            self._processes.pop().wait()

    def has_role(self, role):
        """Return whether the node has a role, which is "primary", "replica" or "synchronous"."""
        url = f"http://{self._env['PATRONI_RESTAPI_LISTEN']}/{role}"
        try:
            return httpx.get(url, trust_env=False, verify=False).is_success  # noqa: S501 - no TLS
        except httpx.HTTPError:
            return False

    def log(self):
        return (self._directory / "log").read_text()


@contextmanager
def patroni_cluster():
    listeners = [(number, port) for number in NUMBERS for port in ("2379", "2380", "5432", "8008")]
    ports = dict(zip(listeners, free_ports(len(listeners)), strict=True))
    with ExitStack() as stack:
        nodes = [
            Node(number, ports, *stack.enter_context(daemon_directory())) for number in NUMBERS
        ]
        for node in nodes:
            stack.callback(node.kill)
            node.start()
        try:
            yield nodes
        except Exception:
            print(*(node.log()[-2500:] for node in nodes), sep="\n\n")
            raise


def cluster_url(nodes, user):
    hosts = ",".join(f"127.0.0.1:{node.port}" for node in nodes)
    return f"postgresql://{user}:CHANGE-ME@{hosts}/postgres?target_session_attrs=read-write"
