"""Make `-changed` read again the objects that an apply may destroy along with those of its plan.

The rule is in sql/functions/plans/forget_dependents.sql.
"""

from functools import cache

from pyengine.client.planning.changed.restored import find_restored
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.reverts.last_runs import is_encrypted
from pyengine.client.terraform.plan import Plan


def forget_dependents(root: RootModule, plan: Plan) -> None:
    """End the proof that providers have read the dependents of what a plan destroys or replaces.

    An object that was destroyed by hand counts, too, if the plan creates it again.

    Call this before the apply, because kl may be killed. Call it again afterwards, because a plan
    may have read those objects meanwhile.
    """
    destroying = [change for change in plan.managed if "delete" in change.actions]
    destroying += find_restored(root, plan)
    if not destroying:
        return
    with bookkeeping(root.reporter, "mark the dependents of the destroyed objects for a refresh"):
        is_waited_for = cache(root.dependents.is_waited_for)
        addresses = set()
        # The server must learn nothing about an encrypted state, which has no receipts either.
        for change in () if is_encrypted(root) else destroying:
            # An object that reads a removed or restored key by reference is in the same plan. So
            # the readers of the block's other keys, which may be thousands, need no refresh.
            is_replacement = len(change.actions) > 1 or bool(change.deposed)
            is_one_key = "[" in change.address and not is_replacement
            keeps_block = is_one_key and change.node in root.configuration
            if not keeps_block or is_waited_for(change.node):
                addresses |= {change.address, change.stored_address}
        root.state.call(
            "forget_dependents", addresses=sorted(addresses), slice=root.state.slice_name
        )
