"""Find the inputs that a loop combines, as `setproduct`, a nested `for` or a filter does.

If one run removes a person from a team and another adds a repository of that team, neither plan
has removed the person's grant on the repository. So the server compares the inputs of such a loop.

An input is a collection or a value that the configuration names by constants, such as
`local.cfg.teams`. The lists inside one of its elements form a group of their own: the members and
the repositories of one team are combined with each other, but not with those of another team.
"""

from collections import defaultdict
from itertools import pairwise

from pyengine._workflows.configuration.tracing.sources import Aspect, Reads, Source


def group_inputs(shape: Reads) -> dict[Source | None, set[Source]]:
    """Return each group of two or more inputs, by the element that holds them, or by None.

    `shape` is one of `Collection.combinations`.
    """
    paths = [
        list(source.lineage())
        for source in shape
        if source.step not in (Aspect.PRESENCE, Aspect.FORM)
    ]
    # The collections from which the loop takes elements by computed keys.
    tables = {
        holder for path in paths for holder, element in pairwise(path) if not element.is_spelled
    }
    groups: dict[Source | None, set[Source]] = defaultdict(set)
    for path in paths:
        is_collection = path[-1].step is Aspect.KEYS
        if is_collection:
            path.pop()
        element = None
        for source, inner in pairwise([*path, None]):
            assert source is not None
            if source in tables or inner is None:
                if element is None or (is_collection and source is not element):
                    groups[element].add(source)
                element = inner
    outermost = {element: _outermost(inputs) for element, inputs in groups.items()}
    return {element: inputs for element, inputs in outermost.items() if len(inputs) > 1}


def _outermost(sources: set[Source]) -> set[Source]:
    return {source for source in sources if len(sources.intersection(source.lineage())) == 1}
