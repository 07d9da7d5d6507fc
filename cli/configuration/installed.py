"""Read and write modules.json, in which `terraform init` lists the installed modules."""

from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

MANIFEST: Final = "modules/modules.json"  # below the directory `.terraform`


class InstalledModule(Struct, frozen=True, rename="pascal"):
    """An entry of modules.json."""

    key: str
    source: str
    dir: str
    version: str = ""


class _Installed(Struct, frozen=True, rename="pascal"):
    modules: list[InstalledModule] = []


def read_installed(data: Path) -> list[InstalledModule]:
    """Return no modules if there is no file. Raises msgspec.DecodeError."""
    if not (data / MANIFEST).exists():
        return []
    return msgspec.json.decode((data / MANIFEST).read_bytes(), type=_Installed).modules


def write_installed(data: Path, modules: list[InstalledModule]) -> None:
    """Replace the list of installed modules."""
    (data / MANIFEST).write_bytes(msgspec.json.encode(_Installed(modules)))
