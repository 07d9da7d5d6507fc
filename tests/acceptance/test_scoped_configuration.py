"""How a scoped run treats files, variables, providers, outputs, checks and data sources."""

import json

import pytest

from tests.support.modules.scoped_plans import (
    CHAIN,
    apply_scope,
    differences,
    edited,
    full_plan,
    kl,
    plan_scope,
    plan_with_kl,
    write_version,
)
from tests.support.modules.terraform import Terraform
from tests.support.servers.service import Backend

pytestmark = pytest.mark.slow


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
    _, scoped = plan_with_kl(terraform, *words, "-var=unused=2")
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
    _, scoped = plan_with_kl(terraform, *(f"-target={target}" for target in targets))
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


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_check_outside_the_scope_becomes_unknown(terraform: Terraform, backend: Backend) -> None:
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

    def audit():
        sql = f"select status from check_results where state_name = '{backend.name}'"
        sql += " and failing is not true"
        result = backend.server.client.post("/v1/query", json={"sql": sql}).json()
        return result["rows"], "incomplete" in result

    assert audit() == ([["pass"]], False)
    apply_scope(terraform, "-target=terraform_data.a")
    assert audit() == ([["unknown"]], True)

    # Its plan is empty, but it evaluates the check.
    terraform.apply()
    assert audit() == ([], False)

    write_version(terraform, text.replace("=>2", "=>3"), 2)
    apply_scope(terraform, "-target=terraform_data.a")
    assert [result["status"] for result in backend.get().json()["check_results"]] == ["fail"]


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
