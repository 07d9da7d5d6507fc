"""Terraform in folders over the server that all tests share."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clouds import real_services
from tests.support.modules.terraform import Folders, Terraform, programs
from tests.support.servers.clusters import Cluster, running_cluster
from tests.support.servers.service import Backend

# Every test runs on the first binary. CI repeats those marked `opentofu` on the other one.
_PROGRAMS = [
    pytest.param(name, marks=[pytest.mark.repeat] if number else [])
    for number, name in enumerate(programs())
]


@pytest.fixture(params=_PROGRAMS or [None])
def folder(tmp_path: Path, request: pytest.FixtureRequest) -> Folders:
    """Make folders for terraform or tofu."""
    if request.param is None:
        pytest.skip("terraform is not on PATH")
    return Folders(tmp_path, programs()[request.param])


@pytest.fixture
def terraform(folder: Folders, backend: Backend) -> Terraform:
    """Terraform in a folder over a state that no other test has."""
    return folder(backend)


@pytest.fixture(scope="module")
def other_cluster() -> Iterator[Cluster]:
    """A second cluster."""
    with running_cluster() as cluster:
        yield cluster


@pytest.fixture
def vault():
    with real_services.running_vault() as service:
        yield service


@pytest.fixture
def consul():
    with real_services.running_consul() as service:
        yield service


@pytest.fixture
def postgresql():
    with real_services.running_postgresql() as service:
        yield service


@pytest.fixture(scope="module")
def kubernetes():
    with real_services.running_kubernetes() as service:
        yield service
