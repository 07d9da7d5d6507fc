"""Select one root module through environment variables.

A `[[root]]` table in .kl.toml declares a root's state address, variables and data directory.
Terraform does not read that file, so kl passes them in variables such as TF_DATA_DIR and
TF_CLI_ARGS_plan. `-root` sets these in its own process, and `kl env` prints them for the shell.

A shell keeps its variables after `cd`, so Terraform could apply another directory to the selected
state. To prevent that, the flags name *anchor files* in the root's data directory by relative
paths. In any other directory those files are missing, and Terraform fails. A command of kl that
runs no Terraform compares the address with the directory's tables instead.
"""

import hashlib
import json
import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pyengine.client.configuration.values.variables import Variables
from pyengine.client.terraform.backend import ADDRESSES
from pyengine.client.terraform.backend_sources import declared_states, uses_address_variable
from pyengine.client.terraform.flags import ADDED, from_environment
from pyengine.errors import KilolockError
from pyengine.settings.backend_block import initialized_backend, written_backend
from pyengine.settings.state_url import StateUrl

if TYPE_CHECKING:
    from pyengine.client.roots.root import DiscoveredRoot

Changes = dict[str, str | None]  # None removes a variable

# These variables belong to one root module, so no root may inherit them.
OF_ONE_ROOT: Final = (*ADDRESSES.values(), "TF_DATA_DIR")
# Terraform prints the name of a missing file, so the name tells the user what to do.
_ANCHOR_PREFIX: Final = "kl/repeat-kl-env-here-"
# The TF_HTTP_ADDRESS that kl has set, or "none". Any other address is the user's own.
_OWN_ADDRESS: Final = "KL_ENV_ADDRESS"
_COMMANDS: Final = ("init", "plan", "apply", "destroy", "refresh", "import", "console")


def entering(root: "DiscoveredRoot", scratch: Path) -> Changes:
    """Return the changes that select a root, in an environment that selects none.

    Variable files in the temporary directory `scratch` are copied, because a shell outlives it.
    """
    _refuse_inherited_variables(root)

    # An empty anchor file comes first, so that even a root without variables has one.
    flags = [f"-var-file={_write_anchor_file(root, b'{}', '.tfvars.json')}"]
    for flag in root.flags:
        file = Path(flag.removeprefix("-var-file="))
        if file.is_relative_to(scratch):
            flags.append(f"-var-file={_write_anchor_file(root, file.read_bytes(), '.tfvars.json')}")
        else:
            flags.append(flag)
    added = {f"TF_CLI_ARGS_{command}": shlex.join(flags) for command in _COMMANDS}

    # Before 1.15, `init` ignores variable files, so it needs a file of its own.
    addresses = json.dumps({} if root.sharing else root.overrides).encode()
    backend = f"-backend-config={_write_anchor_file(root, addresses, '.tfbackend.json')}"
    added["TF_CLI_ARGS_init"] = shlex.join([*flags, backend])

    changes: Changes = dict.fromkeys((*OF_ONE_ROOT, "TF_WORKSPACE"))
    changes |= {name: f"{added[name]} {os.environ.get(name, '')}".strip() for name in added}
    changes[_OWN_ADDRESS] = root.environment.get(ADDRESSES["address"], "none")
    return changes | root.environment | {ADDED: json.dumps(added)}


def leaving() -> Changes:
    """Return the changes that deselect the current root, if there is one."""
    if not os.environ.get(ADDED):
        return {}
    changes: Changes = dict.fromkeys((*OF_ONE_ROOT, ADDED, _OWN_ADDRESS))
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
    for file in (root.directory / root.data).glob(f"{_ANCHOR_PREFIX}*"):
        file.unlink(missing_ok=True)


def require_intact() -> None:
    """Raise if the shell has a root's address, but not its variables or its directory."""
    for name, added in json.loads(os.environ[ADDED], parse_float=str).items():
        if added not in os.environ.get(name, ""):
            problem = f"{name} has lost the variables that kl env set"
        elif not Path(shlex.split(added)[0].removeprefix("-var-file=")).exists():
            problem = "kl env was run for another directory or backend"
        else:
            continue
        raise KilolockError("invalid_configuration", f"{problem}; run kl env again")


def find_foreign_state(directory: Path) -> StateUrl | None:
    """Return the state that a directory's backend would get from a `kl env` for another one."""
    state = StateUrl.parse(_address_of_kl_env())
    if state is None or not uses_address_variable(directory):
        return None
    return None if state in declared_states(directory) else state


def hides_last_init(directory: Path) -> bool:
    """Return whether the TF_DATA_DIR of `kl env` hides an `init` that has overridden the block."""
    if not os.environ.get(ADDED) or initialized_backend(directory, os.environ) is not None:
        return False
    recorded = StateUrl.parse((initialized_backend(directory, {}) or {}).get("address"))
    written = StateUrl.parse((written_backend(directory) or {}).get("address"))
    return recorded is not None and recorded != written


def _address_of_kl_env() -> str | None:
    """Return TF_HTTP_ADDRESS, unless the user has set it."""
    address = os.environ.get(ADDRESSES["address"])
    if not os.environ.get(ADDED):
        return None
    return address if address == os.environ.get(_OWN_ADDRESS) else None


def _refuse_inherited_variables(root: "DiscoveredRoot") -> None:
    """Raise if the user's TF_CLI_ARGS would override a variable that .kl.toml gives the root.

    Such a flag may be left over from work on another deployment environment.
    """
    # `texts` has all assignments of each variable, and the last one wins.
    own = Variables(root.directory, root.flags)
    automatic = Variables(root.directory, [])
    declared = {name for name, texts in own.texts.items() if texts != automatic.texts.get(name)}

    for command in _COMMANDS:
        inherited = Variables(root.directory, [*root.flags, *from_environment(command)])
        overridden = [name for name in declared if inherited.texts[name][-1] != own.texts[name][-1]]
        if overridden:
            raise KilolockError(
                "invalid_configuration",
                f"TF_CLI_ARGS or TF_CLI_ARGS_{command} would override the variable"
                f" {min(overridden)} of this root module; remove it there",
            )


def _write_anchor_file(root: "DiscoveredRoot", content: bytes, suffix: str) -> str:
    """Write a file whose name is unique to the root and the content. Return its relative path."""
    facts = repr((root.directory, root.url, root.environment, content))
    path = f"{root.data}/{_ANCHOR_PREFIX}{hashlib.sha256(facts.encode()).hexdigest()[:16]}{suffix}"
    if not (root.directory / path).exists():
        (root.directory / path).write_bytes(content)
    return path
