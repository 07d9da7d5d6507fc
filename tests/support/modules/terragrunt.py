"""Parts of a Terragrunt unit whose variable has a harmful default."""

import shutil

import pytest

needs_terragrunt = pytest.mark.skipif(
    not shutil.which("terragrunt"), reason="terragrunt is not on PATH"
)

MODULE = 'variable "size" { default = 1 }\nresource "terraform_data" "a" { count = var.size }'
VARIABLE_FILE = """extra_arguments "files" {
  commands           = get_terraform_commands_that_need_vars()
  optional_var_files = ["${get_terragrunt_dir()}/unit.tfvars", "absent.tfvars"]
}"""
