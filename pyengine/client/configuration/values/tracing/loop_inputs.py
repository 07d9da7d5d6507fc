"""Find the inputs that a loop combines, as `setproduct`, a nested `for` or a filter does.

If one run removes a person from a team and another adds a repository of that team, neither plan
has removed the person's grant on the repository. So the server compares the inputs of such a loop.

An input is a collection or a value that the configuration names by constants, such as
`local.cfg.teams`. If each of its elements has a file, those files belong to it. The lists inside
one element form a group of their own: the members and the repositories of one team are combined
with each other, but not with those of another team.
"""

from collections import defaultdict
from itertools import pairwise

from pyengine.client.configuration.values.tracing.sources import Aspect, Reads, Source, unbundle

# The inputs that are combined, each with the files of its elements.
Group = dict[Source, set[Source]]


def group_inputs(shape: Reads) -> dict[Source | None, Group]:
    """Return each group of two or more inputs, by the element that holds them, or by None.

    `shape` is one of `Collection.combinations`.
    """
    paths = [_path(source) for source in unbundle(shape) if _is_input(source)]
    # The collections from which the loop takes elements by computed keys.
    tables = {
        holder for path in paths for holder, element in pairwise(path) if not element.is_spelled
    }
    groups: dict[Source | None, Group] = defaultdict(lambda: defaultdict(set))
    for path in paths:
        is_collection = path[-1].step is Aspect.KEYS
        if is_collection:
            path.pop()
        element = None
        for depth, source in enumerate(path):
            below = path[depth + 1 :]
            if below and source not in tables:
                continue
            if element is None or (is_collection and source is not element):
                groups[element][source].update(each for each in below if each.owner)
            element = below[0] if below else None
    outermost = {element: _outermost(group) for element, group in groups.items()}
    return {element: group for element, group in outermost.items() if len(group) > 1}


def _is_input(source: Source) -> bool:
    is_origin = source.parent is not None and source.parent.step is Aspect.ORIGINS
    return not is_origin and source.step not in (Aspect.PRESENCE, Aspect.FORM)


def _path(source: Source) -> list[Source]:
    """Return the lineage of a source, in which a file is below the element that it belongs to."""
    lineage = list(source.lineage())
    owner = lineage[0].owner
    return [*owner.lineage(), *lineage] if owner else lineage


def _outermost(group: Group) -> Group:
    """Leave out the inputs that are parts of others."""
    return {
        source: files
        for source, files in group.items()
        if not any(each in group for each in _path(source)[:-1])
    }
