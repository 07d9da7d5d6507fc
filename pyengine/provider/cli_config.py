"""Read the provider locations from the CLI configuration of Terraform and OpenTofu."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec import Struct

from pyengine.errors import KilolockError
from pyengine.hcl import literals
from pyengine.provider.address import parse_source
from pyengine.provider.cli_files import find_cli_files
from pyengine.provider.errors import ProviderError
from pyengine.text.textfile import read_text

_VARIABLE: Final = re.compile(r"\$(?:(\w+)|\{(\w+)\})")


class CliConfig(Struct, frozen=True):
    """Plugin caches and filesystem mirrors, and the `dev_overrides` by provider source."""

    directories: tuple[str, ...] = ()
    overrides: Mapping[str, str] = {}


def read_cli_config(environ: Mapping[str, str], home: str) -> CliConfig:
    """Read the file in TF_CLI_CONFIG_FILE, or else the default files of Terraform and OpenTofu.

    Raises `invalid_configuration`.
    """
    config = _read_files(environ, home, tofu=None)
    caches = _caches(config, environ)
    mirrors = config.blocks("provider_installation", "filesystem_mirror")
    return CliConfig(
        (*caches, *(path for mirror in mirrors for path in mirror.strings("path"))),
        {
            str(parse_source(source)): directory
            for block in config.blocks("provider_installation", "dev_overrides")
            for source, directory in block.entries
            if isinstance(directory, str)
        },
    )


def find_plugin_cache(environ: Mapping[str, str], home: str, *, tofu: bool) -> str | None:
    """Return the plugin cache that Terraform or OpenTofu uses. Raises `invalid_configuration`."""
    if named := environ.get("TF_PLUGIN_CACHE_DIR"):
        return named
    return next(filter(None, _caches(_read_files(environ, home, tofu=tofu), environ)), None)


def _caches(config: literals.Body, environ: Mapping[str, str]) -> list[str]:
    return [
        _VARIABLE.sub(lambda name: environ.get(name[1] or name[2], ""), path)
        for path in config.strings("plugin_cache_dir")
    ]


def _read_files(environ: Mapping[str, str], home: str, *, tofu: bool | None) -> literals.Body:
    """Read the files of Terraform or of OpenTofu.

    If `tofu` is None, read every file that either could use.
    """
    paths = find_cli_files(
        environ, home, tofu=tofu, about=b"provider_installation|plugin_cache_dir"
    )
    return literals.Body([entry for path in paths for entry in _read(path).entries])


def _read(path: Path) -> literals.Body:
    try:
        return literals.parse_hcl1(read_text(path), str(path))
    except FileNotFoundError:
        return literals.Body([])
    except OSError as exc:
        raise ProviderError("invalid_configuration", f"cannot read {path}: {exc}") from exc
    except KilolockError as exc:
        raise ProviderError(exc.code, exc.message) from exc
