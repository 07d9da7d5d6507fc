"""What a module's directory shows without parsing: its files, its init record, its binary."""

import json
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

CONFIGURATION: Final = (".tf", ".tf.json", ".tofu", ".tofu.json")
_TESTS: Final = tuple(
    f".{binary}{kind}.{syntax}"
    for binary in ("tf", "tofu")
    for kind in ("test", "mock", "query")
    for syntax in ("hcl", "json")
)
_OVERRIDE: Final = re.compile(r"(?:.*_)?override\.(?:tf|tofu)(?:\.json)?")


def configuration_files(
    directory: Path, *, tofu: bool | None = None, tests: bool = False
) -> list[Path]:
    """Return the files that a binary reads, in its order. For OpenTofu, a.tofu hides a.tf.

    If `tofu` is None, the list has every file that either binary could read. With `tests`, it also
    has the files of `terraform test` and `terraform query`.
    """
    endings: tuple[str, ...] = CONFIGURATION[:2] if tofu is False else CONFIGURATION
    if tests:
        endings += _TESTS
    names = {
        entry.name
        for entry in os.scandir(directory)
        if entry.name.endswith(endings) and entry.name[0] != "." and not entry.is_dir()
    }
    if tofu:
        names -= {re.sub(r"\.tofu(\.json)?$", r".tf\1", name) for name in names if _is_tofu(name)}
    ordered = sorted(names, key=lambda name: (bool(_OVERRIDE.fullmatch(name)), name))
    return [directory / name for name in ordered]


def init_record(data: Path) -> dict[str, Any] | None:
    """Return what `init` recorded, if the backend is `http`.

    `data` is the path of the `.terraform` directory.
    """
    try:
        record = json.loads((data / "terraform.tfstate").read_bytes(), parse_float=str)
        is_http = record["backend"]["type"] == "http"
        return record if is_http and isinstance(record["backend"]["config"], dict) else None
    except (OSError, ValueError, KeyError, TypeError):
        return None


def data_directory(directory: Path, env: Mapping[str, str] = os.environ) -> Path:
    """Return the directory `.terraform` of a root module."""
    return directory / (env.get("TF_DATA_DIR") or ".terraform")


def binary_name(directory: Path) -> str:
    """Return the command or path that plans a root module: KL_IAC_BIN, tofu or terraform."""
    return os.environ.get("KL_IAC_BIN") or ("tofu" if uses_tofu(directory) else "terraform")


def uses_tofu(directory: Path) -> bool:
    """Guess whether OpenTofu plans a root module, without running the binary."""
    if name := os.environ.get("KL_IAC_BIN"):
        return "terraform" not in Path(name).name
    if any(_is_tofu(path.name) for path in configuration_files(directory)):
        return True
    lock_file = directory / ".terraform.lock.hcl"
    if lock_file.is_file() and b"registry.opentofu.org/" in lock_file.read_bytes():
        return True
    # Only OpenTofu's `http` backend has `headers`, set or not.
    record = init_record(data_directory(directory))
    return record is not None and "headers" in record["backend"]["config"]


def _is_tofu(name: str) -> bool:
    return name.endswith(CONFIGURATION[2:])
