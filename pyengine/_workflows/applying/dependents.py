"""Make `-changed` read again the objects that an apply may destroy along with those of its plan.

The rule is in sql/functions/plans/forget_dependents.sql.
"""

from functools import cache, partial

from pyengine._workflows.configuration.addresses import Node
from pyengine._workflows.configuration.graph import ORDER
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.planning.preparing.state_client import bookkeeping
from pyengine._workflows.planning.reverts.last_runs import is_encrypted
from pyengine._workflows.terraform.plan import Plan


def forget_dependents(root: RootModule, plan: Plan) -> None:
    """End the proof that providers have read the dependents of what a plan destroys or replaces.

    Call this before the apply, because kl may be killed. Call it again afterwards, because a plan
    may have read those objects meanwhile.
    """
    destroying = [change for change in plan.managed if "delete" in change.actions]
    if not destroying:
        return
    with bookkeeping(root.reporter, "mark the dependents of the destroyed objects for a refresh"):
        is_waited_for = cache(partial(_is_waited_for, root))
        addresses = set()
        # The server must learn nothing about an encrypted state, which has no receipts either.
        for change in () if is_encrypted(root) else destroying:
            # An object that has read a removed key by reference changes in the same plan. So the
            # readers of the block's other keys, which may be thousands, need no refresh.
            removes_key = change.is_removal and not change.deposed and "[" in change.address
            keeps_block = removes_key and change.node in root.configuration
            if not keeps_block or is_waited_for(change.node):
                addresses |= {change.address, change.stored_address}
        root.state.call(
            "forget_dependents", addresses=sorted(addresses), slice=root.state.slice_name
        )


def _is_waited_for(root: RootModule, block: Node) -> bool:
    """Return whether a `depends_on` names a block, or a value that is computed from it."""
    values = (node for node in root.dependents.reach([block]) if node.kind != "resource")
    edges = (edge for node in (block, *values) for edge in root.dependents.of(node))
    return any(attribute == ORDER for _, attribute in edges)
