"""A server that asks for tokens, its administrator, and an issuer of identity tokens."""

import os

import pytest
from click.testing import CliRunner

from server import commands
from tests.support.network.identity import running_issuer
from tests.support.processes.client import Kl
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server


@pytest.fixture(scope="session")
def guarded(newest_cluster):
    """`guarded.server` sends an administrator's token unless a request has another."""
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        made = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {made.token('admin', name='root')}"
        yield made


@pytest.fixture(scope="module")
def issuer():
    with running_issuer() as running:
        yield running


@pytest.fixture
def kld(guarded):
    """Run a command, and return its output or its error."""

    def run(*words):
        env = {"KL_DATABASE_URL": guarded.server.database.conninfo("postgres")}
        result = CliRunner().invoke(commands.kld, words, env=env)
        return result.output.strip() or str(result.exception)

    return run


@pytest.fixture
def kl(monkeypatch, tmp_path, capfdbinary):
    for name in [name for name in os.environ if name.startswith(("KL_", "TF_", "ACTIONS_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("COLUMNS", "200")
    monkeypatch.chdir(tmp_path)
    return Kl(capfdbinary)
