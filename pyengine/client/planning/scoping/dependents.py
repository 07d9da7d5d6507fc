"""Find the blocks that a plan affects: those that read an attribute that it changes.

A scoped plan omits most blocks, so Terraform cannot tell whether they would change too. The
strategies use these results to widen the scope, or to warn about the blocks outside it.

The search works on blocks, so a change of one instance affects the readers of all instances.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass

from pyengine.client.configuration.graph.dependencies import ALL, ORDER, Configuration
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.terraform.plan import PlannedChange


@dataclass(frozen=True)
class Impact:
    """The effect of a plan on a node that depends on one of its changes."""

    # The rest of a sentence about the node, such as "reads aws_vpc.main.id, which changes".
    reason: str
    # Whether an apply without the node can leave it broken, or lose a trigger of its replacement.
    breaks: bool = False


def find_impacts(
    dependents: Dependents,
    changes: Iterable[PlannedChange],
    evaluated: Container[Node],
    refreshed: Mapping[Node, set[str]] | None = None,
) -> dict[Node, Impact]:
    """Return the items whose values a plan may change, as far as the nearest resources.

    `evaluated` has the blocks in the plan. The search stops at their data sources, because the plan
    already shows whether those are deferred. `refreshed` has the attributes for which Terraform has
    read other values than the stored ones.
    """
    changed: defaultdict[Node, set[str]] = defaultdict(set)
    for change in changes:
        changed[change.node] |= change.attributes
    impacts: dict[Node, Impact] = {}

    def passes(node: Node) -> bool:
        return node.kind != "data" or node not in evaluated

    for source, attributes in (dict(refreshed or {}) | changed).items():
        wanted = attributes | (refreshed or {}).get(source, set())
        is_pending = source in changed and source.kind == "resource"
        if not wanted and not is_pending:
            continue
        for dependent, attribute in dependents.of(source):
            reads_change = attribute != ORDER and (ALL in wanted or attribute in (ALL, *wanted))
            if reads_change:
                name = show(source) + ("" if attribute == ALL else f".{attribute}")
                _spread(
                    dependents, impacts, dependent, Impact(f"reads {name}, which changes"), passes
                )
            elif is_pending:
                # Terraform defers a data source while something that it names has any change.
                impact = Impact(f"needs a data source that waits for {show(source)}")
                for data in _deferred(dependents, dependent, attribute):
                    _spread(dependents, impacts, data, impact, passes)
    return impacts


def find_broken(dependents: Dependents, changes: Iterable[PlannedChange]) -> dict[Node, Impact]:
    """Return the resources that need a destroyed object, or whose replacement is triggered."""
    configuration = dependents.configuration
    impacts: dict[Node, Impact] = {}
    # Instances of a block that change in the same way have the same effect, so one is enough.
    kinds = {
        (change.node, change.actions, change.attributes): change
        for change in changes
        if change.is_managed and not change.deposed
    }
    for change in kinds.values():
        source, name = change.node, show(change.node)
        for dependent, _ in dependents.of(source):
            if change.destroys:
                fate = "replaced" if len(change.actions) > 1 else "destroyed"
                impact = Impact(f"depends on {name}, which is {fate}", breaks=True)
                _spread(dependents, impacts, dependent, impact, lambda _: True)
            elif change.actions == ("update",) and _is_triggered(configuration, dependent, change):
                impacts[dependent] = Impact(f"has replace_triggered_by on {name}", breaks=True)
    return {node: impact for node, impact in impacts.items() if node.kind == "resource"}


def find_triggered_by_creation(
    dependents: Dependents, changes: Iterable[PlannedChange], release: str
) -> dict[Node, Impact]:
    """Return the resources whose `replace_triggered_by` fires because an object is created.

    Only OpenTofu does that, since 1.12. `release` is the binary's, such as "OpenTofu v1.12.6".
    """
    minor = re.match(r"OpenTofu v1\.(\d+)", release)
    if minor is None or int(minor[1]) < 12:
        return {}
    created = {change.node: change for change in changes if change.actions == ("create",)}
    return {
        dependent: Impact(f"has replace_triggered_by on {show(source)}", breaks=True)
        for source, change in created.items()
        for dependent, _ in dependents.of(source)
        if _is_triggered(dependents.configuration, dependent, change)
    }


def _is_triggered(configuration: Configuration, node: Node, change: PlannedChange) -> bool:
    """Return whether a node's `replace_triggered_by` names something that a change sets."""
    for item in configuration.items(node):
        for trigger in item.triggers:
            for other, attribute in configuration.resolve(node.module, trigger):
                is_changed = ALL in change.attributes or attribute in (ALL, *change.attributes)
                if other == change.node and is_changed:
                    return True
    return False


def _deferred(dependents: Dependents, dependent: Node, attribute: str) -> list[Node]:
    """Return the data sources that wait because of one edge."""
    if dependent.kind == "module" and attribute == ORDER:
        return dependents.configuration.nodes("data", below=dependent.called_module)
    return [dependent] if dependent.kind == "data" else []


def _spread(
    dependents: Dependents,
    impacts: dict[Node, Impact],
    start: Node,
    impact: Impact,
    passes: Callable[[Node], bool],
) -> None:
    """Record an impact for `start` and its dependents, unless they already have one.

    The search ends at resources, and at nodes for which `passes` is false. Only an impact that
    breaks a node also follows edges that carry no value, such as `depends_on`.
    """
    todo = [start]
    while todo:
        node = todo.pop()
        if node not in impacts:
            impacts[node] = impact
            if node.kind != "resource" and passes(node):
                todo += [
                    other for other, use in dependents.of(node) if impact.breaks or use != ORDER
                ]
