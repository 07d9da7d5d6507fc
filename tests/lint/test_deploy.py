"""The files in deploy/ are valid for the programs that read them, and name commands that exist."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models.dashboard import Dashboard

from cli.main import kl
from server.commands import kld
from tests.support.network.certificates import self_signed
from tests.support.processes.waiting import wait_for
from tests.support.servers.daemons import free_ports

pytestmark = pytest.mark.variant

DEPLOY = Path(__file__).parents[2] / "deploy"
_SECRET = {"KILOLOCK_DATABASE_PASSWORD": "made-up"}


def _find(program: str) -> str:
    path = shutil.which(program)
    if path is None:
        pytest.skip(f"{program} is not installed")
    return path


def _commands() -> Iterator[str]:
    """Yield each command that a file starts, as words of a shell."""
    for unit in DEPLOY.glob("systemd/*.service"):
        yield re.findall(r"^ExecStart=\S+/(kld? .*)$", unit.read_text("utf-8"), re.MULTILINE)[0]
    for file in (DEPLOY / "container/Containerfile", DEPLOY / "kubernetes/kilolock.yaml"):
        text = file.read_text("utf-8")
        for words in re.findall(r"^\s*(?:CMD|command:) \[(.*)\]$", text, re.MULTILINE):
            if re.match(r'"?kld?\b', words):
                yield words.replace(",", "")


@pytest.mark.parametrize("command", sorted(set(_commands())))
def test_commands_exist(command: str) -> None:
    program, *words = shlex.split(command)
    group = {"kl": kl, "kld": kld}[program]
    with pytest.raises(SystemExit) as done:
        group.main([*words, "-h"], prog_name=program)
    assert done.value.code == 0


def test_systemd_reads_the_units(tmp_path: Path) -> None:
    units = []
    for unit in sorted((DEPLOY / "systemd").iterdir()):
        units.append(tmp_path / unit.name)
        text = unit.read_text("utf-8").replace(
            "/opt/kilolock/bin", str(Path(sys.executable).parent)
        )
        units[-1].write_text(text, "utf-8")
    command = [_find("systemd-analyze"), "verify", "--man=no", *units]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_compose_reads_its_file() -> None:
    command = [_find("docker-compose"), "--file", DEPLOY / "container/compose.yaml", "config"]
    subprocess.run(command, check=True, capture_output=True, env=os.environ | _SECRET)


def _keeps(read: object, given: object) -> bool:
    """Tell whether everything that was given was read."""
    if isinstance(given, dict) and isinstance(read, dict):
        return all(key in read and _keeps(read[key], value) for key, value in given.items())
    if isinstance(given, list) and isinstance(read, list):
        return len(read) == len(given) and all(map(_keeps, read, given))
    return read == given


def test_grafana_knows_all_words_of_the_dashboard() -> None:
    given = json.loads((DEPLOY / "monitoring/dashboard.json").read_text("utf-8"))
    assert _keeps(json.loads(JSONEncoder().encode(Dashboard.from_json(given))), given)


@pytest.mark.slow
def test_kubernetes_accepts_the_objects(tmp_path: Path) -> None:
    """A real API server checks them."""
    etcd, apiserver, kubectl = map(_find, ("etcd", "kube-apiserver", "kubectl"))
    self_signed(tmp_path)
    (tmp_path / "tokens").write_text("token,admin,admin,system:masters\n", "ascii")
    store, peers, port = free_ports(3)
    urls = [f"http://127.0.0.1:{store}", f"http://127.0.0.1:{peers}"]
    servers = [
        [etcd, "--data-dir=etcd", f"--listen-client-urls={urls[0]}",
         f"--advertise-client-urls={urls[0]}", f"--listen-peer-urls={urls[1]}"],
        [apiserver, f"--etcd-servers={urls[0]}", f"--secure-port={port}", "--cert-dir=own",
         "--service-account-key-file=cert.pem", "--service-account-signing-key-file=key.pem",
         "--service-account-issuer=https://kubernetes.example", "--token-auth-file=tokens",
         "--authorization-mode=RBAC", "--service-cluster-ip-range=10.0.0.0/24"],
    ]  # fmt: skip
    address = [
        "--server",
        f"https://127.0.0.1:{port}",
        "--insecure-skip-tls-verify",
        "--token=token",
    ]

    def ask(*words: str | Path) -> subprocess.CompletedProcess[str]:
        command = [kubectl, *address, *words]
        return subprocess.run(command, check=False, capture_output=True, text=True)

    with ExitStack() as stack:
        log = stack.enter_context((tmp_path / "log").open("wb"))
        for command in servers:
            process = subprocess.Popen(command, cwd=tmp_path, stdout=log, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)
        wait_for(lambda: ask("get", "--raw", "/readyz").stdout == "ok")
        done = ask("apply", "--dry-run=server", "-f", DEPLOY / "kubernetes/kilolock.yaml")
    assert (done.returncode, done.stderr) == (0, "")
