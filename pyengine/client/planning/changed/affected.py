"""Find the blocks whose receipts a plan with `-changed` makes untrue."""

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.caching.drift import Drift
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.dependents import find_impacts


def find_affected(
    root: RootModule, receipts: Receipts, last: Round, refreshed: Drift | None = None
) -> dict[Node, PlanCause]:
    """Return the blocks that read a value or a file which this plan changes."""
    dependents = root.dependents
    # The search stops at these data sources, since their dependents have receipts for their
    # values. It continues through those that only compute (`fingerprints.PURE`).
    always_read = {node for node in receipts.volatile if node.kind == "data"}
    impacts = find_impacts(dependents, last.plan.changes, always_read, refreshed)
    found = {node: PlanCause(Reason.AFFECTED, impact.reason) for node, impact in impacts.items()}
    for node in [node for node in found if node.kind == "import"]:
        imported_block = root.statements.ends[node]["to"]
        found[imported_block] = found[node]

    file_users = receipts.fingerprints.users_of_written_files()
    for node in (*file_users, *dependents.reach(file_users)):
        found[node] = PlanCause(Reason.WRITTEN_FILE)
    # A volatile resource is in the scope anyway, unless it is left out beside a running apply.
    volatile = {node for node in receipts.volatile if node.kind == "resource"}
    return {
        node: cause for node, cause in found.items() if node in receipts.digests or node in volatile
    }
