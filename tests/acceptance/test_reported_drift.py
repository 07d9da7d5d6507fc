"""Changes by hand in real Helm, Vault and PostgreSQL are drift, and Terraform's own are not."""

import pytest

from tests.support.clouds.real_services import helm
from tests.support.modules.scoped_plans import kl

pytestmark = pytest.mark.slow

RELEASES = """
resource "helm_release" "NAME" {
  name   = "app"
  chart  = "./chart"
  wait   = false
  values = [yamlencode({ tag = "TAG" })]
}
resource "helm_release" "licensed" {
  name  = "licensed"
  chart = "./chart"
  wait  = false
  set   = [{ name = "license", value = sensitive("old-licence") }]
}
"""
MOVED = "moved {\n  from = helm_release.old\n  to = helm_release.new\n}\n"
SECRETS = """
resource "vault_kv_secret_v2" "app" {
  mount     = "secret"
  name      = "app"
  data_json = jsonencode({ password = "VALUE" })
}
resource "vault_kv_secret_v2" "placeholder" {
  mount     = "secret"
  name      = "placeholder"
  data_json = jsonencode({ password = "unset" })
  lifecycle { ignore_changes = [data_json] }
}
"""
ROLES = """
variable "admins" { type = set(string) }
resource "postgresql_role" "all" {
  for_each = toset(["admins", "ann", "eve"])
  name     = each.key
}
resource "postgresql_grant_role" "admin" {
  for_each   = var.admins
  role       = postgresql_role.all[each.key].name
  grant_role = postgresql_role.all["admins"].name
}
"""
GRANT = """
resource "postgresql_role" "reader" { name = "reader" }
resource "postgresql_grant" "read" {
  database    = "postgres"
  schema      = "public"
  role        = postgresql_role.reader.name
  object_type = "table"
  privileges  = ["SELECT"]
}
"""


def drift(terraform, backend):
    """Refresh, and return the summary of each finding, by its address."""
    kl(terraform)("refresh")
    rows = backend.server.call("list_findings", state=backend.name)
    return {row["address"]: row["summary"] for row in rows}


@pytest.mark.opentofu
def test_an_overwritten_secret_is_drift_until_an_apply_writes_it(terraform, backend, vault):
    vault.configure(terraform)
    terraform.write(SECRETS.replace("VALUE", "first"))
    terraform("init")
    terraform.apply()
    for name in ("app", "placeholder"):
        vault.api.post(f"/v1/secret/data/{name}", json={"data": {"a": "b"}}).raise_for_status()
    assert 'metadata.version "1" -> "2"' in drift(terraform, backend)["vault_kv_secret_v2.app"]
    terraform.apply(SECRETS.replace("VALUE", "second"))
    assert drift(terraform, backend) == {}

    vault.api.post("/v1/secret/data/app", json={"data": {"a": "b"}}).raise_for_status()
    assert drift(terraform, backend).keys() == {"vault_kv_secret_v2.app"}
    kl(terraform)("apply", "-auto-approve", "-replace=vault_kv_secret_v2.app")
    assert drift(terraform, backend) == {}


@pytest.mark.costly
def test_an_upgrade_of_a_release_is_drift_until_it_is_adopted(terraform, backend, kubernetes):
    chart = terraform.folder / "chart"
    chart.mkdir()
    (chart / "Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.0.0\n")
    kubernetes.configure(terraform)
    terraform.write(RELEASES.replace("NAME", "old").replace("TAG", "v1"))
    terraform("init")
    terraform.apply()
    helm(kubernetes, "upgrade", "app", str(chart), "--set=tag=debug")
    helm(kubernetes, "upgrade", "licensed", str(chart), "--set=license=new-licence")
    upgraded = 'metadata.values.tag "v1" -> "debug"'
    rotated = {"helm_release.licensed": "metadata.values (sensitive value) -> (sensitive value)"}
    assert drift(terraform, backend) == {"helm_release.old": upgraded} | rotated

    renamed = RELEASES.replace("NAME", "new") + MOVED
    terraform.apply(renamed.replace("TAG", "v1"))
    assert drift(terraform, backend) == {"helm_release.new": upgraded} | rotated
    terraform.apply(renamed.replace("TAG", "debug"))
    assert drift(terraform, backend) == rotated


@pytest.mark.costly
def test_only_a_role_that_was_granted_by_hand_is_drift(terraform, backend, postgresql):
    postgresql.configure(terraform)
    terraform.write(ROLES)
    terraform("init")
    terraform.apply(None, "-parallelism=1", '-var=admins=["ann"]')
    postgresql.api.execute("grant admins to eve")
    assert drift(terraform, backend) == {'postgresql_role.all["eve"]': 'roles[0] + "admins"'}


@pytest.mark.costly
def test_a_refresh_hides_no_grant_from_the_next_apply(terraform, backend, postgresql):
    postgresql.configure(terraform)
    postgresql.api.execute("create table orders (n int); create table payments (n int)")
    terraform.write(GRANT)
    terraform("init")
    terraform.apply()
    may_delete = "select has_table_privilege('reader', 'payments', 'delete')"
    for flags in ([], ["-changed"]):
        kl(terraform)("plan", "-changed", "-refresh")  # caches that no block has a change
        postgresql.api.execute("grant delete on payments to reader")
        assert drift(terraform, backend).keys() == {"postgresql_grant.read"}

        kl(terraform)("apply", "-auto-approve", *flags)
        assert postgresql.api.execute(may_delete).fetchone() == (False,)
        assert backend.server.call("list_findings", state=backend.name) == []
