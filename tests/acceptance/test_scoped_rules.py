"""Rules for plans and applies of a part. Where the language matters: test_scoped_constructs.py."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.choosing import some
from tests.support.constructs import Construct
from tests.support.documents import lock_info
from tests.support.scoped_plans import (
    Plan,
    apply_scope,
    differences,
    edited,
    full_plan,
    inputs,
    kl,
    named,
    plan_scope,
    saved_plan,
    write_version,
)
from tests.support.service import Backend
from tests.support.terraform import Done, Folders, Terraform
from tests.support.waiting import wait_for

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
CHAIN = """
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "b" { input = [terraform_data.a.output, {{1=>2}}] }
resource "terraform_data" "other" { input = {{1=>2}} }
"""


def _plan(terraform: Terraform, *words: str) -> tuple[Done, Plan]:
    """Plan a part with `kl`, which must succeed."""
    done = kl(terraform).attempt("plan", "-refresh=false", "-out=kl.plan", *words)
    assert done.exit_code == 0, done
    return done, saved_plan(terraform, "kl.plan")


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
    done, scoped = _plan(terraform, "-target=terraform_data.x")
    assert named(done.err, full.pending() - {"terraform_data.x"}) == held
    assert scoped.pending() == {"terraform_data.x"}


def test_an_apply_changes_only_the_scope(terraform: Terraform, backend: Backend) -> None:
    edited(terraform, CHAIN)
    apply_scope(terraform, "-target=terraform_data.b")
    assert inputs(backend) == {"a": 1, "b": [1, 2], "other": 1}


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


def test_a_syntax_error_anywhere_stops_the_run(terraform: Terraform) -> None:
    terraform.write('resource "terraform_data" "a" {}\n')
    terraform.write('\nresource "terraform_data" "b" { input = }\n', "broken.tf")
    done = kl(terraform).attempt("plan", "-target=terraform_data.a")
    assert done.exit_code == 1
    assert "broken.tf" in done.err


def test_messages_name_the_right_line(terraform: Terraform) -> None:
    text = """
locals {
  unused = 1
  wrong  = tonumber("x")
}
resource "terraform_data" "unused" {
  input = 1
}
resource "terraform_data" "a" { input = local.wrong }
"""
    terraform.write(text)
    messages = [
        program.attempt("plan", "-no-color", "-target=terraform_data.a")
        for program in (terraform, kl(terraform))
    ]
    for done in messages:
        assert "main.tf line 4" in done.out + done.err


def test_module_folders_are_those_that_init_recorded(terraform: Terraform) -> None:
    text = """
module "m" { source = "./m" }
-- m/main.tf --
resource "terraform_data" "a" { input = 1 }
-- copy/main.tf --
resource "terraform_data" "a" { input = {{1=>2}} }
"""
    write_version(terraform, text, 1)
    terraform.apply()
    write_version(terraform, text, 2)
    manifest = terraform.folder / ".terraform" / "modules" / "modules.json"
    manifest.write_text(manifest.read_text("utf-8").replace('"Dir":"m"', '"Dir":"copy"'), "utf-8")
    full = full_plan(terraform)
    assert full.pending() == {"module.m.terraform_data.a"}
    assert differences(full, *plan_scope(terraform, full, "module.m")) == {}


@pytest.mark.opentofu
def test_variables_that_the_scope_does_not_use(terraform: Terraform) -> None:
    terraform.write(
        """
variable "needed" {}
variable "unused" { type = number }
resource "terraform_data" "a" { input = var.needed }
resource "terraform_data" "b" { input = var.unused }
"""
    )
    words = ("-target=terraform_data.a", "-var=needed=1")
    assert '"unused" is not set' in kl(terraform).attempt("plan", *words).out
    _, scoped = _plan(terraform, *words, "-var=unused=2")
    assert scoped.changes["terraform_data.a"]["after"]["input"] == "1"
    assert scoped.pending() == {"terraform_data.a"}


@pytest.mark.opentofu
def test_providers_that_the_scope_does_not_use(terraform: Terraform) -> None:
    terraform.write(
        """
terraform {
  required_providers {
    absent = { source = "example.com/kilolock/absent" }
  }
  provider_meta "absent" { module = "x" }
}
provider "absent" { region = terraform_data.a.id }
resource "absent_thing" "x" {}
resource "terraform_data" "a" {}
module "m" {
  source    = "./m"
  providers = { absent = absent }
}
"""
    )
    terraform.write(
        """
