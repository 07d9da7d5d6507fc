"""The reversed dependency graph: for each node, the items that depend on it (its dependents).

A scoped plan uses this to find the blocks that a change may affect. Reversing the whole graph would
decode every item of a large configuration, so each file is reversed only when a query needs it.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from pyengine.client.configuration.graph.dependencies import ORDER, Configuration, Edge
from pyengine.client.configuration.syntax.addresses import Node, covers, enclosing, parent
from pyengine.client.configuration.syntax.directory import File
from pyengine.client.configuration.syntax.items import STATEMENTS, UNKNOWN_BLOCKS


class Dependents:
    """Reverses the edges of only those files that can refer to the requested nodes."""

    def __init__(self, configuration: Configuration, *, guesses: bool = True) -> None:
        """Start without any edges. `guesses` is passed to `Configuration.edges`."""
        self.configuration, self._guesses = configuration, guesses
        self._edges: defaultdict[Node, list[Edge]] = defaultdict(list)
        self._reversed: set[tuple[str, str]] = set()  # module and file

    def of(self, node: Node) -> list[Edge]:
        """Return the direct dependents of a node, each with the attribute that it reads."""
        if node not in self.configuration:  # only the state has it
            return []
        for module, file in self._candidates(node):
            if (module, file.name) not in self._reversed:
                self._reversed.add((module, file.name))
                self._reverse_file(module, file)
        return self._edges[node]

    def reach(
        self, start: Iterable[Node], *, through_resources: bool = False, order: bool = False
    ) -> Iterator[Node]:
        """Yield the direct and indirect dependents that use the values of these nodes.

        The search yields the nearest resources, and continues past them only with
        `through_resources`. Only with `order` does it follow edges that carry no value, such as
        `depends_on`.
        """
        todo = list(start)
        found = set(todo)
        while todo:
            for dependent, attribute in self.of(todo.pop()):
                if (order or attribute != ORDER) and dependent not in found:
                    found.add(dependent)
                    yield dependent
                    kind = dependent.kind
                    if kind not in STATEMENTS and (through_resources or kind != "resource"):
                        todo.append(dependent)

    def is_waited_for(self, block: Node) -> bool:
        """Return whether a `depends_on` names a block, or a value that is computed from it."""
        values = (node for node in self.reach([block]) if node.kind != "resource")
        edges = (edge for node in (block, *values) for edge in self.of(node))
        return any(attribute == ORDER for _, attribute in edges)

    def _reverse_file(self, module: str, file: File) -> None:
        for key in file.all_keys:
            dependent = Node(module, key)
            for dependency, attribute in self.configuration.edges(dependent, guesses=self._guesses):
                if dependency != dependent:
                    self._edges[dependency].append((dependent, attribute))

    def _candidates(self, node: Node) -> Iterator[tuple[str, File]]:
        """Yield the module and the file wherever an item may depend on a node."""
        configuration, module = self.configuration, node.module
        for named in (node, *map(parent, enclosing(module))):
            files = configuration.module(named.module).mentions.get(named.key, ())
            yield from ((named.module, file) for file in files)
        # Items also depend on their module's call and on their providers, without naming them.
        inside: list[str] = []
        if node.kind in ("module", "argument"):
            inside = [node.called_module]
        elif node.key == UNKNOWN_BLOCKS:  # references use the types of these blocks
            inside = [module]
        elif node.kind in ("provider", "required", "meta", "passed"):
            inside = [
                inner
                for inner in configuration.modules
                if not module or covers(Node(module), Node(inner))
            ]
        for inner in inside:
            yield from ((inner, file) for file in configuration.module(inner).files)
