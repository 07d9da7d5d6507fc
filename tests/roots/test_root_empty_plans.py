"""An empty plan is applied only for the drift of a full refresh, or to an encrypted state."""

import pytest

from tests.support.clouds.disk import REQUIRED, install_disk, item, use_account
from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import programs

pytestmark = pytest.mark.slow

ENCRYPTION = """
    key_provider "pbkdf2" "k" {
      passphrase = "a passphrase for this test"
      iterations = 200000
    }
    method "aes_gcm" "new" { keys = key_provider.pbkdf2.k }
    method "unencrypted" "old" {}
    state {
      method = method.aes_gcm.new
      fallback { method = method.unencrypted.old }
    }
"""
FILE = """
resource "local_file" "a" {
  count    = 1
  filename = "NAME"
  content  = "locals { a = 1 }"
}
"""


def test_an_empty_plan_creates_no_state(repository, service):
    """The state may still have to be migrated, and an existing one would end that guard."""
    repository.root("a")
    repository.apply()
    assert service.backend(f"{repository.prefix}/a").get().status_code == 404


@pytest.mark.opentofu
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_an_empty_plan_creates_no_encrypted_state(repository, service):
    repository.root("a")
    repository.apply(TF_ENCRYPTION=ENCRYPTION)
    assert service.backend(f"{repository.prefix}/a").get().status_code == 404


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
@pytest.mark.parametrize("place", ["block", "variable"])
def test_a_state_is_encrypted_without_other_changes(repository, service, place):
    repository.root("a", 'R "a" {}')
    repository.settle()
    variables = {"TF_ENCRYPTION": ENCRYPTION} if place == "variable" else {}
    if place == "block":
        repository.write("a/keys.tf", f"terraform {{\nencryption {{{ENCRYPTION}}}\n}}")
    assert repository.plan(**variables).planned == {"a"}
    repository.apply(**variables)
    assert "encrypted_data" in service.backend(f"{repository.prefix}/a").get().json()


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize(("deleted", "stored"), [("a", ["b"]), ("ab", [])])
def test_a_refresh_is_stored(repository, service, deleted, stored):
    install_providers(repository.terraform, "local")
    repository.root("net")
    for name in "ab":
        arguments = f'filename = "{name}.txt"\ncontent = ""'
        repository.write(f"net/{name}.tf", f'resource "local_file" "{name}" {{\n{arguments}\n}}')
    repository.apply()
    for name in deleted:
        (repository.top / f"net/{name}.tf").unlink()
        (repository.top / f"net/{name}.txt").unlink()
    assert "1 root: 1 unchanged" in repository.kl("apply -recursive -auto-approve").out
    resources = service.backend(f"{repository.prefix}/net").get().json()["resources"]
    assert [each["name"] for each in resources] == stored


@pytest.mark.costly
def test_the_empty_plan_of_a_scope_writes_nothing(repository, service):
    """Nobody approves it, so it must not go on to compute the outputs."""
    install_providers(repository.terraform, "local")
    repository.root("net", FILE.replace("NAME", "a.txt"))
    repository.apply()
    before = service.backend(f"{repository.prefix}/net").get().json()
    repository.edit("net/main.tf", "count    = 1", "count = 0")
    (repository.top / "net/a.txt").unlink()
    printed = repository.client()(f"-chdir={repository.top}/net", "apply", "-f=main.tf")
    assert "No changes" in printed
    assert service.backend(f"{repository.prefix}/net").get().json() == before


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_configuration_file_that_the_cut_leaves_out_is_no_drift(repository):
    """OpenTofu encrypts the plan, so kl has only `show -json`. Terraform ignores the variable."""
    settings = ENCRYPTION.partition("state {")[0] + "plan { method = method.aes_gcm.new }"
    repository.terraform.variables["TF_ENCRYPTION"] = settings
    install_providers(repository.terraform, "local")
    repository.root("net", FILE.replace("NAME", "a.tf"))
    repository.apply()
    repository.edit("net/main.tf", "count    = 1", "count = 0")
    printed = repository.client()(f"-chdir={repository.top}/net", "plan", "-f=main.tf")
    assert "local_file.a[0] will be destroyed" in printed


@pytest.mark.costly
def test_a_refresh_in_another_account_is_stored_only_if_it_is_accepted(repository, service):
    def stored():
        return len(service.backend(f"{repository.prefix}/app").get().json()["resources"])

    install_disk(repository.terraform)
    repository.root("app", REQUIRED + item("a"))
    repository.apply()
    repository.root("app", REQUIRED + 'provider "disk" {}')
    use_account(repository.terraform, "other")
    assert repository.kl("apply -recursive -auto-approve", 1).results == {"app": "stopped"}
    assert repository.kl("apply -recursive", 1, answers="no\n").results == {"app": "not run"}
    assert stored() == 1
    repository.kl("apply -recursive -auto-approve -accept-deletions")
    assert stored() == 0
