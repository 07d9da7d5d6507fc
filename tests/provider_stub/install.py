"""Install provider programs where discovery and terraform find them."""

import json
import shlex
import sys
from pathlib import Path
from typing import Any

from pyengine.provider.address import parse_source
from pyengine.provider.discovery import os_arch
from tests.support.processes.forking import forked_provider

ROOT = Path(__file__).parents[2]


def install_stub(
    mirror: Path,
    scenario: dict[str, Any],
    *,
    source: str = "registry.terraform.io/acme/widget",
    version: str = "1.0.0",
) -> Path:
    """Install a provider that plays a scenario (see `scenario.py`); return its program."""
    command = [sys.executable, "-m", "tests.provider_stub", "{folder}/scenario.json"]
    program = install_program(mirror, command, source=source, version=version)
    (program.parent / "scenario.json").write_text(json.dumps(scenario), encoding="utf-8")
    return program


def install_program(
    mirror: Path, command: list[str], *, source: str, version: str = "1.0.0"
) -> Path:
    """Install a command as a provider; `{folder}` in it means the folder of the program."""
    address = parse_source(source)
    folder = mirror / str(address) / version / os_arch()
    folder.mkdir(parents=True, exist_ok=True)
    words = shlex.join(word.replace("{folder}", str(folder)) for word in forked_provider(command))
    program = folder / f"terraform-provider-{address.type}_v{version}"
    program.write_text(f"#!/bin/sh\nexport PYTHONPATH='{ROOT}'\nexec {words}\n", encoding="utf-8")
    program.chmod(0o755)
    return program
