"""The commands of the page about -recursive."""

import pytest

from tests.support.modules.terraform import programs
from tests.support.project.reader import reading
from tests.support.teams.monorepo import with_a_replaced_network

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH"),
]


@pytest.mark.costly
def test_root_modules(service, backend, tmp_path):
    repository = with_a_replaced_network(tmp_path, service.url, backend.name)
    with reading(tmp_path, service.database, KL_STATE_URL=service.url) as reader:
        reader.run(f"cd {repository.top}")
        reader.read("docs/plan-and-apply/root-modules.md")
    assert "terraform_data.a" in (repository.top / "plan.md").read_text()
    assert repository.plan().table == {}