terraform {
  required_providers {
    absent = { source = "example.com/kilolock/absent" }
  }
}
resource "absent_thing" "x" {}
resource "terraform_data" "a" {}
""",
        "m/main.tf",
    )
    modules = [{"Key": "", "Source": "", "Dir": "."}, {"Key": "m", "Source": "./m", "Dir": "m"}]
    terraform.write(json.dumps({"Modules": modules}), ".terraform/modules/modules.json")
    assert terraform.attempt("plan").exit_code == 1  # it is not installed
    targets = {"terraform_data.a", "module.m.terraform_data.a"}
    _, scoped = _plan(terraform, *(f"-target={target}" for target in targets))
    assert scoped.pending() == targets


@pytest.mark.opentofu
def test_outputs_of_the_scope_are_updated(terraform: Terraform, backend: Backend) -> None:
    text = """
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "b" { input = {{1=>2}} }
resource "terraform_data" "c" { input = 1 }
output "a_and_c" { value = [terraform_data.a.output, terraform_data.c.output] }
output "a_and_b" { value = [terraform_data.a.output, terraform_data.b.output] }
output "b" { value = terraform_data.b.output }
"""
    edited(terraform, text)
    apply_scope(terraform, "-target=terraform_data.a")
    outputs = backend.get().json()["outputs"]
    assert {name: output["value"] for name, output in outputs.items()} == {
        "a_and_c": [2, 1],
        "a_and_b": [2, 1],
        "b": 1,
    }
    apply_scope(terraform, "-target=terraform_data.b")
    assert "No changes" in terraform("plan")


def test_outputs_in_a_named_file_belong_to_the_scope(terraform: Terraform) -> None:
    text = """
resource "terraform_data" "a" { input = 1 }
-- outputs.tf --
output "a" { value = [terraform_data.a.output, {{1=>2}}] }
"""
    edited(terraform, text)
    apply_scope(terraform, "-f", "outputs.tf")
    assert "No changes" in terraform("plan")


@pytest.mark.opentofu
def test_results_of_checks_stay(terraform: Terraform, backend: Backend) -> None:
    text = """
resource "terraform_data" "a" { input = {{1=>2}} }
check "a" {
  assert {
    condition     = terraform_data.a.output == 1
    error_message = "It is not 1."
  }
}
"""
    edited(terraform, text)
    before = backend.get().json()["check_results"]
    apply_scope(terraform, "-target=terraform_data.a")
    assert backend.get().json()["check_results"] == before


def test_data_sources_are_read_again(terraform: Terraform) -> None:
    text = """
data "terraform_remote_state" "elsewhere" {
  backend = "local"
  config  = { path = "elsewhere.json" }
}
resource "terraform_data" "a" {
  input = data.terraform_remote_state.elsewhere.outputs.x
}
-- elsewhere.json --
{"version": 4, "terraform_version": "1.11.4", "serial": 1, "lineage": "x", "resources": [],
 "outputs": {"x": {"value": {{1=>2}}, "type": "number"}}}
"""
    full = edited(terraform, text)
    assert full.pending() == {"terraform_data.a"}
    assert differences(full, *plan_scope(terraform, full, "terraform_data.a")) == {}


@pytest.mark.opentofu
def test_one_instance_is_a_scope(terraform: Terraform) -> None:
    text = """
resource "terraform_data" "a" {
  for_each = toset(["x", "y.z"])
  input    = {{1=>2}}
}
"""
    full = edited(terraform, text)
    _, scoped = _plan(terraform, '-target=terraform_data.a["y.z"]')
    address = 'terraform_data.a["y.z"]'
    assert scoped.changes[address] == full.changes[address]
    assert scoped.changes.keys() == {address}


def test_files_of_the_user_stay(terraform: Terraform) -> None:
    text = """
