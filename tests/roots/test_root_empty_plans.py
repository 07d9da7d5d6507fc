"""Some applies write the state although their plan is empty."""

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


@pytest.mark.opentofu
def test_a_new_root_without_objects_gets_a_state_for_its_reader(repository):
    repository.root("net", 'R "a" { count = 0 }\noutput "id" { value = one(T.a[*].id) }')
    repository.root("app", 'READ(net)\nR "a" { input = try(O.net.id, "none") }')
    assert repository.plan().table == {"app": ("changes", "1 to create (preview after net)")}
    assert repository.apply().results == {"app": "applied"}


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
