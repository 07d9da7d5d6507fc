"""A newer Terraform writes its own version into a state of 1.5, and adds no marks."""

import json

import pytest

from tests.support.clouds.cloud import find_mirror
from tests.support.modules.terraform import OLD_BINARIES, Folders, programs

pytestmark = pytest.mark.slow

PROVIDERS = ("random", "tls")
MAIN = """
resource "random_password" "db" {  # a plain word, which only a mark or a schema can mask
  length  = 12
  upper   = false
  numeric = false
  special = false
}
resource "random_pet" "public" { prefix = "searchable" }
resource "tls_private_key" "deploy" { algorithm = "ED25519" }
"""


@pytest.fixture
def mirror():
    found = find_mirror(*(f"hashicorp/{name}" for name in PROVIDERS))
    if found is None:
        pytest.skip(f"KL_TEST_PROVIDER_MIRROR names no folder with {', '.join(PROVIDERS)}")
    return found


def shown(backend):
    query = "select attributes from kl.resource_history where state_name = %(name)s"
    return json.dumps(backend.rows(query))


@pytest.mark.parametrize(
    "old", [b for b in OLD_BINARIES if b[0].endswith("terraform")], ids=["1.5"]
)
def test_state_pull_and_migrate_state(tmp_path, service, mirror, old):
    before, after = (Folders(tmp_path, binary)() for binary in (old, programs()["terraform"]))
    before.find_providers_in(mirror)
    before.write(MAIN)
    before("init")
    before.apply()
    pulled, migrated, complete = (service.backend() for _ in range(3))
    pulled.post(after("state", "pull").encode(), source="import").raise_for_status()
    after.point_at(migrated.address)
    after("init", "-migrate-state", "-force-copy")
    for backend in (pulled, migrated):
        document = backend.get().json()
        assert not document["terraform_version"].startswith("1.5.")
        password = document["resources"][0]["instances"][0]["attributes"]["result"]
        assert json.dumps(password) not in shown(backend)
        assert "PRIVATE KEY" not in shown(backend)

    after.apply()
    complete.post(after("state", "pull").encode(), source="import").raise_for_status()
    assert "searchable" in shown(complete)
    assert "PRIVATE KEY" not in shown(complete)
