"""Tell users how to add the packages of an extra."""

import shlex
import sys
from importlib.util import find_spec
from pathlib import Path


def install_command(*packages: str) -> str:
    """Return a command that adds packages to this installation, whichever tool made it."""
    environment = Path(sys.prefix)
    if (environment / "pipx_metadata.json").exists():
        command = ["pipx", "runpip", environment.name, "install"]
    elif (environment / "uv-receipt.toml").exists() or find_spec("pip") is None:
        command = ["uv", "pip", "install", "--python", sys.executable]
    else:
        command = [sys.executable, "-m", "pip", "install"]
    return shlex.join([*command, *packages])
