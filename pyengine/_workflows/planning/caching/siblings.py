"""Keep the untargeted instances of a block out of a plan's slice, if nothing needs them.

Terraform copies all stored instances of a block once for each of its keys, before it looks at the
targets. With 4,000 instances, a plan of one of them therefore takes ten seconds.

The apply neither reads nor writes these *idle* siblings, so not even a lock of the whole block
covers them.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final

from pyengine._workflows.configuration.addresses import Node, node_of, show
from pyengine._workflows.configuration.cut import Cut
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.units import unit_of
from pyengine._workflows.planning.concurrency.locking import has_plain_key

# Their addresses must fit into one request.
_MOST_ADDRESSES: Final = 20_000


def find_idle_siblings(
    configuration: Configuration, cut: Cut, targets: Collection[str], unchanged: Iterable[str]
) -> list[str]:
    """Return those of some `unchanged` objects that a plan with these targets can do without."""
    targeted = set(targets)
    blocks = _find_unneeded_blocks(configuration, cut, targeted)
    by_block = defaultdict(list)
    for address in sorted(set(unchanged) - targeted) if blocks else ():
        # The server might spell another key differently, and then hide a targeted instance.
        if node_of(address) in blocks and has_plain_key(address):
            by_block[node_of(address)].append(address)

    # One of each block stays. It shows `find_outdated` the stored provider, and `find_swept_units`
    # that not all instances change.
    idle = [address for addresses in by_block.values() for address in addresses[1:]]
    return idle[:_MOST_ADDRESSES]


def _find_unneeded_blocks(configuration: Configuration, cut: Cut, targets: set[str]) -> set[Node]:
    """Return the resources with only keyed targets that no item of a cut reads or waits for."""
    needed = {source for item in cut.keep for source, _ in configuration.edges(item, order=True)}
    return {
        node
        for node in set(map(node_of, targets)).intersection(cut.keep) - needed
        if node.kind == "resource"
        and unit_of(configuration, node) == node
        and show(node) not in targets
    }
