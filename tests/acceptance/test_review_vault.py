"""On real Vault, a review binds a write-only value, and what selects an ephemeral one."""

import pytest

from tests.support.monorepo import Monorepo
from tests.support.reviewed_values import APPLY, leaked, summary

pytestmark = pytest.mark.slow

APP = """
variable "pin" { sensitive = true }
variable "source_name" { default = "staging" }
ephemeral "vault_kv_secret_v2" "source" {
  mount = "secret"
  name  = "review/${var.source_name}"
}
resource "vault_kv_secret_v2" "copy" {
  mount = "secret"
  name  = "review/copy"
  data_json_wo = jsonencode({
    pin = var.pin
    key = ephemeral.vault_kv_secret_v2.source.data.key
  })
  data_json_wo_version = 1
}
"""


def test_a_write_only_value_is_bound_except_for_its_ephemeral_part(terraform, backend, vault):
    def store(name, key):
        vault.api.post(f"/v1/secret/data/review/{name}", json={"data": {"key": key}})

    def stop(**variables):
        return repository.kl(APPLY, 1, **variables).table["app"][1]

    vault.configure(terraform, with_blocks=False)
    repository = Monorepo(terraform, backend.server.url, backend.name)
    repository.root("app", vault.blocks + APP)
    store("staging", "first")
    store("prod", "other")
    repository.plan("-out ../review.json -summary ../plan.md", TF_VAR_pin="kiwi")
    assert "ephemeral.vault_kv_secret_v2.source (ephemeral)" in summary(repository)
    assert leaked(repository, "kiwi") == []

    assert "ones: var.pin;" in stop(TF_VAR_pin="apple")
    assert "ones: var.source_name;" in stop(TF_VAR_pin="kiwi", TF_VAR_source_name="prod")
    store("staging", "second")
    assert repository.kl(APPLY, TF_VAR_pin="kiwi").results == {"app": "applied"}
    copy = vault.api.get("/v1/secret/data/review/copy").json()["data"]["data"]
    assert copy == {"pin": "kiwi", "key": "second"}
    assert "already applied" in repository.kl(APPLY, TF_VAR_pin="kiwi").err
