"""Refreshes and narrow plans on real services: an outage, the wrong server, an ephemeral token."""

import json

import pytest

from tests.support.clouds import real_services
from tests.support.modules.scoped_plans import install_providers, kl

pytestmark = pytest.mark.slow

MOUNTS = """
resource "vault_mount" "apps" {
  path        = "apps"
  type        = "kv"
  description = "first"
}
resource "vault_mount" "billing" {
  path = "billing"
  type = "kv"
}
"""


def _mount(vault, path):
    vault.api.delete(f"/v1/sys/mounts/{path}").raise_for_status()
    settings = {"type": "kv", "description": "first"}
    vault.api.post(f"/v1/sys/mounts/{path}", json=settings).raise_for_status()


def _drift(terraform):
    rows = json.loads(kl(terraform).attempt("drift", "-json").out)
    return {row["address"]: row["drift_kind"] for row in rows}


@pytest.mark.opentofu
def test_namesakes_on_another_server_stop_a_refresh_and_a_narrow_apply(terraform, vault):
    vault.configure(terraform, with_blocks=False)
    terraform.write(MOUNTS)
    terraform("init")
    kl(terraform)("apply", "-changed", "-auto-approve")
    kl(terraform)("plan", "-changed")
    terraform.write(MOUNTS.replace("first", "second"))

    with real_services.running_vault() as staging:
        _mount(staging, "apps")
        terraform.variables.update(staging.variables)
        refreshed = kl(terraform).attempt("refresh")
        assert refreshed.exit_code == 1
        assert "another object of the same name for vault_mount.apps" in refreshed.out
        applied = kl(terraform).attempt("apply", "-changed", "-auto-approve")
        assert applied.exit_code == 1
        assert "or other objects of the same name" in applied.err

    terraform.variables.update(vault.variables)
    _mount(vault, "apps")  # one object that was created again by hand stops nothing
    assert "1 changed" in kl(terraform)("apply", "-changed", "-auto-approve")


@pytest.mark.costly
def test_a_policy_that_comes_back_empty_does_not_prove_the_server(terraform, vault):
    policy = 'resource "vault_policy" "%s" {\n  name = "%s"\n  policy = "# text"\n}\n'
    vault.configure(terraform, with_blocks=False)
    terraform.write(MOUNTS + policy % ("old", "old"))
    terraform("init")
    kl(terraform)("apply", "-changed", "-auto-approve")
    kl(terraform)("plan", "-changed")
    terraform.write(policy % ("new", "new"), "new.tf")
    with real_services.running_vault() as empty:
        terraform.variables.update(empty.variables)
        applied = kl(terraform).attempt("apply", "-changed", "-auto-approve")
    assert applied.exit_code == 1
    assert "found none of the objects of" in applied.err


@pytest.mark.costly
def test_a_release_returns_after_an_outage(terraform, backend, kubernetes):
    kubernetes.configure(terraform)
    terraform.write("apiVersion: v2\nname: web\nversion: 1.0.0\n", "web/Chart.yaml")
    terraform.write(f"""
resource "helm_release" "app" {{
  for_each = toset(["shop", "billing"])
  name     = "{backend.name}-${{each.key}}"
  chart    = "./web"
}}""")
    terraform("init")
    terraform.apply()
    kubernetes.link.unavailable = "billing"
    kl(terraform)("refresh")
    kubernetes.link.unavailable = None
    assert _drift(terraform) == {'helm_release.app["billing"]': "deleted"}
    assert terraform.attempt("apply", "-auto-approve").exit_code == 1  # the name is in use

    kl(terraform)("refresh")
    assert _drift(terraform) == {}
    assert "No changes" in terraform("plan")


EPHEMERAL = """
provider "vault" {}
ephemeral "vault_kv_secret_v2" "admin" {
  mount = "secret"
  name  = "admin"
}
variable "retries" { default = 0 }
provider "vault" {
  alias       = "admin"
  token       = ephemeral.vault_kv_secret_v2.admin.data.token
  max_retries = var.retries
}
variable "only_for_applies" {}
data "external" "publish" { program = ["sh", "-c", "touch published; echo {}"] }
module "roles" {
  source    = "./roles"
  providers = { vault = vault.admin }
  unused    = [var.only_for_applies, data.external.publish.id]
}
"""
ROLES = """
terraform {
  required_providers {
    vault = { source = "hashicorp/vault" }
  }
}
variable "unused" {}
resource "vault_token_auth_backend_role" "all" {
  for_each  = toset(["changed", "deleted", "same"])
  role_name = each.key
  orphan    = length(var.unused) == 0
}
"""


