"""The `moved`, `import` and `removed` blocks, and the addresses that they connect."""

from collections.abc import Iterable, Iterator
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, enclosing, node_of, show
from pyengine.client.configuration.syntax.items import STATEMENTS

# The limit for nested modules. Without it, a module that moves into itself has no last address.
_DEEPEST: Final = 16


class Statements:
    """The statements of a configuration, which are its `moved`, `import` and `removed` blocks."""

    def __init__(self, configuration: Configuration) -> None:
        # The addresses in each statement, by "from" and "to".
        self.ends: dict[Node, dict[str, Node]] = {}
        # The blocks that are imported into, by `to` as written, after the address of its module.
        self.imports: dict[str, Node] = {}
        # The reverse of `ends`. For each address, it has the statements and sides that name it.
        self._naming: dict[Node, list[tuple[Node, str]]] = {}
        for statement in configuration.nodes(*STATEMENTS):
            ends = self.ends[statement] = {}
            for side in ("from", "to"):
                if text := configuration.fact(statement, side):
                    ends[side] = node_of(
                        text.removeprefix("${").removesuffix("}"), statement.module
                    )
                    self._naming.setdefault(ends[side], []).append((statement, side))
                    if statement.kind == "import" and ends[side].is_object:
                        prefix = f"{show(Node(statement.module))}." if statement.module else ""
                        self.imports[prefix + text] = ends[side]

    def earlier(self, nodes: Iterable[Node]) -> set[Node]:
        """Add the addresses at which the state may still have the objects of some nodes."""
        return self._follow(nodes, {"to": "from"})

    def later(self, nodes: Iterable[Node]) -> set[Node]:
        """Add the addresses to which the objects of some nodes move."""
        return self._follow(nodes, {"from": "to"})

    def connected(self, nodes: Iterable[Node]) -> set[Node]:
        """Add all addresses that a chain of moves leads to, in either direction."""
        return self._follow(nodes, {"from": "to", "to": "from"})

    def about(self, nodes: Iterable[Node]) -> set[Node]:
        """Return the statements that name some nodes, or a module around them."""
        return {statement for node in nodes for statement, _ in self._covering(node)}

    def _follow(self, nodes: Iterable[Node], sides: dict[str, str]) -> set[Node]:
        """Return the nodes and every address that moves lead to, in the directions in `sides`."""
        found = set(nodes)
        todo = list(found) if self.ends else []
        while todo:
            node = todo.pop()
            for statement, side in self._covering(node):
                ends = self.ends[statement]
                if there := ends.get(sides.get(side, "")):
                    if not there.key:  # a whole module moves, and the node moves with it
                        inner = node.module.removeprefix(ends[side].module)
                        there = Node(there.module + inner, node.key)
                    if there not in found and there.module.count(".") < _DEEPEST:
                        found.add(there)
                        todo.append(there)
        return found

    def _covering(self, node: Node) -> Iterator[tuple[Node, str]]:
        """Yield each statement and side that names a node, or a module around it."""
        for address in (node, *map(Node, enclosing(node.module))):
            yield from self._naming.get(address, ())
