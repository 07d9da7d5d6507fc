"""Tell `-changed` about the drift that a plan has seen, if that plan caches no results itself.

An edit that adopts a manual change gives an empty plan, so the state keeps the old value. Once the
edit is reverted, the block matches its earlier receipt again, although the real object differs.
"""

from pyengine.client.configuration.syntax.addresses import addresses, node_of
from pyengine.client.planning.caching.unused_drift import find_drifted
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.reverts.last_runs import is_encrypted
from pyengine.client.planning.rounds.one_round import Round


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
