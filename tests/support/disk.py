"""Use the disk provider, for tests that need objects in an account but no particular cloud."""

import sys
from pathlib import Path

from tests.provider_stub.disk import SOURCE
from tests.provider_stub.install import install_program
from tests.support.scoped_plans import mirror_of
from tests.support.terraform import Terraform

REQUIRED = f'terraform {{\nrequired_providers {{\ndisk = {{ source = "{SOURCE}" }}\n}}\n}}\n'


def install_disk(terraform: Terraform) -> Path:
    """Let `init` find the provider. Return the directory of the account "own", which it uses."""
    mirror = mirror_of(terraform)
    install_program(mirror, [sys.executable, "-m", "tests.provider_stub.disk"], source=SOURCE)
    terraform.find_providers_in(mirror)
    return use_account(terraform, "own")


def use_account(terraform: Terraform, name: str) -> Path:
    """Switch to an account, which is empty at first. Return its directory."""
    directory = terraform.folder / f"account-{name}"
    directory.mkdir(exist_ok=True)
    terraform.variables["DISK"] = str(directory)
    return directory


def item(name: str, more: str = "") -> str:
    return f'resource "disk_item" "{name}" {{\nname = "{name}"\nsize = 1\n{more}\n}}\n'
