"""A company (parents.py) that also has objects which no reference or list ties together."""

import sys

from tests.support.teams.parents import Company

# These name their parents without a dependency, so the parents must exist first.
_FILES = """
-- found.tf --
resource "vault_identity_entity" "guest" {
  for_each = toset(["dan", "eve"])
  name     = each.key
}
data "vault_identity_group" "found" {
  for_each   = toset(["red", "blue"])
  group_name = each.key
}
resource "vault_identity_group_member_entity_ids" "found" {
  for_each = { for key, is_on in yamldecode(file("found_members.yaml")) : key => split("-", key) if is_on }

  group_id          = data.vault_identity_group.found[each.value[0]].group_id
  member_entity_ids = [vault_identity_entity.guest[each.value[1]].id]
  exclusive         = false
}
-- literal.tf --
resource "postgresql_grant_role" "literal" {
  for_each = { for key, is_on in yamldecode(file("literal_grants.yaml")) : key => split("-", key) if is_on }

  role       = each.value[0]
  grant_role = each.value[1]
}
-- shared.tf --
locals { defaults = yamldecode(file("defaults.yaml")) }
resource "postgresql_role" "app" {
  for_each = toset(concat(["base"], [for key, is_on in yamldecode(file("apps.yaml")) : key if is_on]))

  name             = "app_${each.key}"
  connection_limit = local.defaults.limit
}
-- script.tf --
resource "vault_identity_group" "labelled" {
  name = "labelled"
  lifecycle { ignore_changes = [metadata] }
}
R "label" {
  for_each = toset([for key, is_on in yamldecode(file("labels.yaml")) : key if is_on])
  input    = "PYTHON -I label.py ${vault_identity_group.labelled.id} ${each.key}"

  provisioner "local-exec" { command = "${self.input} on" }
  provisioner "local-exec" {
    when    = destroy
    command = "${self.input} off"
  }
}
-- label.py --
import fcntl, http.client, json, os, sys

group, label, value = sys.argv[1:]
path, headers = f"/v1/identity/group/id/{group}", {"X-Vault-Token": os.environ["VAULT_TOKEN"]}
vault = http.client.HTTPConnection(os.environ["VAULT_ADDR"].removeprefix("http://"))
with open(__file__) as own:
    fcntl.flock(own, fcntl.LOCK_EX)  # like a provider's mutex, this guards only one apply
    vault.request("GET", path, headers=headers)
    labels = json.load(vault.getresponse())["data"]["metadata"] or {}
    vault.request("PUT", path, json.dumps({"metadata": labels | {label: value}}), headers)
    assert vault.getresponse().status < 300
""".replace("PYTHON", sys.executable)  # noqa: E501
_ENTRIES = {
    "found_members": {"red-dan": True, "red-eve": False, "blue-dan": True, "blue-eve": False},
    "literal_grants": {
        f"{role}-{granted}": granted == "pg_signal_backend"
        for role in ("shop", "wiki")
        for granted in ("pg_signal_backend", "pg_read_server_files")
    },
    "defaults": {"limit": 5},
    "apps": {"api": False, "web": False, "job": False, "old": True},
    "labels": {"audited": True, "billed": False, "public": True},
}


class LooseCompany(Company):
    """Adds members of a group that a data source finds, grants that name their role by a literal,
    roles that share a default, and labels that a script writes into one group.
    """

    def __init__(self, folder, backend, *, vault, postgresql):
        super().__init__(folder, backend, vault=vault, postgresql=postgresql)
        self.extend(_FILES, _ENTRIES)

    def _read_found_members(self, group, person):
        return self._read_members(group, person)

    def _read_literal_grants(self, role, granted):
        return self._read_grants(role, granted)

    def _read_defaults(self, _key):
        """Return the limit of all apps, or a list if they differ."""
        query = "select distinct rolconnlimit from pg_roles where starts_with(rolname, 'app_')"
        limits = [limit for (limit,) in self.postgresql.api.execute(query)]
        return limits[0] if len(limits) == 1 else limits

    def _read_apps(self, app):
        query = "select to_regrole(%s) is not null"
        return self.postgresql.api.execute(query, [f"app_{app}"]).fetchone()[0]

    def _read_labels(self, label):
        return self._read_vault("group", "labelled")["metadata"].get(label) == "on"
