"""Find the files of the CLI configuration of Terraform and OpenTofu."""

import os
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path


def find_cli_files(
    environ: Mapping[str, str], home: str, *, tofu: bool | None, about: bytes
) -> list[Path]:
    """Return the files of Terraform or of OpenTofu, or with `tofu=None` those of both.

    A file of a configuration directory counts only if it matches the pattern `about`, because the
    others may be unreadable. The file in TF_CLI_CONFIG_FILE need not exist.
    """
    if named := environ.get("TF_CLI_CONFIG_FILE") or environ.get("TERRAFORM_CONFIG"):
        return [Path(named)]
    paths, directories = [Path(home, ".terraformrc")], [Path(home, ".terraform.d")]
    if tofu is not False:
        paths.insert(0, Path(home, ".tofurc"))
    if tofu is None or (tofu and environ.get("XDG_CONFIG_HOME")):
        xdg = Path(environ.get("XDG_CONFIG_HOME") or f"{home}/.config", "opentofu")
        paths.append(xdg / "tofurc")
        directories.append(xdg)
    if tofu:  # it takes only the first that exists
        paths = list(filter(os.path.exists, paths))[:1]
        directories = list(filter(os.path.exists, directories))[:1]
    for directory in filter(os.path.isdir, directories):
        paths += [path for path in sorted(directory.glob("*.tfrc*")) if _is_about(path, about)]
    # The home directory of a container's user may be inaccessible.
    return list(filter(os.path.exists, paths))


def _is_about(path: Path, pattern: bytes) -> bool:
    with suppress(OSError):
        return path.name.endswith((".tfrc", ".tfrc.json")) and bool(
            re.search(pattern, path.read_bytes())
        )
    return False
