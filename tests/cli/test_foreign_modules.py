"""The installed commands run Kilolock, whatever a team calls its own Python modules."""

import pytest

from tests.support.modules.terraform import Terraform
from tests.support.processes.forking import KL, KLD
from tests.support.processes.startup import at_startup

pytestmark = pytest.mark.slow

_PACKAGES = ("cli/__init__", "server", "pyengine", "kilolock")


def _write_modules(directory, *names):
    for name in names:
        path = directory / f"{name}.py"
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"raise SystemExit('this is our own {name}')")


@pytest.mark.variant
@pytest.mark.parametrize(("program", "command"), [(KL, "plan"), (KLD, "serve")], ids=["kl", "kld"])
def test_pythonpath_replaces_neither_kilolock_nor_a_library(tmp_path, program, command):
    _write_modules(tmp_path, *_PACKAGES, "click", "logging", "platform", "secrets")
    installed = Terraform(tmp_path, (program,), {"PYTHONPATH": f".:{tmp_path}/:"})
    assert f" {command} [OPTIONS]" in installed(command, "--help")


def test_another_project_in_the_environment_does_not_replace_kilolock(tmp_path):
    _write_modules(tmp_path, *_PACKAGES)
    variables = at_startup(tmp_path / "site", f"import sys; sys.path.insert(0, '{tmp_path}')")
    assert Terraform(tmp_path, (KL,), variables)("version").startswith("kl, version")


def test_terraform_still_gets_pythonpath(tmp_path):
    binary = tmp_path / "terraform"
    binary.write_text('#!/bin/sh\necho "$PYTHONPATH"\n')
    binary.chmod(0o755)
    kl = Terraform(tmp_path, (KL,), {"PYTHONPATH": "lib:.", "KL_IAC_BIN": str(binary)})
    assert kl("plan") == "lib:.\n"
