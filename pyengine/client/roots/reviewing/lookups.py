"""Find the roots whose data sources may see the changes of another root in the same run.

During the plan, a lookup sees objects as they are before the upstream root is applied. During the
apply it may find others, although no output has changed. Its root is then marked as incomplete.

Most roots have a data source, and few of those find an object that the run changes. So a root is
marked only on evidence (`Lookup.sees`). If that misses a change, the review file still stops the
apply.
"""

from collections.abc import Iterator, Sequence

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.notices import as_warning
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.outcome import Outcomes, RootOutcome
from pyengine.client.roots.reviewing.lookup_matching import finds_type
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.text.wording import listed


def mark_lookups(
    outcome: RootOutcome,
    configuration: Configuration,
    upstream: Sequence[DiscoveredRoot],
    outcomes: Outcomes,
) -> None:
    """Mark a root as incomplete if it looks up an object that an upstream root's plan changes."""
    by_root = {root: find_affected(outcome, outcomes[root]) for root in upstream}
    affected = set[Node]().union(*by_root.values())
    if not affected:
        return
    if outcome.status.is_unfinished:  # it keeps its first reason, but no output is certain now
        outcome.certain_outputs = set()
        return

    blocks = listed(sorted(map(show, affected)), 3)
    changing = name_roots(root for root in upstream if by_root[root])
    outcome.mark_incomplete(f"{blocks} may see the changes of {changing}")
    # The root's readers can still rely on the outputs that depend on none of these data sources.
    outcome.certain_outputs = {
        output.name
        for output in configuration.root("output")
        if configuration.closure([output]).isdisjoint(affected)
    }


def find_affected(outcome: RootOutcome, other: RootOutcome) -> set[Node]:
    """Return the data sources of `outcome` that may have new values once `other` is applied."""
    if other.effects is None:
        return set()
    return {lookup.node for lookup in outcome.lookups if lookup.sees(other.effects)}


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


def suggest_order(order: Order, outcomes: Outcomes) -> Iterator[str]:
    """Yield a warning for each data source that failed while another root creates such an object.

    A failed plan blocks the apply, so without `after` that object would never be created.
    """
    for root, outcome in outcomes.items():
        for node in sorted(outcome.failed_lookups):
            creators = [
                other
                for other in outcomes
                if _creates(outcomes[other], node) and _can_be_put_first(other, root, order)
            ]
            if creators:
                names = ", ".join(f'"{other.name}"' for other in creators)
                yield as_warning(
                    f"{show(node)} failed in {root.name}, and may look up an object that"
                    f" {name_roots(creators)} creates; if so, add after = [{names}] to a [[root]]"
                    f" table for {root.name} in .kl.toml"
                )


def _creates(outcome: RootOutcome, lookup: Node) -> bool:
    """Return whether a root's plan creates an object of the type that a data source finds."""
    created = outcome.effects.created_types if outcome.effects else ()
    return any(finds_type(lookup.type, name) for name, _ in created)


def _can_be_put_first(other: DiscoveredRoot, root: DiscoveredRoot, order: Order) -> bool:
    """Return whether two roots have no order yet, so that `after` adds one without a cycle."""
    is_ordered = other in order.reaching(root) or root in order.reaching(other)
    return other is not root and not is_ordered
