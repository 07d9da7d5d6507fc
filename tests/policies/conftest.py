"""A server that requires tokens, and that has no states at the start of each test."""

import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from server import commands
from tests.support.processes.client import Kl
from tests.support.servers.guarded import Guarded


@pytest.fixture(scope="session")
def policy_server(cluster, lasting_server):
    server = lasting_server(cluster, KL_AUTH="database")
    server.client.headers["Authorization"] = f"Bearer {Guarded(server).token('admin')}"
    return server


@pytest.fixture
def server(policy_server):
    yield policy_server
    policy_server.superuser.execute(
        "update kl_internal.states set deleted_at = now() where deleted_at is null;"
        " delete from kl_internal.policies"
    )


@pytest.fixture
def sign_in(server, monkeypatch):
    """Give `kl` a new token, and return it."""

    def sign_in(*permissions, **limits):
        monkeypatch.setenv("KL_TOKEN", Guarded(server).token(*permissions, **limits))
        return os.environ["KL_TOKEN"]

    return sign_in


@pytest.fixture
def kl(server, sign_in, monkeypatch, tmp_path, capfdbinary):
    """`kl` with a read-only token."""
    for name in [name for name in os.environ if name.startswith(("KL_", "TF_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("KL_STATE_URL", server.url)
    monkeypatch.chdir(tmp_path)
    sign_in("state:read", "state:view")
    return Kl(capfdbinary)


@pytest.fixture
def check(kl):
    """Run `kl check` on a plan for each state, and optionally with a policy to try."""

    def check(plans, *options, policy=None):
        arguments = list(options)
        for number, (state, plan) in enumerate(plans.items()):
            Path(f"{number}.json").write_bytes(plan)
            arguments.append(f"{state}={number}.json")
        if policy:
            Path("draft.sql").write_text(policy)
            arguments.append("-policy=draft.sql")
        return kl("check", *arguments)

    return check


@pytest.fixture
def found(check):
    """Return the violations of a policy as tuples."""

    def found(policy, **plans):
        (result,) = check(plans, "-json", policy=policy).json["policies"]
        assert result["error"] is None
        return [tuple(violation.values()) for violation in result["violations"]]

    return found


@pytest.fixture
def kld(server):
    """Run a command, and return its output or its error."""

    def kld(*words, sql=None, **env):
        urls = {
            "KL_DATABASE_URL": server.database.conninfo("postgres"),
            "KL_QUERY_URL": server.database.conninfo("kl_query"),
        }
        result = CliRunner().invoke(commands.kld, words, input=sql, env=urls | env)
        return result.output.strip() or str(result.exception or "")

    return kld
