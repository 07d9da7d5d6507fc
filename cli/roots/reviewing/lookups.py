"""Data sources look up objects, so they can see an upstream change that no output shows."""

from collections.abc import Sequence
from typing import Final

from cli.configuration.addresses import parent
from cli.configuration.checkout import Checkout
from cli.configuration.graph import Configuration
from cli.output import shorten
from cli.roots.finding.order import Order
from cli.roots.outcome import Outcomes, RootOutcome
from cli.roots.root import DiscoveredRoot
from cli.roots.skipping.inputs import find_lookups

# These describe the caller or the cloud, and no object that a root could manage.
_IDENTITIES: Final = (
    *("aws_caller_identity", "aws_region", "aws_partition", "aws_availability_zones"),
    *("google_client_config", "azurerm_client_config", "azuread_client_config"),
)


def mark_lookups(
    outcome: RootOutcome, configuration: Configuration, changing: Sequence[DiscoveredRoot]
) -> None:
    """Mark a root as incomplete if it may look up an object of the `changing` roots."""
    lookups = {node for node in find_lookups(configuration) if node.type not in _IDENTITIES}
    if isinstance(configuration, Checkout):
        lookups.update(map(parent, configuration.remote))
    outcome.has_lookups = bool(lookups)
    if lookups and changing and not outcome.status.is_unfinished:
        names = shorten([root.name for root in changing])
        outcome.mark_incomplete(f"its data sources may see the changes of {names}")
        outcome.certain_outputs = {
            output.name
            for output in configuration.root("output")
            if configuration.closure([output]).isdisjoint(lookups)
        }


def find_changing(root: DiscoveredRoot, order: Order, outcomes: Outcomes) -> list[DiscoveredRoot]:
    """Return the roots whose objects change, or may change, and that a root could look up."""
    changing = {
        other
        for other, outcome in outcomes.items()
        if outcome.changes_objects or outcome.status.is_unfinished
    }
    if not changing:
        return []
    return sorted(order.reaching(root) & changing, key=lambda other: other.name)
