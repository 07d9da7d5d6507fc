"""Find the drift that a plan's refresh has detected, and which of it other blocks read.

`-changed` skips a block that an earlier plan found unchanged, which drift can make untrue. So
it uses these functions to widen the scope, to choose the refreshed objects that an apply stores,
and to make the next plan refresh a drifted object again.

A refresh often only turns null into an empty value. That is not drift, but it can change the result
of an expression. So `find_refreshed` includes it, and `find_drift` does not.
"""

from collections.abc import Iterable, Mapping

from pyengine.client.configuration.files.fingerprints import Fingerprints
from pyengine.client.configuration.graph.dependencies import ALL, Edge
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.terraform.prior_state import PriorState

# For each resource block, the attributes that differ from the stored ones, or ALL.
Drift = Mapping[Node, set[str]]


def find_refreshed(state: PriorState) -> Drift:
    """Return every difference. An expression can tell a null attribute from an empty one."""
    return {node: names for node in state.resources() if (names := state.refreshed(node))}


def find_drift(state: PriorState) -> Drift:
    """Return the differences that are more than null against empty."""
    return {node: names for node in state.resources() if (names := state.drifted(node))}


def sources_among(reads: Iterable[Edge], drift: Drift) -> set[Node]:
    """Return the blocks from which one of these reads takes an attribute that has drifted."""
    found = set()
    for source, attribute in reads:
        names = drift.get(source)
        if names and (attribute == ALL or attribute in names or ALL in names):
            found.add(source)
    return found


def find_read_drift(
    fingerprints: Fingerprints, dependents: Iterable[Node], drift: Drift
) -> set[Node]:
    """Return the blocks whose drift these dependents read, directly or through data sources."""
    found: set[Node] = set()
    seen = set(dependents)
    todo = list(seen)
    while todo:
        reads = fingerprints.of(todo.pop()).reads
        found |= sources_among(reads, drift)
        data_sources = {source for source, _ in reads if source.kind == "data"} - seen
        seen |= data_sources
        todo += data_sources
    return found
