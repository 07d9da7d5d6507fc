"""Where the CLI configuration of Terraform and OpenTofu says that providers are."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec import Struct

from pyengine import hcl
from pyengine.errors import KilolockError
from pyengine.provider.address import parse_source
from pyengine.provider.errors import ProviderError
from pyengine.textfile import read_text

_VARIABLE: Final = re.compile(r"\$(?:(\w+)|\{(\w+)\})")


class CliConfig(Struct, frozen=True):
    """Folders with packages, and folders with the program of one provider (`dev_overrides`)."""

    folders: tuple[str, ...] = ()
    overrides: Mapping[str, str] = {}


def read_cli_config(environ: Mapping[str, str], home: str) -> CliConfig:
    """Read the file in TF_CLI_CONFIG_FILE, or else those of both programs and their directories.

    Raises `invalid_configuration`.
    """
    named = environ.get("TF_CLI_CONFIG_FILE") or environ.get("TERRAFORM_CONFIG")
    xdg = environ.get("XDG_CONFIG_HOME") or f"{home}/.config"
    usual = (f"{home}/.tofurc", f"{home}/.terraformrc", f"{xdg}/opentofu/tofurc")
    directories = (Path(home, ".terraform.d"), Path(xdg, "opentofu"))
    more = [str(path) for each in directories for path in sorted(each.glob("*.tfrc*"))]
    more = [path for path in more if path.endswith((".tfrc", ".tfrc.json"))]
    paths = (named,) if named else (*usual, *more)
    config = hcl.Body([entry for path in paths for entry in _read(Path(path)).entries])
    caches = [
        _VARIABLE.sub(lambda name: environ.get(name[1] or name[2], ""), path)
        for path in config.strings("plugin_cache_dir")
    ]
    mirrors = config.blocks("provider_installation", "filesystem_mirror")
    return CliConfig(
        (*caches, *(path for mirror in mirrors for path in mirror.strings("path"))),
        {
            str(parse_source(source)): folder
            for block in config.blocks("provider_installation", "dev_overrides")
            for source, folder in block.entries
            if isinstance(folder, str)
        },
    )


def _read(path: Path) -> hcl.Body:
    try:
        return hcl.parse_hcl1(read_text(path), str(path))
    except FileNotFoundError:
        return hcl.Body([])
    except OSError as exc:
        raise ProviderError("invalid_configuration", f"cannot read {path}: {exc}") from exc
    except KilolockError as exc:
        raise ProviderError(exc.code, exc.message) from exc
