"""Compare the places that can name a directory's state, and explain their differences.

Terraform uses the address that the last `init` recorded, or TF_HTTP_ADDRESS if it recorded none.
The backend block and the [[root]] tables say what the next `init` would record. They differ from
the record after a pull, or on purpose after `init -backend-config`, so kl cannot prefer either.

Every command that takes its state from the directory imports this module, so it must stay light.
"""

import os
from pathlib import Path
from typing import NamedTuple

from pyengine.client.terraform.backend import ADDRESSES, RECORD
from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import configuration_files, data_directory, uses_tofu
from pyengine.settings.backend_block import initialized_backend, read_backend
from pyengine.settings.project_file import DeclaredRoot, find_project_file
from pyengine.settings.state_url import StateUrl, names_state
from pyengine.text.wording import listed


class Advice(NamedTuple):
    """Why a directory that may be meant for Kilolock cannot use it yet, and what to do."""

    message: str
    # Terraform would refuse to plan, whatever the user has intended.
    terraform_fails: bool


class _Block(NamedTuple):
    """The backend block, as it is written."""

    # "" if the directory has no block that kl can read.
    kind: str = ""
    # The literal address of an http backend, or "".
    address: str = ""
    # Whether the address is an expression, which OpenTofu allows.
    is_computed: bool = False

    @property
    def is_other_backend(self) -> bool:
        """Return whether the block is certainly not for Kilolock."""
        if self.kind == "http":
            return bool(self.address) and not names_state(self.address)
        return bool(self.kind)


def own_tables(directory: Path) -> list[DeclaredRoot]:
    """Return the [[root]] tables that declare a directory. Raises `invalid_configuration`."""
    if find_project_file(directory) is None:
        return []
    from pyengine.client.configuration.files.declarations import read_tables

    tables = read_tables(directory, [directory])
    return [table for table in tables if table.directory == directory and not table.pattern]


def declared_states(directory: Path) -> set[StateUrl]:
    """Return the states that a directory's tables name. Raises `invalid_configuration`."""
    return {url for table in own_tables(directory) if (url := StateUrl.parse(table.address))}


def advise_root_option(directory: Path) -> str | None:
    """Return the advice to add -root, if a directory's tables have addresses."""
    names = [table.name or "." for table in _readable_tables(directory) if table.address]
    return f"add -root NAME; .kl.toml has {listed(names, 20)}" if names else None


def uses_address_variable(directory: Path) -> bool:
    """Return whether a directory has an http backend that leaves its address to TF_HTTP_ADDRESS."""
    recorded = initialized_backend(directory, os.environ)
    if recorded is not None:
        return not recorded.get("address")
    block = _read_block(directory)
    return block.kind == "http" and not block.address


def refuse_computed_address(directory: Path) -> None:
    """Raise if TF_HTTP_ADDRESS would stand in for an address that only `init` can evaluate."""
    variable = StateUrl.parse(os.environ.get(ADDRESSES["address"]))
    if variable is None or initialized_backend(directory, os.environ) is not None:
        return
    # A [[root]] table overrides the block, and `kl env` may have set the variable from one.
    if _read_block(directory).is_computed and variable not in declared_states(directory):
        raise KilolockError(
            "invalid_configuration",
            "the backend block computes its address, so TF_HTTP_ADDRESS may name another state;"
            " run tofu init, or add -state NAME",
        )


def describe_difference(directory: Path) -> str | None:
    """Say which state a command uses, if the backend block and the last `init` disagree."""
    recorded = initialized_backend(directory, os.environ)
    if recorded is None:
        if not (data_directory(directory) / RECORD).exists():
            return None
        written = StateUrl.parse(_read_block(directory).address)
        if written is None:
            return None
        return (
            f"using the state {written} from the backend block; the last init was for another"
            " backend"
        )

    used = StateUrl.parse(recorded.get("address") or os.environ.get(ADDRESSES["address"]))
    if used is None:
        return None
    block = _read_block(directory)
    written = StateUrl.parse(block.address)
    if used == written:
        return None
    declared = {StateUrl.parse(table.address) for table in _readable_tables(directory)} - {None}
    if used in declared:
        return None

    source = "the last init" if recorded.get("address") else ADDRESSES["address"]
    start = f"using the state {show_beside(used, written)} from {source}"
    if written:
        return f"{start}; the backend block names {show_beside(written, used)}"
    if block.is_other_backend:
        return f"{start}; the backend block names another backend"
    if declared and recorded.get("address"):
        return f"{start}; no [[root]] table of this directory names it"
    return None


def show_beside(url: StateUrl, other: StateUrl | None) -> str:
    """Return a state's name, with its server if the other state is on another one."""
    return f"{url} on {url.server}" if other and other.server != url.server else str(url)


def advise_on_backend(directory: Path, binary: str) -> Advice | None:
    """Explain why Terraform would not use Kilolock here, unless the files name another backend.

    Call this only if the last `init` and TF_HTTP_ADDRESS give no Kilolock state. `binary` is the
    name of the binary.
    """
    block = _read_block(directory)
    if block.kind != "http" or block.is_other_backend:
        return None
    recorded = initialized_backend(directory, os.environ)
    variable = os.environ.get(ADDRESSES["address"], "")
    # With an address in the record, the user may have overridden the block on purpose.
    recorded_address = (recorded or {}).get("address")

    if not block.address and not variable and (advice := advise_root_option(directory)):
        message = f"the states of this directory are in [[root]] tables; {advice}"
        return Advice(message, terraform_fails=not recorded_address)
    if not (data_directory(directory) / RECORD).exists():
        return None  # Terraform itself asks for an init
    if names_state(block.address or variable):
        return Advice(
            "the last init of this directory was for another backend; if its state is in Kilolock"
            f" already (see kl list), run: {binary} init -reconfigure",
            terraform_fails=recorded is None,
        )
    if not variable and not recorded_address:
        return Advice(
            "the address of this directory's backend is unknown; set TF_HTTP_ADDRESS, or run:"
            f" {binary} init -reconfigure -backend-config=address=URL",
            terraform_fails=recorded is None,  # a wrapper of the binary may set the variable
        )
    return None


def _read_block(directory: Path) -> _Block:
    try:
        files = configuration_files(directory, tofu=uses_tofu(directory))
        found = read_backend({path.name: path.read_bytes() for path in files if path.exists()})
    except OSError:  # Terraform reports it
        return _Block()
    if found is None:
        return _Block()
    kind, body = found
    address = body.literals().get("address") if kind == "http" else None
    if kind == "http" and address is None:
        return _Block(kind, is_computed=body.expressions.get("address", "null") != "null")
    return _Block(kind, address if isinstance(address, str) else "")


def _readable_tables(directory: Path) -> list[DeclaredRoot]:
    """Return a directory's tables for a message. An invalid table stops only its own users."""
    try:
        return own_tables(directory)
    except (KilolockError, OSError):
        return []