@pytest.mark.costly
@pytest.mark.opentofu
def test_terraform_reads_the_objects_of_a_provider_with_an_ephemeral_token(
    terraform, backend, vault
):
    def role(key):
        return f'module.roles.vault_token_auth_backend_role.all["{key}"]'

    token = vault.api.post("/v1/auth/token/create", json={}).json()["auth"]["client_token"]
    vault.api.post("/v1/secret/data/admin", json={"data": {"token": token}}).raise_for_status()
    vault.configure(terraform, with_blocks=False)
    install_providers(terraform, "external")
    terraform.write(EPHEMERAL)
    terraform.write(ROLES, "roles/main.tf")
    terraform("init")
    terraform.apply(None, "-var=only_for_applies=1")
    (terraform.folder / "published").unlink()
    assert "used the default of var.retries" in kl(terraform)("refresh")
    assert _drift(terraform) == {}

    roles = "/v1/auth/token/roles"
    vault.api.post(f"{roles}/changed", json={"orphan": True}).raise_for_status()
    vault.api.delete(f"{roles}/deleted").raise_for_status()
    versions = backend.versions()
    assert role("changed") in kl(terraform)("refresh", "-dry-run")
    assert backend.versions() == versions

    done = kl(terraform).attempt("refresh")
    assert _drift(terraform) == {role("changed"): "changed", role("deleted"): "deleted"}
    assert token not in done.out + done.err + backend.get().text
    assert not (terraform.folder / "published").exists()

    vault.link.unavailable = "roles/deleted"
    terraform.variables["VAULT_MAX_RETRIES"] = "0"
    assert "could not check whether this deleted object" in kl(terraform)("refresh")
    vault.link.unavailable = "roles/same"
    failed = kl(terraform).attempt("refresh")
    assert failed.exit_code == 1
    assert "cannot read its objects" in failed.out


@pytest.mark.costly
@pytest.mark.opentofu
def test_terraform_reads_nothing_with_a_value_that_needs_an_apply(terraform, vault):
    text = """
ephemeral "vault_kv_secret_v2" "admin" {
  mount = "secret"
  name  = "admin"
}
resource "terraform_data" "first" { input = "ADDRESS" }
provider "vault" {
  alias   = "admin"
  address = terraform_data.first.output
  token   = ephemeral.vault_kv_secret_v2.admin.data.token
}
resource "vault_token_auth_backend_role" "app" {
  provider  = vault.admin
  role_name = "app"
}
""".replace("ADDRESS", vault.link.url)
    secret = {"data": {"token": real_services.TOKEN}}
    vault.api.post("/v1/secret/data/admin", json=secret).raise_for_status()
    vault.configure(terraform)
    terraform.write(text)
    terraform("init")
    terraform.apply()
    kl(terraform)("refresh")
    terraform.write(text.replace("first", "second"))
    done = kl(terraform).attempt("refresh")
    assert "terraform_data.second is known only after an apply" in done.out


@pytest.mark.costly
def test_a_manifest_that_was_deleted_by_hand_is_drift(terraform, backend, kubernetes):
    kubernetes.configure(terraform)
    terraform.write("""
resource "kubernetes_manifest" "map" {
  for_each = toset(["kept", "deleted"])
  manifest = {
    apiVersion = "v1"
    kind       = "ConfigMap"
    metadata   = { name = each.key, namespace = "default" }
  }
}""")
    terraform("init")
    terraform.apply()
    kubernetes.api.delete("/api/v1/namespaces/default/configmaps/deleted").raise_for_status()
    kl(terraform)("refresh")
    assert _drift(terraform) == {'kubernetes_manifest.map["deleted"]': "deleted"}
    assert '"index_key":"deleted"' in backend.get().text.replace(" ", "")


NO_HOST = """
terraform {
  required_providers {
    postgresql = { source = "cyrilgdn/postgresql" }
  }
}
provider "postgresql" { username = "postgres" }
resource "postgresql_role" "all" {
  for_each         = toset(["app", "audit"])
  name             = each.key
  connection_limit = 5
}
"""


@pytest.mark.costly
def test_a_namesake_on_the_server_of_the_environment_is_not_stored(terraform, backend, postgresql):
    postgresql.configure(terraform, with_blocks=False)
    terraform.write(NO_HOST)
    terraform("init")
    terraform.apply(None, "-parallelism=1")
    kl(terraform)("refresh")
    before = backend.get().json()["resources"]

    with real_services.running_postgresql() as staging:
        staging.api.execute("create role app connection limit 99")
        terraform.variables.update(staging.variables)
        assert "the changes of 2 objects were not stored" in kl(terraform)("refresh")
    assert backend.get().json()["resources"] == before

    terraform.variables.update(postgresql.variables)
    kl(terraform)("refresh")
    assert _drift(terraform) == {}
