"""Terraform 1.17's -minimal-refresh neither breaks a plan, nor counts as a reading."""

from dataclasses import replace

import pytest

from tests.support.clouds.disk import REQUIRED, install_disk, use_account
from tests.support.modules.scoped_plans import run
from tests.support.teams.branches import Engineer, Team
from tests.support.teams.monorepo import Monorepo

pytestmark = pytest.mark.slow

# The tested releases lack the flag. This wrapper accepts it where Terraform 1.17 does.
WRAPPER = """#!/usr/bin/env bash
if [[ $* == *-minimal-refresh* && $* == *-refresh=false* ]]; then exit 1; fi
for each; do [[ $each == -minimal-refresh ]] || kept+=("$each"); done
exec %s "${kept[@]}"
"""
# Terraform 1.17 reads no object in a plan that only creates and deletes, and neither does this.
WITHOUT_READS = """#!/usr/bin/env bash
unset TF_CLI_ARGS_apply
exec %s "${@/#-minimal-refresh/-refresh=false}"
"""
KEYS = """
resource "disk_item" "item" {
  for_each = toset(split(" ", "%s"))
  name     = each.key
  size     = 1
}
"""
FILE = 'resource "local_file" "a" {\n filename = "${path.module}/${1}.log"\n content = "old"\n}'


def test_only_a_full_refresh_spares_the_next_one(folder, backend, tmp_path):
    main = Team(folder, backend, f'{FILE}\nR "b" {{}}', ["local"]).main
    main.edit("main.tf", "old", "new")
    main.terraform.apply()
    wrapper = tmp_path / "terraform"
    wrapper.write_text(WRAPPER % main.terraform.program[0])
    wrapper.chmod(0o755)
    main = Engineer(replace(main.terraform, program=(str(wrapper),)))
    variables = main.terraform.variables
    variables["TF_CLI_ARGS_plan"] = "-minimal-refresh"
    assert "planned 1 of 2" in main.kl("plan -changed")
    assert "planned 1 of 2" in main.kl("plan -changed -refresh")

    del variables["TF_CLI_ARGS_plan"]
    assert "planned 1 of 2" in main.kl("plan -changed -refresh")
    assert "planned 0 of 2" in main.kl("plan -changed -refresh")


def _without_reads(terraform, directory):
    wrapper = directory / "terraform"
    wrapper.write_text(WITHOUT_READS % terraform.program[0])
    wrapper.chmod(0o755)
    terraform.variables["TF_CLI_ARGS_apply"] = "-minimal-refresh"
    return replace(terraform, program=(str(wrapper),))


@pytest.mark.costly
@pytest.mark.parametrize(
    ("edited", "left"),
    [
        pytest.param(KEYS % "kept new", ["kept", "new"], id="another key"),
        pytest.param(KEYS % "kept", ["kept"], id="no key"),
        pytest.param("", [], id="no block"),
    ],
)
def test_a_deleted_object_is_no_witness_of_the_account(terraform, tmp_path, edited, left):
    own = install_disk(terraform)
    terraform.write(REQUIRED + KEYS % "kept old")
    terraform("init")
    terraform.apply()
    terraform.write(REQUIRED + edited)
    minimal = _without_reads(terraform, tmp_path)
    line = "apply -changed -auto-approve -allow-removed"

    other = use_account(minimal, "other")
    assert "probably for another account" in run(minimal, line, 1).err
    assert list(other.iterdir()) == []

    use_account(minimal, "own")
    run(minimal, line)
    assert sorted(path.stem for path in own.iterdir()) == left


@pytest.mark.costly
def test_a_moved_object_is_a_witness_of_the_account(terraform, tmp_path):
    own = install_disk(terraform)
    block = 'resource "disk_item" "%s" {\n%s\nname = "%s"\nsize = 1\n}\n'
    terraform.write(REQUIRED + block % ("a", "", "a") + block % ("old", "", "old"))
    terraform("init")
    terraform.apply()
    terraform.write(REQUIRED + block % ("a", "count = 1", "a"))  # an implied move
    minimal = _without_reads(terraform, tmp_path)
    line = "apply -changed -auto-approve -allow-removed"

    use_account(minimal, "other")
    assert "probably for another account" in run(minimal, line, 1).err
    use_account(minimal, "own")
    run(minimal, line)
    assert [path.stem for path in own.iterdir()] == ["a"]


@pytest.mark.costly
def test_a_destruction_checks_the_account(folder, backend, tmp_path):
    terraform = _without_reads(folder(), tmp_path)
    own = install_disk(terraform)
    repository = Monorepo(terraform, backend.server.url, backend.name)
    repository.root("app", REQUIRED + KEYS % "kept")
    repository.apply()
    line = "apply -recursive -destroy -auto-approve"

    use_account(terraform, "other")
    done = repository.kl(line, 1)
    assert "probably for another account" in done.out + done.err

    use_account(terraform, "own")
    repository.kl(line)
    assert list(own.iterdir()) == []


LOOPS = """
locals {
  keys = toset(split(" ", "%s"))
  ids  = { for key in local.keys : key => terraform_data.loop[key].id }
}
resource "terraform_data" "loop" { for_each = local.keys }
resource "disk_item" "item" {
  for_each = local.keys
  name     = each.key
  size     = length(local.ids[each.key])
}
"""


@pytest.mark.costly
def test_a_new_key_of_two_loops_checks_the_account(terraform, tmp_path):
    install_disk(terraform)
    terraform.write(REQUIRED + LOOPS % " ".join(f"k{number}" for number in range(20)))
    terraform("init")
    run(terraform, "apply -changed -auto-approve")
    run(terraform, "plan -changed -refresh")
    terraform.write(REQUIRED + LOOPS % " ".join(f"k{number}" for number in range(21)))
    minimal = _without_reads(terraform, tmp_path)
    use_account(minimal, "other")
    assert "probably for another account" in run(minimal, "apply -changed -auto-approve", 1).err
