"""Terraform 1.17's -minimal-refresh neither breaks a plan, nor counts as a reading."""

from dataclasses import replace

import pytest

from tests.support.branches import Engineer, Team

pytestmark = pytest.mark.slow

# The tested releases lack the flag. This wrapper accepts it where Terraform 1.17 does.
WRAPPER = """#!/usr/bin/env bash
if [[ $* == *-minimal-refresh* && $* == *-refresh=false* ]]; then exit 1; fi
for each; do [[ $each == -minimal-refresh ]] || kept+=("$each"); done
exec %s "${kept[@]}"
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
