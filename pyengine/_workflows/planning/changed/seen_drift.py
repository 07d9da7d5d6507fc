"""Tell `-changed` about the drift that a plan has seen, if that plan caches no results itself.

An edit that adopts a manual change gives an empty plan, so the state keeps the old value. Once the
edit is reverted, the block matches its earlier receipt again, although the real object differs.
"""

from pyengine._workflows.configuration.addresses import addresses, node_of
from pyengine._workflows.planning.caching.drift import find_drift
from pyengine._workflows.planning.changed.unused_drift import UnusedDrift
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.planning.preparing.state_client import bookkeeping
from pyengine._workflows.planning.reverts.last_runs import is_encrypted
from pyengine._workflows.planning.rounds.one_round import Round


def require_refresh_of_drift(root: RootModule, last: Round) -> None:
    """Make the next `-changed` with a refresh read the objects that have drifted in a plan."""
    if not last.plan.has_drift:
        return
    with bookkeeping(root.reporter, "record the drift that this plan has found"):
        drifted = find_drifted(root, last)
        if is_encrypted(root):  # the server must learn no instance key
            drifted = set(addresses(map(node_of, drifted)))
        if drifted:
            root.state.call("forget_readings", blocks=sorted(drifted))


def find_drifted(root: RootModule, last: Round) -> set[str]:
    """Return the addresses of a plan's objects that are gone, or have drift that may matter."""
    state = UnusedDrift(root, is_ignored=True).hide(last, None).plan.state
    drifted: set[str] = set()
    for node in find_drift(state):
        # `show -json` lists the drifted objects only in the plan.
        candidates = state.stored_addresses(node) or last.plan.instances
        drifted.update(filter(state.has_drifted, candidates))
    return drifted
