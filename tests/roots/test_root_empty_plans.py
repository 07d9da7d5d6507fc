"""An empty plan is applied only to an encrypted state."""

import pytest

from tests.support.terraform import programs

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


def test_an_empty_plan_creates_no_state(repository, service):
    """The state may still have to be migrated, and an existing one would end that guard."""
    repository.root("a")
    repository.apply()
    assert service.backend(f"{repository.prefix}/a").get().status_code == 404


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
