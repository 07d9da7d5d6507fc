"""Find the token that Terraform or OpenTofu has for a host.

Each of these sources binds a token to its host, so a caller may take the host from anywhere.
TFE_TOKEN names no host, and is not read.
"""

import platform
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from pyengine.hcl import literals
from pyengine.provider.cli_files import find_cli_files
from pyengine.settings.values import invalid
from pyengine.text.pasted import trimmed
from pyengine.text.textfile import read_text

_PREFIX: Final = "TF_TOKEN_"
_HELPER_SECONDS: Final = 120  # it may wait for the user to unlock a key chain


class _Credentials(msgspec.Struct):
    token: str = ""


def find_token(host: str, environ: Mapping[str, str], home: Path) -> str:
    """Return the token for a host in lower case, or "". Raises `invalid_configuration`."""
    for name, value in environ.items():
        spelled = name.removeprefix(_PREFIX).replace("__", "-").replace("_", ".")
        if name.startswith(_PREFIX) and _is_host(spelled, host) and trimmed(value):
            return trimmed(value)

    config = _read_config(environ, home)
    tokens = []
    for label, block in _labeled(config, "credentials"):
        if _is_host(label, host):
            tokens += block.strings("token")
    if tokens:
        return trimmed(tokens[-1])  # a later file wins

    for name, block in _labeled(config, "credentials_helper"):
        return _ask_helper(name, block.strings("args"), host, home)
    return ""


def _is_host(spelled: str, host: str) -> bool:
    return spelled.lower().removesuffix(":443") == host


def _read_config(environ: Mapping[str, str], home: Path) -> literals.Body:
    entries = []
    for path in find_cli_files(environ, str(home), tofu=None, about=rb"credentials"):
        try:
            entries += literals.parse_hcl1(read_text(path), str(path), with_labels=True).entries
        except FileNotFoundError:
            continue
        except OSError as exc:
            raise invalid(f"cannot read {path}: {exc.strerror}") from exc
    return literals.Body(entries)


def _labeled(config: literals.Body, block_type: str) -> list[tuple[str, literals.Body]]:
    found = []
    for outer in config.blocks(block_type):
        for label, _ in outer.entries:
            found += [(label, block) for block in outer.blocks(label)]
    return found


def _ask_helper(name: str, arguments: list[str], host: str, home: Path) -> str:
    """Run a credentials helper. Its output stays out of the errors."""
    plugins = home / ".terraform.d" / "plugins"
    directories = [plugins, *sorted(plugins.glob(f"{platform.system().lower()}_*"))]
    file = f"terraform-credentials-{name}"
    candidates = []
    for directory in directories:
        candidates += [directory / file, *sorted(directory.glob(f"{file}_v*"), reverse=True)]
    binary = next(filter(Path.is_file, candidates), None)
    if binary is None:
        raise invalid(f"the credentials helper {file} is not in {plugins}")
    try:
        done = subprocess.run(
            [binary, *arguments, "get", host],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=True,
            timeout=_HELPER_SECONDS,
        )
        return trimmed(msgspec.json.decode(done.stdout, type=_Credentials).token)
    except (OSError, subprocess.SubprocessError, msgspec.DecodeError):
        raise invalid(f"the credentials helper {file} has failed for {host}") from None
