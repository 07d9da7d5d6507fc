"""What the language has, one construct at a time: a scoped plan says what the full one says."""

from pathlib import Path

import pytest

from tests.support.modules.construct import Construct
from tests.support.modules.constructs import TERRAFORM
from tests.support.modules.constructs_opentofu import ENCRYPTION, OPENTOFU, OPENTOFU_1_12
from tests.support.modules.scoped_plans import differences, edited, kl, plan_scope
from tests.support.modules.terraform import Folders, Terraform, programs, require_opentofu_1_12
from tests.support.processes.choosing import some
from tests.support.servers.service import Backend

pytestmark = [pytest.mark.slow, pytest.mark.opentofu]


@pytest.fixture
def tofu(backend: Backend, tmp_path: Path) -> Terraform:
    """OpenTofu in a folder over a state that no other test has."""
    if "tofu" not in programs():
        pytest.skip("there is no tofu on PATH")
    return Folders(tmp_path, programs()["tofu"])(backend)


def _compare(terraform: Terraform, construct: Construct) -> None:
    terraform.variables.update(construct.variables)
    full = edited(terraform, construct.text)
    for targets in construct.scopes:
        scope, scoped = plan_scope(terraform, full, *targets.split())
        assert differences(full, scope, scoped) == {}, targets


@some("construct", TERRAFORM, every=10)
def test_constructs(terraform: Terraform, construct: Construct) -> None:
    _compare(terraform, construct)


@pytest.mark.costly
@some("construct", OPENTOFU, every=32)
def test_constructs_of_opentofu(tofu: Terraform, construct: Construct) -> None:
    _compare(tofu, construct)


@pytest.mark.parametrize("construct", OPENTOFU_1_12.values(), ids=OPENTOFU_1_12)
def test_constructs_of_opentofu_1_12(tofu: Terraform, construct: Construct) -> None:
    require_opentofu_1_12(tofu)
    _compare(tofu, construct)


def test_encryption_of_the_state_needs_a_full_plan(tofu: Terraform) -> None:
    tofu.apply('resource "terraform_data" "a" {}')
    words = ("plan", "-target=terraform_data.a")
    settings = ENCRYPTION % "state"
    tofu.write(f"terraform {{\n encryption {{ {settings} }}\n}}", "encryption.tofu")
    assert "because the configuration encrypts the state" in kl(tofu).attempt(*words).err
    tofu.write("", "encryption.tofu")
    tofu.variables["TF_ENCRYPTION"] = settings
    assert "because TF_ENCRYPTION encrypts the state" in kl(tofu).attempt(*words).err
