"""Tell the server what a plan destroys, so that a new dependent makes that plan stale.

The rule is in sql/functions/plans/new_dependents.sql.
"""

from pyengine.client.configuration.syntax.addresses import addresses, node_of, show
from pyengine.client.planning.changed.strategy import ChangedScope
from pyengine.client.planning.concurrency.locking import has_plain_key
from pyengine.client.planning.planner import Strategy
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round


def record_destroyed(root: RootModule, strategy: Strategy, last: Round) -> None:
    """Record the blocks and instances that the final plan of a cut replaces or destroys."""
    details = _describe_instances(strategy, last)
    blocks = addresses(last.plan.destroyed)
    root.state.call("record_destroyed", slice=last.run.name, blocks=blocks, **details)


def _describe_instances(strategy: Strategy, last: Round) -> dict[str, object]:
    destroying = [change for change in last.plan.managed if change.destroys]
    objects = {each for change in destroying for each in (change.address, change.stored_address)}
    details: dict[str, object] = {
        "objects": sorted(each if has_plain_key(each) else show(node_of(each)) for each in objects)
    }
    if isinstance(strategy, ChangedScope):
        replaced = [change.address for change in destroying if not change.is_removal]
        details["readers"] = sorted(strategy.keys.find_readers(replaced))
        details["version_no"] = strategy.probed_no
    return details
