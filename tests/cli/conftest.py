"""`kl` over SQL and over HTTP, on one database."""

import json
import os
from pathlib import Path

import pytest

from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.services import running_services
from tests.support.processes.client import Kl, Place, Put
from tests.support.servers.clusters import Database
from tests.support.servers.service import Server
from tests.support.states.documents import Json


@pytest.fixture(scope="module")
def cli_database(service: Server) -> Database:
    """The database that all tests of `kl` share. Each has state names of its own."""
    return service.database


@pytest.fixture(params=[pytest.param("sql", marks=pytest.mark.variant), "http"])
def place(request: pytest.FixtureRequest, service: Server) -> Place:
    """Each way to reach states. Over SQL, each command pays for a new session."""
    env = {
        "sql": {
            "KL_DATABASE_URL": service.database.conninfo(),
            "KL_QUERY_URL": service.database.conninfo("kl_query"),
        },
        "http": {"KL_STATE_URL": f"{service.url}/v1/states/of-the-url"},
    }
    return Place(env[request.param], service.database)


@pytest.fixture
def kl(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes]
) -> Kl:
    """`kl` in an empty folder, with none of its variables set."""
    for name in [name for name in os.environ if name.startswith(("KL_", "TF_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("USER", "ann")
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "share"))
    monkeypatch.chdir(tmp_path)
    return Kl(capfdbinary)


@pytest.fixture
def here(kl: Kl, cli_database: Database, monkeypatch: pytest.MonkeyPatch) -> Kl:
    """`kl` that works in the database."""
    monkeypatch.setenv("KL_DATABASE_URL", cli_database.conninfo())
    return kl


@pytest.fixture
def at(place: Place, kl: Kl, monkeypatch: pytest.MonkeyPatch) -> Kl:
    """`kl` that works at `place`."""
    for name, value in place.env.items():
        monkeypatch.setenv(name, value)
    return kl


@pytest.fixture
def name(request: pytest.FixtureRequest) -> str:
    """A state name that no other test has."""
    return str(request.node.name)


@pytest.fixture
def put(at: Kl, name: str, tmp_path: Path) -> Put:
    """Import documents as the next versions of a state."""

    def put(*documents: Json | bytes, state: str = name) -> None:
        for document in documents:
            body = document if isinstance(document, bytes) else json.dumps(document).encode()
            (tmp_path / "state.json").write_bytes(body)
            done = at("state", "push", "state.json", f"-state={state}")
            assert done.exit_code == 0, done.err

    return put


@pytest.fixture(scope="session")
def cloud():
    """The URL of a mock of AWS. Each test has buckets of its own."""
    with running_cloud() as url:
        yield url


@pytest.fixture
def services(kl, tmp_path, monkeypatch):  # noqa: ARG001 - it clears the variables first
    """The stand-ins for HCP Terraform and GitLab, with their tokens in the environment."""
    with running_services(tmp_path / ".services") as (hcp, gitlab, variables):
        for variable, value in variables.items():
            monkeypatch.setenv(variable, value)
        monkeypatch.setattr("pyengine.client.migration.sources.service.PAUSES", (0,))
        yield hcp, gitlab


@pytest.fixture
def hcp(services):
    return services[0]


@pytest.fixture
def gitlab(services):
    return services[1]
