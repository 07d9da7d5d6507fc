"""On real Vault, a review binds write-only values and settings, but frees credentials."""

import pytest

from tests.support.teams.monorepo import Monorepo
from tests.support.teams.reviewed_values import APPLY, leaked, summary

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


GATEWAY = """
data "vault_kv_secret_v2" "gateway" {
  mount = "secret"
  name  = "review/gateway"
}
provider "vault" {
  alias   = "gated"
  address = data.vault_kv_secret_v2.gateway.data.address
  headers {
    name  = "X-Gateway"
    value = data.vault_kv_secret_v2.gateway.data.ticket
  }
}
resource "vault_policy" "gated" {
  provider = vault.gated
  name     = "review-gated"
  policy   = "# empty"
}
"""


@pytest.mark.costly
def test_an_argument_that_only_the_schema_calls_sensitive_is_a_credential(
    terraform, backend, vault
):
    def store(address, ticket):
        data = {"address": address, "ticket": ticket}
        vault.api.post("/v1/secret/data/review/gateway", json={"data": data})

    vault.configure(terraform, with_blocks=False)
    repository = Monorepo(terraform, backend.server.url, backend.name)
    repository.root("app", vault.blocks + GATEWAY)
    store(vault.link.url, "first")
    repository.plan("-out ../review.json -summary ../plan.md")
    assert "data.vault_kv_secret_v2.gateway.data.ticket (credentials)" in summary(repository)

    store(str(vault.api.base_url), "second")
    detail = repository.kl(APPLY, 1).table["app"][1]
    assert "ones: data.vault_kv_secret_v2.gateway.data.address;" in detail
    store(vault.link.url, "third")
    assert repository.kl(APPLY).results == {"app": "applied"}
