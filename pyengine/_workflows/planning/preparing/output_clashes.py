"""Refuse to plan a root module that reads an output for which slices have different values.

Terraform does not get such an output from the whole state
(sql/functions/slices/omitted_outputs.sql). Its error would not say why, and with `try` or
`defaults` it would plan with another value.
"""

from collections import defaultdict
from typing import Final

from pyengine._workflows.configuration.addresses import Node, show
from pyengine._workflows.configuration.remote_state_urls import reading_blocks, urls_of
from pyengine._workflows.configuration.remote_states import outputs_read
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine.errors import KilolockError
from pyengine.state_url import StateUrl

# Terraform reports a missing state itself, and a block may have a token of its own.
_UNREADABLE: Final = ("state_not_found", "environment_not_found", "invalid_request", "forbidden")


def require_undisputed_outputs(root: RootModule, variables: Variables) -> None:
    """Raise if a `terraform_remote_state` block may use an output that its state omits."""
    for state, blocks in _find_whole_states(root, variables).items():
        for clash in _list_clashes(root, state):
            for block in sorted(blocks):
                used = outputs_read(root.dependents, block)
                if used is None or clash["name"] in used:
                    raise KilolockError(
                        "invalid_request",
                        f"{show(block)} reads the state {state}, whose slices have different values"
                        f" for the output {clash['name']}; add the slice to its address, as in"
                        f" ?slice={clash['slice']}, or rename one of the outputs",
                    )


def _find_whole_states(root: RootModule, variables: Variables) -> dict[str, set[Node]]:
    """Return the blocks that read a state of the root module's server without a slice, by state."""
    try:
        blocks = reading_blocks(root.configuration)
    except KilolockError:  # a module is not installed, so Terraform stops before it reads anything
        return {}
    server = StateUrl.read(str(root.settings.state_url)).server
    found = defaultdict(set)
    for block in blocks:
        for address in map(StateUrl.parse, urls_of(root.configuration, variables, block)):
            if address and address.server == server and not address.slice:
                found[address.state].add(block)
    return found


def _list_clashes(root: RootModule, state: str) -> list[dict[str, str]]:
    try:
        return list(root.state.call_server("list_output_clashes", state=state))
    except KilolockError as exc:
        if exc.code not in _UNREADABLE:
            raise
    return []