resource "terraform_data" "a" {
  input = {{1=>2}}
  provisioner "local-exec" { command = "cat notes/x.txt > made.txt" }
  triggers_replace = {{1=>2}}
}
-- notes/x.txt --
x
-- b.tf --
resource "terraform_data" "b" { input = 1 }
"""
    edited(terraform, text)
    (terraform.folder / "link.txt").symlink_to("notes/x.txt")
    (terraform.folder / "made.txt").unlink()
    texts = {path: path.read_bytes() for path in terraform.folder.glob("*") if path.is_file()}
    apply_scope(terraform, "-target=terraform_data.a")
    assert (terraform.folder / "made.txt").read_text("utf-8") == "x\n"
    (terraform.folder / "made.txt").unlink()
    assert texts == {
        path: path.read_bytes() for path in terraform.folder.glob("*") if path.is_file()
    }


def test_two_runs_in_one_folder(terraform: Terraform) -> None:
    edited(terraform, CHAIN)
    targets = ["-target=terraform_data.a", "-target=terraform_data.other"] * 2
    with ThreadPoolExecutor(4) as pool:
        done = list(pool.map(lambda target: kl(terraform).attempt("plan", target), targets))
    assert [each.exit_code for each in done] == [0] * 4, done


def test_equal_applies_at_the_same_time(terraform: Terraform, backend: Backend) -> None:
    text = """
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "b" { input = 1 }
output "both" { value = [terraform_data.a.output, terraform_data.b.output] }
"""
    edited(terraform, text)
    words = ("apply", "-target=terraform_data.a", "-auto-approve", "-lock-timeout=60s")
    with ThreadPoolExecutor(2) as pool:
        done = list(pool.map(lambda _: kl(terraform).attempt(*words), range(2)))
    assert 0 in [each.exit_code for each in done], done  # the other one may be stale
    assert "No changes" in terraform("plan")
    assert len(backend.get().json()["resources"]) == 2


def test_terraform_survives_kl(terraform: Terraform, backend: Backend) -> None:
    terraform.write(
        """
resource "terraform_data" "a" {
  provisioner "local-exec" { command = "touch begun; until [ -e go ]; do sleep 0.02; done" }
}
resource "terraform_data" "b" { input = terraform_data.a.id }
"""
    )
    words = ("apply", "-auto-approve", "-target=terraform_data.a", "-target=terraform_data.b")
    with kl(terraform).running(*words) as running:
        wait_for((terraform.folder / "begun").exists)
        running.process.kill()
        running.process.wait()
        (terraform.folder / "go").touch()
        wait_for(lambda: backend.get().status_code == 200 and len(inputs(backend)) == 2)
        info = lock_info("free")
        wait_for(lambda: backend.lock(info).status_code == 200)
    backend.unlock(info)
    assert "No changes" in terraform("plan")


def test_a_saved_plan_is_stale_after_a_change_of_its_scope(terraform: Terraform) -> None:
    edited(terraform, CHAIN)
    _plan(terraform, "-target=terraform_data.a")
    apply_scope(terraform, "-target=terraform_data.other")
    apply_scope(terraform, "-target=terraform_data.a")
    done = kl(terraform).attempt("apply", "kl.plan")
    assert done.exit_code == 1
    assert "stale" in done.out + done.err


def test_a_saved_plan_fits_after_changes_elsewhere(
    terraform: Terraform, backend: Backend, folder: Folders
) -> None:
    text = """
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "seen" { input = 1 }
output "both" { value = [terraform_data.a.output, terraform_data.seen.output] }
"""
    edited(terraform, text)
    _plan(terraform, "-target=terraform_data.a")
    other = folder(backend)
    other("destroy", "-auto-approve", "-target=terraform_data.seen")
    done = kl(terraform).attempt("apply", "kl.plan")
    assert done.exit_code == 0, done
    assert inputs(backend) == {"a": 2}  # what was destroyed does not come back
    assert "both" in done.err  # Terraform shows a value that was not written


def test_a_conflict_names_who_has_the_lock(terraform: Terraform, backend: Backend) -> None:
    edited(terraform, CHAIN)
    assert backend.lock(lock_info("theirs", Who="bob@laptop")).status_code == 200
    done = kl(terraform).attempt("apply", "-target=terraform_data.a", "-auto-approve")
    assert done.exit_code == 1
    assert "bob@laptop" in done.out + done.err


def test_numbers_stay_exact(terraform: Terraform, backend: Backend) -> None:
    text = """
resource "terraform_data" "a" { input = [12345678901234567890123, 0.1, 1.5e-7, {{1=>2}}] }
resource "terraform_data" "b" { input = [terraform_data.a.output, 98765432109876543210, {{1=>2}}] }
"""
    edited(terraform, text)
    apply_scope(terraform, "-target=terraform_data.a")
    apply_scope(terraform, "-target=terraform_data.b")
    document = backend.get().text
    assert document.count("12345678901234567890123") == 4
    assert document.count("98765432109876543210") == 2


@pytest.mark.parametrize("workspace", ["dev", ""])
def test_a_scoped_plan_uses_the_state_that_terraform_uses(
    terraform: Terraform, workspace: str
) -> None:
    edited(terraform, CHAIN)
    if workspace:
        terraform.variables["TF_WORKSPACE"] = workspace
    else:
        terraform.write(
            'terraform {\n  backend "http" { address = "http://x/" }\n}\n', "backend.tf"
        )
    assert terraform.attempt("plan").exit_code == 1
    assert kl(terraform).attempt("plan", "-target=terraform_data.a").exit_code == 1
