"""Turns and children need no list and no reference. The providers and services are real."""

from contextlib import ExitStack

import pytest

from pyengine.client.applying.saved_plan import read_manifest
from pyengine.client.applying.turn_facts import UnknownAttribute
from tests.support.clouds.disk import REQUIRED, install_disk
from tests.support.modules.scoped_plans import kl, write_version
from tests.support.processes.waiting import wait_for
from tests.support.teams.branches import APPLY, PAUSE, Engineer, Team
from tests.support.teams.parents import GROUP_WRITE

pytestmark = pytest.mark.slow

SAVE = "plan -changed -out=plan.log"
AT_ONCE = "apply -lock-timeout=0s plan.log"
ROLES = f"""
resource "postgresql_role" "all" {{
  for_each         = {{ shop = 10, wiki = 30 }}
  name             = each.key
  connection_limit = each.value
  lifecycle {{ ignore_changes = [roles] }}
}}
R "slow" {{
  triggers_replace = "old-slow"
  {PAUSE}
}}
"""
GRANT = """
resource "postgresql_grant_role" "write" {
  count      = 1
  role       = "shop"
  grant_role = "pg_write_all_data"
}"""


@pytest.fixture
def roles(folder, backend, postgresql):
    team = Team(folder, backend, ROLES, services=[postgresql])
    team.main.commit("grant.tf", "", GRANT)
    team.main.kl(APPLY)
    return team


def saved(team, actor, *edit):
    engineer = team.clone(actor)
    engineer.commit(*edit)
    engineer.kl(SAVE)
    return engineer


def can_write(postgresql):
    query = "select pg_has_role('shop', 'pg_write_all_data', 'member')"
    return postgresql.api.execute(query).fetchone()[0]


@pytest.mark.variant
def test_an_update_waits_for_a_child_without_a_reference_and_is_then_stale(roles, postgresql):
    ann = saved(roles, "ann", "main.tf", "shop = 10", "shop = 20")
    carol = saved(roles, "carol", "main.tf", "wiki = 30", "wiki = 40")
    bob = roles.clone("bob")
    bob.commit("grant.tf", "count      = 1", "count      = 0")
    bob.commit("main.tf", "old-slow", "new-slow")
    # All roles have the same valid_until. Only the schema tells that it names no parent.
    bob.commit("main.tf", "wiki = 30", "wiki = 30, docs = 1")
    with bob.applying():
        wait_for(lambda: not can_write(postgresql))
        carol.kl(AT_ONCE)
        assert "holds provider postgresql (turn)" in ann.kl(AT_ONCE, 1)

    printed = ann.kl("apply plan.log", 1)
    assert not can_write(postgresql)
    assert "has changed postgresql_grant_role.write[0]" in printed
    assert "a new plan with a refresh keeps that change" in printed


CLUSTER = """
resource "kubernetes_deployment_v1" "web" {
  wait_for_rollout = false
  metadata { name = "web" }
  spec {
    replicas = 1
    selector { match_labels = { app = "web" } }
    template {
      metadata { labels = { app = "web" } }
      spec {
        container {
          name  = "app"
          image = "app:1"
        }
      }
    }
  }
  lifecycle { ignore_changes = [spec[0].template[0].spec[0].container[0].env] }
}
resource "kubernetes_config_map_v1" "web" {
  metadata { name = "web" }
  data = { colour = "red" }
}
"""
ENVIRONMENT = """
resource "kubernetes_env" "web" {
  api_version = "apps/v1"
  kind        = "Deployment"
  container   = "app"
  force       = true
  metadata { name = "web" }
  env {
    name  = "IS_CLOSED"
    value = "yes"
  }
}"""


@pytest.mark.costly
def test_a_kubernetes_entry_is_a_child_but_a_namesake_is_not(folder, backend, kubernetes):
    team = Team(folder, backend, CLUSTER, services=[kubernetes])
    ann = saved(team, "ann", "main.tf", "replicas = 1", "replicas = 2")
    saved(team, "carol", "main.tf", '"red"', '"blue"').kl("apply plan.log")
    ann.kl("apply plan.log")

    ann.commit("main.tf", "replicas = 2", "replicas = 3")
    ann.kl(f"{SAVE} -skip-reverts")
    bob = team.clone("bob")
    bob.commit("env.tf", "", ENVIRONMENT)
    bob.kl("apply -f env.tf -auto-approve")
    assert "has changed kubernetes_env.web" in ann.kl("apply plan.log", 1)


