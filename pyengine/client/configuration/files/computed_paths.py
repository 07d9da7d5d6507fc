"""Evaluate the paths in calls such as `file("${path.module}/${var.env}.yml")`.

`fingerprints` hashes the files that a block reads, so that kl can skip the block while they are
unchanged. The parser gives each path only as a pattern, with the placeholder `ANY` for computed
text. This module replaces such a pattern by the real paths.

The hash of a wrong file would let kl skip a block whose real file was edited. So a path counts only
if its value is exact in every instance of the block and of its module, and in every iteration of
the loops around it. Any other path keeps `ANY`, and its block is always planned. An extra file only
costs time, so both results of a conditional count, and so does a key that may not exist.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cache, cached_property

from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.expressions import ANY, MODULE
from pyengine.client.configuration.syntax.items import Item
from pyengine.client.configuration.values.evaluation import UNKNOWN, Value, Values
from pyengine.client.configuration.values.file_sets import FileSet, Listing
from pyengine.client.configuration.values.variables import Variables

# A file function and the pattern of its path, as in `Item.files`.
FileCall = tuple[str, str]
# The `for` expressions around a term, outermost first.
Loops = tuple[terms.For, ...]


class ComputedPaths:
    """Finds the files that the items of a configuration read with the given variables."""

    def __init__(self, configuration: Configuration, variables: Variables) -> None:
        self._configuration, self._variables = configuration, variables
        self._unexpanded = cache(lambda module: self._values.before_expansion(module))
        self._search = cache(FileSet.search)

    def of_calls(self, node: Node, item: Item) -> Sequence[FileCall]:
        """Return the files that an item's functions read, except those of `listings`."""
        is_computed = any(ANY in pattern for _, pattern in item.files)
        calls = self._find_calls(node, item) if is_computed else None
        if not calls:
            return [(function, path) for function, path in item.files if function != "fileset"]

        reads = []
        for call, loops in calls:
            if call.function == "fileset":
                continue
            # A block that tests for a file usually passes the path on, to a provider or a
            # downloaded module, so the content counts too.
            function = "file" if call.function == "fileexists" else call.function
            paths = _paths(path for (path,) in self._evaluate(node, call.arguments[:1], loops))
            reads += [(function, path) for path in paths]
        return reads

    def listings(self, node: Node, item: Item) -> list[Listing] | None:
        """Return the results of an item's calls of `fileset`, or None if any is unknown."""
        if all(function != "fileset" for function, _ in item.files):
            return []
        calls = self._find_calls(node, item)
        if not calls:
            return None

        found = {}
        for call, loops in calls:
            if call.function != "fileset":
                continue
            for given in self._evaluate(node, call.arguments, loops):
                if list(map(type, given)) != [str, str]:
                    return None
                listing = self._search(FileSet(self._configuration.directory, *given))
                if listing is None:
                    return None
                found[listing.file_set] = listing
        return list(found.values())

    def of_term(self, node: Node, term: terms.Term) -> list[str] | None:
        """Return the paths that a part of an item has, or None if they are not certain."""
        parts = _walk(read_body(self._configuration, node).whole)
        places = [loops for part, loops in parts if part == term]
        paths = _paths(path for loops in places for (path,) in self._evaluate(node, [term], loops))
        return paths if places and ANY not in paths else None

    @cached_property
    def _values(self) -> Values:
        return Values(self._configuration, self._variables)

    def _find_calls(self, node: Node, item: Item) -> list[tuple[terms.Call, Loops]] | None:
        """Return each call of a file function in an item, or None if kl may have missed one."""
        body = read_body(self._configuration, node)
        # The other arguments of a module call are items of their own.
        names = body.keys() & {"count", "for_each"} if node.kind == "module" else body.keys()
        members = terms.Tuple([body[name] for name in sorted(names)])
        calls = []
        for part, loops in _walk(members):
            if isinstance(part, terms.Call) and part.written:
                calls.append((part, loops))
        agrees_with_plain_scan = len(calls) >= len(item.files)
        # A block of an unknown type may give names another meaning.
        return calls if agrees_with_plain_scan and node.kind != "terraform" else None

    def _evaluate(self, node: Node, given: list[terms.Term], loops: Loops) -> list[list[Value]]:
        """Return the values of some terms in each instance of an item, and in each iteration."""
        found = list(_in_loops(self._unexpanded(node.module), given, loops))
        if not any(UNKNOWN in values for values in found):
            return found
        # An argument of a module call gets `each` and `count` from that call. Terraform also
        # validates a block without instances, and may then read the file.
        block = node.call if node.kind == "argument" else node
        found = []
        for instance in self._values.instances_of(block, with_absent=True):
            found += _in_loops(instance, given, loops)
            if found and UNKNOWN in found[-1]:
                break
        return found


def _walk(term: terms.Term, loops: Loops = ()) -> Iterator[tuple[terms.Term, Loops]]:
    """Yield a term and all terms inside it, each with the loops whose names are visible there."""
    yield term, loops
    for part in terms.parts_of(term):
        if isinstance(term, terms.For) and part is not term.collection:
            yield from _walk(part, (*loops, term))
        else:
            yield from _walk(part, loops)


def _in_loops(values: Values, given: list[terms.Term], loops: Loops) -> Iterator[list[Value]]:
    if not loops:
        yield list(map(values.of, given))
        return
    for iteration in values.iterations(loops[0]):
        yield from _in_loops(iteration, given, loops[1:])


def _paths(values: Iterable[Value]) -> list[str]:
    """Return the distinct paths among some values, or `ANY` if one of them is not a path."""
    paths = set()
    for value in values:
        if value in (None, ""):  # an optional file that is not set
            continue
        if not isinstance(value, str) or MODULE in value or ANY in value:
            return [ANY]
        paths.add(value)
    return sorted(paths)
