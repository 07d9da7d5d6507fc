"""`kl` finds the right binary, and works with the oldest ones that it supports."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.modules.scoped_plans import inputs, is_native, kl, run, with_receipts
from tests.support.modules.terraform import OLD_BINARIES, Folders, programs

pytestmark = pytest.mark.slow

CURRENT = list(programs().values())


def _name(binary):
    return "-".join(Path(binary[0]).parts[-3::2])


@pytest.mark.costly
@pytest.mark.parametrize("binary", OLD_BINARIES, ids=_name)
def test_plan_and_apply_with_variables(tmp_path, backend, binary):
    terraform = Folders(tmp_path, binary)(backend)
    text = 'variable "a" { default = "" }\nvariable "b" { default = "" }\n'
    with_receipts(terraform, text + 'R "a" { input = "${var.a}${var.b}" }')
    terraform.write('b = "2"', "b.tfvars")
    done = run(terraform, "apply -changed -auto-approve -var a=1 -var-file=b.tfvars")
    assert is_native(done.err)
    assert inputs(backend)["a"] == "12"
    run(terraform, "plan -f main.tf -var a=3 -out=saved")
    run(terraform, "apply saved")
    assert inputs(backend)["a"] == "3"


@pytest.mark.parametrize(
    "binary", [each for each in CURRENT if each[0].endswith("tofu")], ids=_name
)
def test_opentofu_under_another_name(tmp_path, backend, binary):
    """OpenTofu reads .tofu files even if its binary is named terraform."""
    (tmp_path / "terraform").symlink_to(binary[0])
    terraform = Folders(tmp_path, (str(tmp_path / "terraform"),))(backend)
    text = 'module "m" { source = "./m" }\n-- m/main.tf --\nR "a" {}\n-- m/main.tofu --\n'
    with_receipts(terraform, text + '{{=>R "a" { input = 2 }\n}}')
    assert is_native(run(terraform, "plan -changed -detailed-exitcode", 2).err)


@pytest.mark.parametrize("binary", [*CURRENT, *OLD_BINARIES], ids=_name)
def test_the_binary_that_ran_init_is_used_without_a_lock_file(tmp_path, backend, binary):
    terraform = Folders(tmp_path, binary)(backend)
    terraform.write('resource "terraform_data" "a" {}')
    path = os.pathsep.join([str(Path(binary[0]).parent), os.environ["PATH"]])
    program = replace(kl(terraform), variables=terraform.variables | {"PATH": path})
    assert f"kl: {Path(binary[0]).name} planned" in program.attempt("plan", "-f", "main.tf").err
