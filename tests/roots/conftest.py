"""A repository whose states are on the server that all tests share."""

import pytest

from tests.support.modules.terraform import Terraform, programs
from tests.support.teams.monorepo import Monorepo

# As in tests/acceptance: CI repeats the tests marked `opentofu` on the second binary.
_PROGRAMS = [
    pytest.param(name, marks=[pytest.mark.repeat] if number else [])
    for number, name in enumerate(programs())
]


@pytest.fixture(params=_PROGRAMS or [None])
def repository(tmp_path, backend, request):
    if request.param is None:
        pytest.skip("terraform is not on PATH")
    terraform = Terraform(tmp_path.resolve(), programs()[request.param])
    return Monorepo(terraform, backend.server.url, backend.name)
