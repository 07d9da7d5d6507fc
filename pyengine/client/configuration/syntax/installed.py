"""Read and write modules.json, in which `terraform init` lists the installed modules."""

from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from pyengine.errors import KilolockError

MANIFEST: Final = "modules/modules.json"  # below the directory `.terraform`


class InstalledModule(Struct, frozen=True, rename="pascal"):
    """An entry of modules.json."""

    # The names of the module calls that lead here, such as "net.inner".
    key: str
    source: str
    # The module's directory. A relative path starts at the root module.
    dir: str
    version: str = ""


class _Installed(Struct, frozen=True, rename="pascal"):
    modules: list[InstalledModule] = []


def read_installed(data: Path) -> list[InstalledModule]:
    """Return the modules, or none for a missing or empty file. Raises `invalid_configuration`."""
    path = data / MANIFEST
    text = path.read_bytes() if path.exists() else b""
    try:
        return msgspec.json.decode(text or b"{}", type=_Installed).modules
    except msgspec.DecodeError as exc:
        raise KilolockError(
            "invalid_configuration", f"{path} is corrupt; remove it, and run: terraform init"
        ) from exc


def write_installed(data: Path, modules: list[InstalledModule]) -> None:
    """Replace the list of installed modules."""
    (data / MANIFEST).write_bytes(msgspec.json.encode(_Installed(modules)))
