"""Choose between the builds of a provider for several architectures.

Terraform installs the builds for its own platform, which need not be Python's: a Mac with Apple
silicon also runs Intel programs.
"""

import os
import platform
import re
import shutil
import subprocess
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from typing import Final

from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import binary_name

_MACHINES: Final = {"x86_64": "amd64", "aarch64": "arm64", "i386": "386", "i686": "386"}
_VERSION_SECONDS: Final = 60


def python_platform() -> str:
    """Return this interpreter's platform as provider packages name it."""
    machine = platform.machine().lower()
    return f"{platform.system().lower()}_{_MACHINES.get(machine, machine)}"


def choose_platform(installed: Iterable[str], directory: Path) -> str:
    """Return the platform whose packages serve a root module, given those that have packages.

    Terraform runs only if there is a choice: a package for another architecture of this system.
    Without a working Terraform, Python's platform applies.
    """
    own = python_platform()
    system = own.partition("_")[0]
    if not any(name != own and name.startswith(f"{system}_") for name in installed):
        return own
    try:
        binary = shutil.which(binary_name(directory)) or shutil.which("tofu")
    except (OSError, KilolockError):  # a refresh by name works in any directory
        return own
    if binary is None:
        return own
    return _ask_binary(Path(binary).absolute(), directory.absolute()) or own


@cache
def _ask_binary(binary: Path, directory: Path) -> str | None:
    """Return a binary's platform. A version manager may select it by the directory."""
    quiet = {"CHECKPOINT_DISABLE": "1", "TF_CLI_ARGS": "", "TF_CLI_ARGS_version": ""}
    try:
        printed = subprocess.check_output(
            [binary, "version", "-json"],
            cwd=directory,
            env=os.environ | quiet,
            stdin=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            timeout=_VERSION_SECONDS,
        )
    except (OSError, subprocess.SubprocessError):
        return None
    found = re.search(rb'"platform":\s*"(\w+)"', printed)  # a wrapper may print more than the JSON
    return found[1].decode() if found else None
