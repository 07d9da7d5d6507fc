"""Which changes a scoped plan includes, holds back or refuses.

test_scoped_constructs.py covers the constructs of the language.
"""

import pytest

from tests.support.modules.construct import Construct
from tests.support.modules.scoped_plans import (
    CHAIN,
    apply_scope,
    differences,
    edited,
    full_plan,
    inputs,
    kl,
    named,
    plan_scope,
    plan_with_kl,
)
from tests.support.modules.terraform import Terraform
from tests.support.processes.choosing import some
from tests.support.servers.service import Backend

pytestmark = pytest.mark.slow


# The scope must get exactly the full plan's changes.
AS_IN_A_FULL_PLAN = {
    "what creates first makes its neighbours do so": Construct(
        """
resource "terraform_data" "a" { triggers_replace = {{1=>2}} }
resource "terraform_data" "b" {
  input = terraform_data.a.id
  lifecycle { create_before_destroy = true }
}
""",
        ("terraform_data.a",),
    ),
    "also through a module that is used as a whole": Construct(
        """
module "m" {
  source   = "./m"
  for_each = toset(["x"])
  unused   = terraform_data.a.id
}
resource "terraform_data" "a" { triggers_replace = {{1=>2}} }
resource "terraform_data" "b" {
  input = [for one in module.m : one.id]
  lifecycle { create_before_destroy = true }
}
-- m/main.tf --
variable "unused" {}
resource "terraform_data" "inner" { triggers_replace = {{1=>2}} }
resource "terraform_data" "other" { triggers_replace = {{1=>2}} }
output "id" { value = terraform_data.inner.id }
""",
        ("terraform_data.a", "module.m.terraform_data.inner module.m.terraform_data.other"),
    ),
    "create_before_destroy is only in the state": Construct(
        """
resource "terraform_data" "a" { triggers_replace = {{1=>2}} }
resource "terraform_data" "b" {
  input = terraform_data.a.id
  {{lifecycle { create_before_destroy = true }=>}}
}
""",
        ("terraform_data.a", "terraform_data.a terraform_data.b"),
    ),
    "dependencies in the state may be old": Construct(
        """
resource "terraform_data" "subnet" { input = 1 }
resource "terraform_data" "vm" { input = {{terraform_data.subnet.id=>"none"}} }
resource "terraform_data" "disk" { input = terraform_data.vm.id }
""",
        ("terraform_data.vm", "terraform_data.disk"),
    ),
    "a set stays a set": Construct(
        """
resource "terraform_data" "names" { input = toset(["a", "b"]) }
resource "terraform_data" "each" {
  for_each = terraform_data.names.input
  input    = {{1=>2}}
}
""",
        ("terraform_data.each",),
    ),
    "depends_on waits for all of a module": Construct(
        """
module "m" {
  source = "./m"
  unused = terraform_data.first.id
}
resource "terraform_data" "first" { input = {{1=>2}} }
data "terraform_remote_state" "late" {
  backend    = "local"
  config     = { path = "elsewhere.json" }
  depends_on = [module.m]
}
resource "terraform_data" "user" { input = data.terraform_remote_state.late.outputs.x }
-- m/main.tf --
variable "unused" {}
{{resource "terraform_data" "gone" {}=>}}
-- elsewhere.json --
{"version": 4, "terraform_version": "1.11.4", "serial": 1, "lineage": "x", "resources": [],
 "outputs": {"x": {"value": 1, "type": "number"}}}
""",
        ("terraform_data.user", "terraform_data.first terraform_data.user"),
    ),
}

# These changes wait in neighbours of terraform_data.x. The names are those that it needs.
HELD = {
    "a shared local": (
        """
locals { tags = {{1=>2}} }
resource "terraform_data" "vpc" { input = local.tags }
resource "terraform_data" "x" { input = [local.tags, terraform_data.vpc.id] }
resource "terraform_data" "other" { input = local.tags }
""",
        {"terraform_data.vpc"},
    ),
    "one local of a block": (
        """
locals {
  one = terraform_data.one.id
  two = terraform_data.two.id
}
resource "terraform_data" "one" { input = {{1=>2}} }
resource "terraform_data" "two" { input = {{1=>2}} }
resource "terraform_data" "x" { input = [local.one, {{1=>2}}] }
""",
        {"terraform_data.one"},
    ),
    "one output and one argument of a module": (
        """
module "m" {
  source = "./m"
  one    = terraform_data.one.id
  two    = terraform_data.two.id
}
resource "terraform_data" "one" { input = {{1=>2}} }
resource "terraform_data" "two" { input = {{1=>2}} }
resource "terraform_data" "x" { input = [module.m.one, {{1=>2}}] }
-- m/main.tf --
variable "one" {}
variable "two" {}
resource "terraform_data" "one" { input = [var.one, {{1=>2}}] }
resource "terraform_data" "two" { input = [var.two, {{1=>2}}] }
output "one" { value = terraform_data.one.id }
output "two" { value = terraform_data.two.id }
""",
        {"terraform_data.one", "module.m.terraform_data.one"},
    ),
    "not what only a check reads": (
        """
resource "terraform_data" "one" { input = {{1=>2}} }
resource "terraform_data" "x" { input = {{1=>2}} }
check "both" {
  assert {
    condition     = terraform_data.one.output == terraform_data.x.output
    error_message = "They differ."
  }
}
""",
        set[str](),
    ),
}


