"""Find the blocks that a plan affects: those that read an attribute that it changes."""

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass

from cli.configuration.addresses import Node, show
from cli.configuration.graph import ALL, ORDER
from cli.configuration.readers import Readers
from cli.terraform.plan_file import PlannedChange


@dataclass(frozen=True)
class Impact:
    """Why a node is affected. breaks: leaving it out can leave it broken, or lose a trigger."""

    reason: str
    breaks: bool = False


def find_impacts(
    readers: Readers,
    changes: Iterable[PlannedChange],
    evaluated: Container[Node],
    refreshed: Mapping[Node, set[str]] | None = None,
) -> dict[Node, Impact]:
    """Return the items whose values a plan may change, as far as the nearest resources.

    evaluated: the blocks in the plan, which already shows whether their data sources are deferred.
    refreshed: attributes that Terraform has read with other values than the stored ones.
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
        for reader, attribute in readers.of(source) if wanted or is_pending else ():
            if attribute != ORDER and (ALL in wanted or attribute in (ALL, *wanted)):
                name = show(source) + ("" if attribute == ALL else f".{attribute}")
                _spread(readers, impacts, reader, Impact(f"reads {name}, which changes"), passes)
            elif is_pending:
                # Terraform defers a data source while something that it names has any change.
                impact = Impact(f"needs a data source that waits for {show(source)}")
                for data in _deferred(readers, reader, attribute):
                    _spread(readers, impacts, data, impact, passes)
    return impacts


def find_broken(readers: Readers, changes: Iterable[PlannedChange]) -> dict[Node, Impact]:
    """Return the resources that need a destroyed object, or whose replacement is triggered."""
    configuration = readers.configuration
    impacts: dict[Node, Impact] = {}
    kinds = {
        (c.node, c.actions, c.attributes): c for c in changes if c.is_managed and not c.deposed
    }
    for change in kinds.values():
        source, name = change.node, show(change.node)
        for reader, _ in readers.of(source):
            if change.destroys:
                fate = "replaced" if len(change.actions) > 1 else "destroyed"
                impact = Impact(f"depends on {name}, which is {fate}", breaks=True)
                _spread(readers, impacts, reader, impact, lambda _: True)
            elif change.actions == ("update",) and any(
                other == source
                and (ALL in change.attributes or attribute in (ALL, *change.attributes))
                for item in configuration.items(reader)
                for trigger in item.triggers
                for other, attribute in configuration.resolve(reader.module, trigger)
            ):
                impacts[reader] = Impact(f"has replace_triggered_by on {name}", breaks=True)
    return {node: impact for node, impact in impacts.items() if node.kind == "resource"}


def _deferred(readers: Readers, reader: Node, attribute: str) -> list[Node]:
    """Return the data sources that wait because of one edge."""
    if reader.kind == "module" and attribute == ORDER:
        return readers.configuration.nodes("data", below=reader.called_module)
    return [reader] if reader.kind == "data" else []


def _spread(
    readers: Readers,
    impacts: dict[Node, Impact],
    start: Node,
    impact: Impact,
    passes: Callable[[Node], bool],
) -> None:
    todo = [start]
    while todo:
        node = todo.pop()
        if node not in impacts:
            impacts[node] = impact
            if node.kind != "resource" and passes(node):
                todo += [other for other, use in readers.of(node) if impact.breaks or use != ORDER]
