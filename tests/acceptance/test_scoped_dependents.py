"""What a scope leaves out is named, and what would break stops the apply."""

import shlex
from dataclasses import replace

import pytest

from tests.support.modules.scoped_plans import applied, commit, inputs, run, saved_plan
from tests.support.modules.terraform import programs, require_opentofu_1_12
from tests.support.processes.choosing import some

pytestmark = pytest.mark.slow

REPLACED = 'R "a" { triggers_replace = {{1=>2}} }\n-- other.tf --\n'
UPDATED = 'R "a" { input = {{1=>2}} }\n-- other.tf --\n'
MODULE = '\n-- m/main.tf --\nvariable "x" { default = 0 }\nR "b" { input = var.x }'
BREAKS = {
    "readers, transitively": REPLACED + 'R "b" { input = T.a.id }\nR "c" { input = T.b.output }',
    "depends_on": REPLACED + 'R "b" { depends_on = [T.a] }',
    "a trigger": UPDATED + 'R "b" {\nlifecycle { replace_triggered_by = [T.a] }\n}',
    "a module's input": REPLACED + 'module "m" {\nsource = "./m"\nx = T.a.id\n}' + MODULE,
    "a waiting module": REPLACED + 'module "m" {\nsource = "./m"\ndepends_on = [T.a]\n}' + MODULE,
    "a lost instance": 'R "a" { count = {{2=>1}} }\n-- other.tf --\nR "b" { input = T.a[*].id }',
}
FED = """
R "by_local" { input = local.size }
R "by_variable" { input = var.size }
R "by_yaml" { input = local.teams }
R "by_template" { input = templatefile("${path.module}/t/a.tpl", {}) }
R "unrelated" { input = {{1=>2}} }
-- locals.tf --
locals { size = {{1=>2}} }
-- variables.tf --
variable "size" {}
-- teams.tf --
locals { teams = [for name in fileset("teams", "*.yaml") : file("teams/${name}")] }
-- terraform.tfvars --
size = {{1=>2}}
-- teams/a.yaml --
k: {{1=>2}}
-- t/a.tpl --
{{1=>2}}
"""


@pytest.mark.costly
@some("text", BREAKS, every=6)
@pytest.mark.opentofu
def test_a_broken_dependent_stops_the_apply(terraform, backend, text):
    applied(terraform, text)
    done = run(terraform, "apply -f main.tf -auto-approve", 1)
    assert "other.tf: " in done.err
    assert "terraform_data.b; add -with-dependents" in done.err
    assert backend.versions() == 1
    run(terraform, "apply -f main.tf -auto-approve -with-dependents")
    assert "No changes" in terraform("plan")


