"""The environment in which Terraform and `kl` work on one declared root module.

`-root` gives it to the process, and `kl env` to the user's shell.
"""

import hashlib
import json
import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cli.terraform.backend import ADDRESSES

if TYPE_CHECKING:
    from cli.roots.root import DiscoveredRoot

Changes = dict[str, str | None]  # None removes a variable

# These variables belong to one root module, so no root may inherit them.
OF_ONE_ROOT: Final = (*ADDRESSES.values(), "TF_DATA_DIR")
# As JSON, the flags that kl has put in front of the user's own in each TF_CLI_ARGS_COMMAND.
ADDED: Final = "KL_ADDED_ARGS"
_FILES: Final = "kl/repeat-kl-env-here-"  # Terraform prints the name of a missing one
_COMMANDS: Final = ("init", "plan", "apply", "destroy", "refresh", "import", "console")


def entering(root: "DiscoveredRoot", scratch: Path) -> Changes:
    """Return the changes that select a root, in an environment that selects none."""
    flags = _lasting_flags(root, scratch)
    added = {f"TF_CLI_ARGS_{command}": shlex.join(flags) for command in _COMMANDS}
    added["TF_CLI_ARGS_init"] = shlex.join([*flags, *root.backend_flags])
    changes: Changes = dict.fromkeys((*OF_ONE_ROOT, "TF_WORKSPACE"))
    changes |= {name: f"{added[name]} {os.environ.get(name, '')}".strip() for name in added}
    return changes | root.environment | {ADDED: json.dumps(added)}


def leaving() -> Changes:
    """Return the changes that deselect the current root, if there is one."""
    if not os.environ.get(ADDED):
        return {}
    changes: Changes = dict.fromkeys((*OF_ONE_ROOT, ADDED))
    for name, flags in json.loads(os.environ[ADDED], parse_float=str).items():
        changes[name] = os.environ.get(name, "").replace(flags, "", 1).strip() or None
    return changes


def change(changes: Mapping[str, str | None]) -> None:
    """Change the environment of this process."""
    for name, value in changes.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value


def invalidate_shells(root: "DiscoveredRoot") -> None:
    """Make Terraform fail in the shells that rely on the backend in a root's data directory."""
    for file in (root.directory / root.data).glob(f"{_FILES}*"):
        file.unlink(missing_ok=True)


def _lasting_flags(root: "DiscoveredRoot", scratch: Path) -> list[str]:
    """Return a root's flags, with their temporary files copied into the data directory.

    The first file is empty. It exists only for this directory, so Terraform fails in any other one
    instead of applying that configuration to this state.
    """

    def keep(content: bytes) -> str:
        facts = repr((root.directory, root.url, root.environment, content))
        digest = hashlib.sha256(facts.encode()).hexdigest()[:16]
        path = f"{root.data}/{_FILES}{digest}.tfvars.json"
        if not (root.directory / path).exists():
            (root.directory / path).write_bytes(content)
        return f"-var-file={path}"

    flags = [keep(b"{}")]
    for flag in root.flags:
        file = Path(flag.removeprefix("-var-file="))
        flags.append(keep(file.read_bytes()) if file.is_relative_to(scratch) else flag)
    return flags