@some("construct", AS_IN_A_FULL_PLAN, every=3)
def test_a_scope_changes_as_in_a_full_plan(terraform: Terraform, construct: Construct) -> None:
    full = edited(terraform, construct.text)
    for targets in construct.scopes:
        scope, scoped = plan_scope(terraform, full, *targets.split())
        assert differences(full, scope, scoped) == {}, targets


@some(("text", "held"), HELD, every=2)
def test_neighbours_with_a_change_waiting_are_held_and_named(
    terraform: Terraform, text: str, held: set[str]
) -> None:
    full = edited(terraform, text)
    done, scoped = plan_with_kl(terraform, "-target=terraform_data.x")
    assert named(done.err, full.pending() - {"terraform_data.x"}) == held
    assert scoped.pending() == {"terraform_data.x"}


def test_an_apply_changes_only_the_scope(terraform: Terraform, backend: Backend) -> None:
    edited(terraform, CHAIN)
    apply_scope(terraform, "-target=terraform_data.b")
    assert inputs(backend) == {"a": 1, "b": [1, 2], "other": 1}


@pytest.mark.costly
def test_a_neighbour_that_cannot_be_held_stops_the_run(terraform: Terraform) -> None:
    text = """
resource "terraform_data" "a" {
  count = {{1=>2}}
}
resource "terraform_data" "b" { input = [terraform_data.a[*].id, {{1=>2}}] }
"""
    edited(terraform, text)
    done = kl(terraform).attempt("apply", "-target=terraform_data.b", "-auto-approve")
    assert done.exit_code == 1
    assert "-target=terraform_data.a" in done.err
    apply_scope(terraform, "-target=terraform_data.b", "-target=terraform_data.a")
    assert full_plan(terraform).pending() == set()


@pytest.mark.costly
def test_only_target_destroys_what_no_file_has(terraform: Terraform, backend: Backend) -> None:
    text = """
{{resource "terraform_data" "gone" { input = 1 }
resource "terraform_data" "of_a_colleague" { input = 1 }=>}}
"""
    edited(terraform, text + CHAIN)
    done = apply_scope(terraform, "-f", "main.tf")
    assert "terraform_data.gone, terraform_data.of_a_colleague" in done.err
    stay = {"of_a_colleague": 1, "a": 2, "b": [2, 2], "other": 2}
    assert inputs(backend) == {"gone": 1, **stay}
    apply_scope(terraform, "-target=terraform_data.gone")
    assert inputs(backend) == stay


def test_a_moved_resource_is_not_destroyed_under_its_old_name(
    terraform: Terraform, backend: Backend
) -> None:
    text = """
{{resource "terraform_data" "old" { input = 1 }=>
moved {
  from = terraform_data.old
  to   = terraform_data.new
}
resource "terraform_data" "new" { input = 1 }}}
"""
    edited(terraform, text + CHAIN)
    done = apply_scope(terraform, "-target=terraform_data.other")
    assert "terraform_data.old" not in done.err
    done = kl(terraform).attempt("apply", "-target=terraform_data.old", "-auto-approve")
    assert "has moved; use -target=terraform_data.new" in done.err
    assert inputs(backend) == {"old": 1, "a": 1, "b": [1, 1], "other": 2}


def test_a_dependent_must_be_destroyed_first(terraform: Terraform) -> None:
    text = """
{{resource "terraform_data" "a" { input = 1 }
resource "terraform_data" "b" { input = terraform_data.a.id }=>}}
resource "terraform_data" "c" { input = 1 }
"""
    edited(terraform, text)
    done = kl(terraform).attempt("plan", "-target=terraform_data.a")
    assert done.exit_code == 1
    assert "-target=terraform_data.b" in done.err


@pytest.mark.costly
def test_what_created_first_is_destroyed_after_its_dependents(terraform: Terraform) -> None:
    text = """
{{resource "terraform_data" "subnet" {
  input = 1
  lifecycle { create_before_destroy = true }
}=>}}
resource "terraform_data" "vm" { input = {{terraform_data.subnet.id=>"none"}} }
"""
    edited(terraform, text)
    done = kl(terraform).attempt("apply", "-target=terraform_data.subnet", "-auto-approve")
    assert done.exit_code == 1
    assert "-target=terraform_data.vm" in done.err
    apply_scope(terraform, "-target=terraform_data.subnet", "-target=terraform_data.vm")
    assert full_plan(terraform).pending() == set()


@pytest.mark.parametrize(
    ("words", "answer"),
    [
        (["-target=terraform_data.typo"], "terraform_data.typo"),
        (["-f", "typo.tf"], "typo.tf"),
        (["-f", "notes.txt"], "notes.txt"),
    ],
)
def test_a_scope_without_resources_is_an_error(
    terraform: Terraform, words: list[str], answer: str
) -> None:
    terraform.write('resource "terraform_data" "a" { input = local.one }\n')
    terraform.write("locals { one = 1 }\n", "locals.tf")
    terraform.write("", "notes.txt")
    done = kl(terraform).attempt("plan", *words)
    assert done.exit_code == 1
    assert answer in done.err


@pytest.mark.opentofu
def test_one_instance_is_a_scope(terraform: Terraform) -> None:
    text = """
resource "terraform_data" "a" {
  for_each = toset(["x", "y.z"])
  input    = {{1=>2}}
}
"""
    full = edited(terraform, text)
    _, scoped = plan_with_kl(terraform, '-target=terraform_data.a["y.z"]')
    address = 'terraform_data.a["y.z"]'
    assert scoped.changes[address] == full.changes[address]
    assert scoped.changes.keys() == {address}
