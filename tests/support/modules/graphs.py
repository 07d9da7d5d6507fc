"""Compare our reference graph with the one that `terraform graph -type=plan` prints."""

import re
from collections import defaultdict
from dataclasses import dataclass

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import without_default_host
from pyengine.client.configuration.syntax.addresses import Node, node_of, show

_VERTEX = r'"\[root\] ((?:[^"\\]|\\.)*)"'
_EDGE = re.compile(rf"^\s*{_VERTEX} -> {_VERTEX}", re.MULTILINE)
_BLOCK = re.compile(r"(\S+) \(expand\)")
_PROVIDER = re.compile(r'(?:(\S+)\.)?provider\[\\"(\S+)\\"\](?:\.(\S+))?')


@dataclass(frozen=True)
class Comparison:
    """The result of comparing two graphs."""

    # The number of resources and data sources.
    blocks: int
    # The number of their direct and indirect dependencies according to Terraform.
    dependencies: int
    # The dependencies that our graph lacks, by block.
    missing: dict[str, list[str]]


def compare_graphs(dot: str, configuration: Configuration) -> Comparison:
    """Check that each resource and data source has all dependencies that Terraform gives it.

    Dependencies are resources, data sources and provider blocks. Our graph may have more. `dot` is
    the output of `terraform graph -type=plan` for an empty state.
    """
    edges = defaultdict[str, list[str]](list)
    for dependent, dependency in _EDGE.findall(dot):
        edges[dependent].append(dependency)
    vertices = {*edges, *(vertex for targets in edges.values() for vertex in targets)}
    blocks = _blocks(vertices, configuration)
    unmatched = set(configuration.objects) - set(blocks.values())
    assert not unmatched, f"Terraform's graph lacks {sorted(map(show, unmatched))}"
    nodes = blocks | _provider_blocks(vertices, configuration)
    dependencies, missing = 0, {}
    for vertex, block in sorted(blocks.items()):
        expected = {nodes[each] for each in _reachable(edges, vertex) if each in nodes}
        dependencies += len(expected)
        if absent := expected - configuration.closure([block], order=True):
            missing[show(block)] = sorted(map(show, absent))
    return Comparison(len(blocks), dependencies, missing)


def _blocks(vertices: set[str], configuration: Configuration) -> dict[str, Node]:
    """Return our node for each vertex that is a resource or a data source."""
    # In our graph, a scoped data source is part of its check block.
    checks = {
        Node(check.module, data): check
        for check in configuration.nodes("check")
        if (data := configuration.fact(check, "data"))
    }
    nodes = {
        vertex: node_of(match[1]) for vertex in vertices if (match := _BLOCK.fullmatch(vertex))
    }
    return {
        vertex: checks.get(node, node)
        for vertex, node in nodes.items()
        if node.key and node.is_object
    }


def _provider_blocks(vertices: set[str], configuration: Configuration) -> dict[str, Node]:
    """Return our node for each vertex that is a provider configuration with a block."""
    declared = {}
    for node in configuration.nodes("provider"):
        alias = "".join(node.key.split(".")[2:])
        declared[node.module, configuration.providers.source_of(node), alias] = node
    found = {}
    for vertex in vertices:
        if match := _PROVIDER.fullmatch(vertex):
            module, source, alias = match.groups("")
            address = (node_of(module).module, without_default_host(source), alias)
            if address in declared:
                found[vertex] = declared[address]
            else:
                assert not module, f"our graph lacks {vertex}"
                assert not alias, f"our graph lacks {vertex}"
    return found


def _reachable(edges: dict[str, list[str]], start: str) -> set[str]:
    """Return all vertices before one. Terraform omits the edges that other edges imply."""
    found, todo = set[str](), [start]
    while todo:
        new = set(edges.get(todo.pop(), ())) - found
        found |= new
        todo += new
    return found