@pytest.mark.parametrize("folder", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_a_creation_triggers_a_replacement_since_opentofu_1_12(terraform):
    require_opentofu_1_12(terraform)
    rule = "{\nlifecycle { replace_triggered_by = [terraform_data.a] }\n}\n"
    terraform.apply('resource "terraform_data" "old" {}')
    blocks = {"a": "{}\n", "old": rule, "new": rule}
    terraform.write("".join(f'resource "terraform_data" "{n}" {b}' for n, b in blocks.items()))
    done = run(terraform, "apply -target T.a -auto-approve", 1)
    assert "dependents behind: terraform_data.old; add -with-dependents" in done.err
    done = run(terraform, "apply -target T.a -auto-approve -with-dependents")
    assert "terraform_data.old will be replaced" in done.out


@pytest.mark.costly
@pytest.mark.parametrize("protocol", ["state-engine", "http"])
def test_a_plan_with_broken_dependents_is_saved_only_on_request(terraform, protocol):
    terraform.variables["KL_PROTOCOL"] = protocol
    applied(terraform, REPLACED + 'R "b" { input = T.a.id }\nR "unrelated" { input = {{1=>2}} }')
    run(terraform, "plan -f main.tf -out=saved", 1)
    assert not (terraform.folder / "saved").exists()
    for flag, names in (("-allow-incomplete", "a"), ("-with-dependents", "ab")):
        run(terraform, f"plan -f main.tf -out=saved {flag}")
        assert saved_plan(terraform, "saved").pending() == {f"terraform_data.{n}" for n in names}


@pytest.mark.costly
def test_only_readers_of_changed_attributes_are_listed(terraform):
    readers = """
R "of_output" { input = T.a.output }
R "of_id" {
  input = T.a.id
  lifecycle { replace_triggered_by = [T.a.id] }
}
R "waiting" { depends_on = [T.a] }
R "of_local" { input = local.size }
"""
    applied(terraform, "locals { size = {{1=>2}} }\n" + UPDATED + readers)
    done = run(terraform, "plan -f main.tf -out=saved -summary=plan.md")
    summary = (terraform.folder / "plan.md").read_text()
    assert "| update | `terraform_data.a` | `input`, `output` |" in summary
    assert "terraform_data.of_output" in summary
    assert "other.tf: terraform_data.of_output (reads terraform_data.a.output" in done.err
    assert "other.tf: terraform_data.of_local (reads local.size" in done.err
    assert "2 dependents" in done.err
    assert "3 to change" in run(terraform, "plan -f main.tf -with-dependents").out


@pytest.mark.costly
def test_a_file_without_resources_means_its_readers(terraform):
    applied(terraform, FED)
    shared = terraform.folder.parent / "shared.tf"
    (terraform.folder / "locals.tf").rename(shared)
    (terraform.folder / "locals.tf").symlink_to(shared)
    for files, names in {
        "../shared.tf variables.tf": ["local", "variable"],
        "terraform.tfvars": ["variable"],
        "teams/a.yaml": ["yaml"],
        "t/a.tpl cli.tfrc": ["template"],
    }.items():
        run(terraform, f"plan -out=saved -f {files}")
        assert saved_plan(terraform, "saved").pending() == {f"terraform_data.by_{n}" for n in names}


def test_a_file_that_a_template_reads_after_a_brace_in_a_string(terraform):
    template = '$${HOME#"} ${join("}", [<<É\n}\nÉ \n, file("part.txt"),\n])}'
    (terraform.folder / "a.tpl").write_text(template, encoding="utf-8")
    applied(
        terraform,
        'R "reader" { input = templatefile("a.tpl", {}) }\nR "other" { input = {{1=>2}} }\n'
        "-- part.txt --\n{{1=>2}}",
    )
    run(terraform, "plan -out=saved -f part.txt")
    assert saved_plan(terraform, "saved").pending() == {"terraform_data.reader"}


@pytest.mark.costly
def test_a_deleted_file_gives_its_targets(terraform, backend):
    applied(
        terraform,
        'R "a" {}\n{{R "of_a_colleague" {}=>}}\n-- old.tf --\nR "b" {}\noutput "o" { value = 1 }',
    )
    commit(terraform)
    (terraform.folder / "old.tf").unlink()
    assert run(terraform, "plan -f old.tf", 1).err.endswith("add -target=terraform_data.b\n")
    assert "output.o" in run(terraform, "apply -auto-approve -f old.tf -target=T.b").err
    assert inputs(backend).keys() == {"a", "of_a_colleague"}


@pytest.mark.costly
def test_a_hint_builds_a_whole_module_after_one_plan(terraform):
    text = """
R "policy" { input = [{{1=>2}}, module.bucket["reports"].id] }
-- storage.tf --
module "bucket" {
  source   = "./bucket"
  for_each = toset(["reports"{{=>, "extra"}}])
}
-- bucket/main.tf --
R "bucket" {}
R "encryption" { input = T.bucket.id }
output "id" { value = T.bucket.id }
"""
    applied(terraform, text)
    done = run(terraform, "plan -f main.tf", 1)
    assert "running a scoped plan" in done.err
    assert "planning again" not in done.err
    run(terraform, f"apply -auto-approve -f main.tf {done.err.rpartition(' add ')[2]}")
    assert "No changes" in terraform("plan")


def test_a_rename_suggests_moved_and_the_command_can_be_pasted(terraform):
    applied(terraform, 'R "{{old=>new}}" {}')
    above = replace(terraform, folder=terraform.folder.parent)
    done = run(above, f"-chdir={terraform.folder.name} plan -f main.tf '-out=my plan'")
    assert "add a moved block" in done.err
    assert "to destroy" not in done.err
    assert "1 added" in run(above, shlex.join(shlex.split(done.err.rpartition("run: kl ")[2]))).out


def test_a_plan_that_fails_with_a_held_dependency_names_the_target(terraform):
    text = """
R "b" { input = T.a.input.{{old=>new}} }
-- a.tf --
R "a" { input = { {{old=>new}} = 1 } }
"""
    applied(terraform, text)
    assert "add -target=terraform_data.a" in run(terraform, "plan -f main.tf", 1).err


@pytest.mark.costly
def test_other_instances_and_resources_without_a_block_are_dependents(terraform):
    readers = 'R "b" {\ncount = 2\ninput = T.a.id\n}\n{{R "theirs" { input = T.a.id }=>}}'
    applied(terraform, REPLACED + readers)
    line = "plan -out=saved -target=T.a -target=T.b"
    assert "behind: terraform_data.b" in run(terraform, f"{line}[0]", 1).err
    assert "dependency of terraform_data.theirs" in run(terraform, line, 1).err


@pytest.mark.costly
def test_readers_of_a_deleted_line_are_dependents(terraform):
    text = """
module "m" {
  source = "./m"
  {{v = 2=>}}
}
-- other.tf --
variable "x" {}
variable "y" {}
R "of_module" { input = module.m.o }
R "of_x" { input = var.x }
R "of_y" { input = var.y }
-- m/main.tf --
variable "v" { default = 1 }
output "o" { value = var.v }
-- terraform.tfvars --
x = 1
-- p.auto.tfvars --
{{x = 2=>}}
y = 2
"""
    applied(terraform, text)
    assert "terraform_data.of_module" in run(terraform, "plan -f main.tf").err
    assert "terraform_data.of_x" in run(terraform, "plan -f p.auto.tfvars").err