GROUPS = """
resource "vault_identity_group" "old" { name = "old" }
resource "vault_policy" "read" {
  name   = "read"
  policy = "# nothing"
}
"""
NEW_GROUP = """
resource "vault_identity_group" "{0}" {{
  name              = "{0}"
  external_policies = true
}}
locals {{ {0} = {{ group = vault_identity_group.{0} }} }}
"""
LOOKUP = """
data "vault_identity_group" "{0}" {{
  group_name = "{1}"
  depends_on = [{2}]
}}
"""
POLICIES = """
resource "vault_identity_group_policies" "{0}" {{
  group_id  = {1}
  policies  = ["{0}"]
  exclusive = false
}}
"""
HOLDS = "holds provider vault (turn)"


def with_new_group(name):
    return NEW_GROUP.format(name) + POLICIES.format(name, f"local.{name}.group.id")


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_parent_that_is_unknown_in_the_plan_is_protected(folder, backend, vault):
    team = Team(folder, backend, GROUPS, services=[vault])
    ann = saved(team, "ann", "ann.tf", "", with_new_group("ann"))
    other_new = saved(team, "bob", "bob.tf", "", with_new_group("bob"))
    policies = POLICIES.format("carol", "vault_identity_group.old.id")
    referring = saved(team, "carol", "carol.tf", "", policies)
    late = 'R "dan" {}' + LOOKUP.format("dan", "old", "T.dan")
    late += POLICIES.format("dan", "data.vault_identity_group.dan.group_id")
    deferred = saved(team, "dan", "dan.tf", "", late)
    looking_up = team.clone("eve")
    found = LOOKUP.format("eve", "ann", "")
    found += POLICIES.format("eve", "data.vault_identity_group.eve.group_id")
    looking_up.commit("eve.tf", "", found)

    with ExitStack() as stack:
        with vault.link.holding_write(GROUP_WRITE) as arrived:
            running = stack.enter_context(kl(ann.terraform).running("apply", "plan.log"))
            wait_for(arrived.is_set)
            other_new.kl(AT_ONCE)
            referring.kl(AT_ONCE)
            assert HOLDS in looking_up.kl("apply -f eve.tf -auto-approve -lock-timeout=0s", 1)
            assert HOLDS in deferred.kl(AT_ONCE, 1)
        assert running.finish().exit_code == 0


@pytest.mark.costly
def test_an_unexamined_provider_takes_one_turn(folder, backend):
    ann, bob = folder(backend), folder(backend)
    for terraform in (ann, bob):
        install_disk(terraform)
        write_version(terraform, f'{REQUIRED}resource "disk_item" "b" {{ name = "b" }}', 1)
        terraform("init")
    write_version(ann, f'{REQUIRED}resource "disk_item" "a" {{\nname = "a"\n{PAUSE}\n}}', 1)
    second = ("apply", "-target=disk_item.b", "-auto-approve", "-lock-timeout=0s")
    with Engineer(ann).applying("apply -target=disk_item.a -auto-approve"):
        refused = kl(bob).attempt(*second)
        assert "holds provider disk (turn)" in refused.out + refused.err
        bob.write('independent_types = ["disk_*"]', ".kl.toml")
        assert kl(bob).attempt(*second).exit_code == 0


def test_the_origins_of_an_unknown_argument_pass_through_modules_and_loops(terraform):
    text = """
R "parent" { for_each = toset(["a"]) }
module "m" {
  source   = "./m"
  for_each = T.parent
  parent   = each.value
}
-- m/main.tf --
variable "parent" {}
R "entry" { input = var.parent.id }
"""
    write_version(terraform, text, 1)
    terraform("init")
    kl(terraform)("plan", "-target=module.m", "-target=terraform_data.parent", "-out=plan.log")
    facts = read_manifest(terraform.folder / "plan.log").turn_facts
    provider = 'provider["terraform.io/builtin/terraform"]'
    assert facts.origins == {
        "module.m.terraform_data.entry": {"input": [UnknownAttribute(provider, True, "id")]}
    }
