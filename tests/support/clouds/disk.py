"""Use the disk provider, for tests that need objects in an account but no particular cloud."""

import json
import sys
from pathlib import Path

from tests.provider_stub.disk import SOURCE
from tests.provider_stub.install import install_program
from tests.support.modules.scoped_plans import mirror_of
from tests.support.modules.terraform import Terraform
from tests.support.processes.shortcuts import skip_provider_tls

REQUIRED = f'terraform {{\nrequired_providers {{\ndisk = {{ source = "{SOURCE}" }}\n}}\n}}\n'


def install_disk(terraform: Terraform, *, assumes_unchanged: bool = True) -> Path:
    """Let `init` find the provider. Return the directory of the account "own", which it uses."""
    mirror = mirror_of(terraform)
    install_program(mirror, [sys.executable, "-m", "tests.provider_stub.disk"], source=SOURCE)
    terraform.find_providers_in(mirror)
    skip_provider_tls(terraform.variables)
    # The provider is not examined, so -changed would otherwise skip none of its blocks.
    project_file = terraform.folder / ".kl.toml"
    if assumes_unchanged and not project_file.exists():
        project_file.write_text('assume_unchanged = ["disk_item"]\n')
    return use_account(terraform, "own")


def use_account(terraform: Terraform, name: str) -> Path:
    """Switch to an account, which is empty at first. Return its directory."""
    directory = terraform.folder / f"account-{name}"
    directory.mkdir(exist_ok=True)
    terraform.variables["DISK"] = str(directory)
    return directory


def item(name: str, more: str = "") -> str:
    return f'resource "disk_item" "{name}" {{\nname = "{name}"\nsize = 1\n{more}\n}}\n'


class SharedDisk:
    """One account for all the clones of a `Team`, which takes it as a service."""

    def __init__(self, directory: Path):
        self.directory = directory

    def configure(self, terraform: Terraform, *, with_blocks: bool = True) -> None:
        install_disk(terraform, assumes_unchanged=False)
        terraform.variables["DISK"] = str(self.directory)
        if with_blocks:
            terraform.write(REQUIRED, "versions.tf")


class App:
    """The root module `app`, whose objects a test can change by hand."""

    def __init__(self, repository):
        self.repository = repository
        self.disk = install_disk(repository.terraform)

    def create(self, *blocks):
        self.repository.root("app", "\n".join(blocks))
        self.repository.write("app/versions.tf", REQUIRED)
        self.repository.apply()

    def change(self, name, **values):
        path = self.disk / f"{name}.json"
        path.write_text(json.dumps(json.loads(path.read_text()) | values))

    def kl(self, line):
        return self.repository.kl_in("app", line)

    def drift(self):
        """Return the kind and the changed attributes by name."""
        return {
            row["address"].removeprefix("disk_item."): (
                row["drift_kind"],
                *(change["path"] for change in row["changes"] or ()),
            )
            for row in json.loads(self.kl("drift -all -json").out)
        }

    def left_by_plans(self):
        """Return the names of the objects with a finding that no plan will show."""
        lines = self.kl("drift").out.splitlines()
        rows = (line.split() for line in lines if "(no plan will show this)" in line)
        return {address.removeprefix("disk_item.") for _, address, *_ in rows}
