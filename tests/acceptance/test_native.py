"""What clients of the protocol do to a state is what terraform itself would have done."""

import json

import pytest

from tests.support.modules.terraform import Folders, Terraform
from tests.support.servers.engine import ask, begin, delta
from tests.support.servers.service import Backend
from tests.support.states.documents import Json

LEVEL = """
variable "word" {}
resource "terraform_data" "child" { input = var.word }
output "word" { value = terraform_data.child.output }
"""
MAIN = """
resource "terraform_data" "BASE" { input = "base" }
module "level" {
  source   = "./level"
  for_each = { p = "same", "q.r" = "WORD" }
  word     = "${terraform_data.BASE.output}/${each.value}"
}
output "word" { value = module.level["q.r"].word }
"""
NAMED = """
resource "terraform_data" "named" {
  for_each = toset(["x", "y.z"])
  input    = "${terraform_data.BASE.output}/${each.key}"
}
"""
CHILD = 'module.level["q.r"].terraform_data.child'


def _configure(
    terraform: Terraform, base: str = "a", word: str = "old", *, named: bool = True
) -> None:
    terraform.write(LEVEL, "level/main.tf")
    text = MAIN + (NAMED if named else "")
    terraform.write(text.replace("BASE", base).replace("WORD", word))


def _operate(backend: Backend, operation: str, **members: str) -> Json:
    seen = ask(backend, f"resource-{operation}/preview", **members)["preview"]
    done = ask(backend, f"resource-{operation}/apply", **members)
    assert done["preview"] == seen
    return done


@pytest.mark.opentofu
def test_a_part_is_applied_elsewhere_and_committed(
    backend: Backend, terraform: Terraform, folder: Folders
) -> None:
    _configure(terraform)
    terraform("init")
    terraform("apply", "-auto-approve")
    selectors = [{"kind": "resource_address", "value": CHILD}]
    expanded = ask(backend, "scope/expand", selectors=selectors)
    scope, base = expanded["scope_contract"], expanded["serial"]
    assert (scope["write_addresses"], scope["read_addresses"]) == ([CHILD], ["terraform_data.a"])
    run = begin(backend)
    run.ask("reservations/acquire", want=scope["reservation_candidates"])
    refused = terraform.attempt("apply", "-auto-approve")
    told = " ".join(refused.err.split())
    assert f"ann@kl (state engine write, run {run.id}) holds {CHILD}" in told

    alone = folder()
    _configure(alone, word="new")
    asked = {
        "addresses": scope["fetch_addresses"],
        "outputs": ["word"],
        "format": "terraform-state",
    }
    alone.write(json.dumps(ask(backend, "state/slice", **asked)), "terraform.tfstate")
    alone("init")
    alone("apply", "-auto-approve", f"-target={CHILD}")
    made = json.loads((alone.folder / "terraform.tfstate").read_bytes())
    [changed] = [r for r in made["resources"] if r.get("module") == 'module.level["q.r"]']
    run.commit(
        delta(changed, write=[CHILD], lineage=made["lineage"], output_writes=made["outputs"]), base
    )
    run.end()
    _configure(terraform, word="new")
    assert "No changes" in terraform("plan")
    assert terraform("output", "-raw", "word") == "base/new"


@pytest.mark.variant
@pytest.mark.opentofu
def test_terraform_finds_nothing_to_do_after_each_operation(
    backend: Backend, terraform: Terraform
) -> None:
    _configure(terraform)
    terraform("init")
    terraform("apply", "-auto-approve")
    moved = _operate(backend, "move", address="terraform_data.a", to="terraform_data.b")
    assert len(moved["preview"]["dependents"]) == 4
    _configure(terraform, "b")
    assert "No changes" in terraform("plan")
    _operate(backend, "remove", address="terraform_data.named")
    _configure(terraform, "b", named=False)
    assert "No changes" in terraform("plan")
    version = moved["new_version_id"]
    _operate(backend, "rollback", address="terraform_data.named", to=version)
    _configure(terraform, "b")
    assert "No changes" in terraform("plan")
