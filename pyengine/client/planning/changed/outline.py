"""The summary of a state that `-changed` reads before it chooses a scope."""

from typing import Final

from msgspec import Struct

from pyengine.client.configuration.syntax.addresses import Node, show

# Refreshing a block with fewer objects costs less than a probe (instances.py).
_LARGE_BLOCK: Final = 20


class Outline(Struct, frozen=True):
    """The result of kl.state_outline."""

    # The current version, or 0 if there is no state yet.
    version_no: int
    # Whether the token has the permission state:write. If not, the plan takes no lock and stores no
    # receipts.
    may_write: bool
    # Whether the state has any receipt that has not expired. If not, kl runs a full plan.
    has_receipts: bool
    # The addresses of the stored outputs, to find those that the configuration no longer has.
    outputs: list[str]
    # The number of instances of each block that has several, to estimate the cost of planning it.
    instances: dict[str, int]
    # The objects that a refresh did not find, and that are still in the state. They do not join the
    # scope for that reason. A plan without a refresh only names them in a notice.
    deleted: list[str]
    # The blocks and outputs that running scoped applies may write. The plan leaves them out where
    # it can, to avoid waiting for their locks.
    applying: list[str] = []
    # Their instances, where an apply writes only those.
    applying_instances: list[str] = []
    # The blocks and outputs that had no object when their run began.
    creating: list[str] = []

    def is_large(self, node: Node) -> bool:
        """Return whether a resource block has enough objects to be planned in part."""
        return node.kind == "resource" and self.instances.get(show(node), 0) >= _LARGE_BLOCK
