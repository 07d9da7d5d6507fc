"""Find the dependencies that an apply reads only in some instances of their module.

A reference inside a module means the same instance of that module. So a change of
`module.site["a"].aws_route.main` needs `module.site["a"].aws_vpc.main`, and not that of "b".

A value of another instance must leave the module through an output, and return through an argument
or a provider. So a block stays locked whole if anything outside its module leads to it.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import (
    Node,
    covers,
    enclosing,
    module_instance,
    parent,
    show,
)


def find_module_reads(
    configuration: Configuration,
    reads: Iterable[Node],
    writes: Collection[Node],
    instances: Mapping[Node, set[str]],
    needed: Collection[Node],
) -> dict[Node, set[str]]:
    """Return some blocks of `reads`, each with its address in the module instances that read it.

    `writes` has the written blocks, and `instances` the addresses for those that are not written
    whole. `needed` has all items that they depend on.
    """
    by_module = defaultdict(list)
    for node in reads:
        if node.kind == "resource" and (module := innermost_keyed_module(configuration, node)):
            by_module[module].append(node)

    found = {}
    for module, dependencies in by_module.items():
        writers = [node for node in writes if covers(module, node)]
        if not writers or any(node not in instances for node in writers):
            continue
        written = [address for node in writers for address in instances[node]]
        prefixes = {module_instance(address, module.module) for address in written}
        outside = (node for node in (*writes, *needed) if not covers(module, node))
        read_from_outside = configuration.closure(outside)
        for node in set(dependencies) - read_from_outside:
            inner_address = show(node).removeprefix(show(module))
            found[node] = {prefix + inner_address for prefix in prefixes}
    return found


def innermost_keyed_module(configuration: Configuration, node: Node) -> Node | None:
    """Return the nearest module around a block that has `count` or `for_each`."""
    keyed = [name for name in enclosing(node.module) if configuration.repetition(parent(name))]
    return Node(keyed[-1]) if keyed else None
