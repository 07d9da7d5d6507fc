"""A scheduled apply with -changed keeps Vault's credentials valid."""

import pytest

from tests.support.modules.scoped_plans import is_native, run
from tests.support.teams.branches import APPLY

pytestmark = pytest.mark.slow

TOKEN = """
resource "vault_token" "job" {
  policies  = ["default"]
  no_parent = true
  ttl       = "1h"
}
"""
POLICY = """
resource "vault_policy" "unrelated" {
  name   = "unrelated"
  policy = "# grants nothing"
}
"""


@pytest.mark.parametrize(
    "more",
    [POLICY, pytest.param('resource "terraform_data" "a" {}', marks=pytest.mark.costly)],
    ids=["beside a policy", "the only object"],
)
def test_a_token_that_is_gone_is_replaced_without_an_edit(terraform, backend, vault, more):
    def accessor():
        (token,) = (each for each in backend.get().json()["resources"] if each["name"] == "job")
        return {"accessor": token["instances"][0]["attributes"]["id"]}

    vault.configure(terraform)
    terraform.write(TOKEN + more)
    terraform("init")
    terraform.apply()
    run(terraform, APPLY)
    # To the provider, a revoked token looks like an expired one.
    vault.api.post("/v1/auth/token/revoke-accessor", json=accessor()).raise_for_status()
    assert is_native(run(terraform, APPLY).err)
    assert vault.api.post("/v1/auth/token/lookup-accessor", json=accessor()).is_success
