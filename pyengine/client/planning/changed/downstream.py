"""Choose the dependents that `-changed` plans before it knows whether they are affected.

If a plan changes a value that an unplanned block reads, Terraform must plan again. Including a few
dependents from the start is cheaper than that second round. This is only an optimization:
`Selection.widen` adds every dependent that turns out to be affected.
"""

from collections.abc import Collection, Iterable
from typing import Final

from pyengine.client.configuration.syntax.addresses import Node, is_root_output, show
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.preparing.root_module import RootModule

# Planning this many instances costs less than one more round.
_CHEAP: Final = 300
# The same limit for a plan with a refresh, in which each instance takes requests to a cloud.
_CHEAP_TO_REFRESH: Final = 10


def cheap_to_plan(root: RootModule, outline: Outline, start: Collection[Node]) -> list[Node]:
    """Return all direct and indirect dependents of `start`, if they have few instances.

    Otherwise, return only the nearest ones that have no instances, such as outputs.
    """
    dependents = []
    instances = 0
    for node in root.dependents.reach(start, through_resources=True):
        dependents.append(node)
        instances += _count_instances(outline, [node])
        if instances > _CHEAP:
            return [nearest for nearest in root.dependents.reach(start) if not nearest.is_object]
    return dependents


def cheap_to_refresh(
    root: RootModule, outline: Outline, start: Collection[Node], scope: Iterable[Node]
) -> list[Node]:
    """Like `cheap_to_plan`, but also count the dependents' dependencies, which are refreshed too.

    The blocks in `scope` and their dependencies are planned anyway, so they do not count.
    """
    configuration = root.configuration
    planned = configuration.closure(scope)
    needed = set(planned)
    dependents = []
    for node in root.dependents.reach(start, through_resources=True):
        dependents.append(node)
        configuration.add_needs(needed, [node])
        if _count_instances(outline, needed - planned) > _CHEAP_TO_REFRESH:
            # Keep only the outputs that need no further object, since they cost nothing.
            outputs = filter(is_root_output, root.dependents.reach(start))
            dependents = [
                output
                for output in outputs
                if not _count_instances(outline, configuration.closure([output]) - planned)
            ]
            break
    return dependents


def _count_instances(outline: Outline, nodes: Iterable[Node]) -> int:
    return sum(outline.instances.get(show(node), 1) for node in nodes if node.is_object)
