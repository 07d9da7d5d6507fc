"""Keep the untargeted instances of a unit out of a plan's slice, if nothing needs them.

Terraform copies all stored instances of a block once for each of its keys, before it looks at the
targets. With 4,000 instances, a plan of one of them therefore takes ten seconds. It also loads and
saves every object in the other instances of a module.

The apply neither reads nor writes these *idle* siblings, so not even a lock of the whole block
covers them. An idle instance of a module also leaves the copy of its call (loop_edits.py). Its
variables and outputs cannot reject the plan, since a probe or a receipt has vouched for them.
"""

from collections.abc import Collection, Iterable
from typing import Final

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.cutting.loop_edits import has_editable_loop
from pyengine.client.configuration.graph.loops import Loops, block_of
from pyengine.client.configuration.graph.units import unit_instance
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.planning.concurrency.locking import has_plain_key
from pyengine.client.planning.preparing.root_module import RootModule

# Their addresses must fit into one request.
_MOST_ADDRESSES: Final = 20_000


def find_idle_siblings(
    root: RootModule, cut: Cut, targets: Collection[str], unchanged: Iterable[str]
) -> list[str]:
    """Return the instances with `unchanged` objects that a plan with these targets does without."""
    loops = Loops(root.configuration)
    units = _find_unneeded_units(root, loops, cut, targets)
    targeted = set(map(unit_instance, targets))
    siblings: set[str] = set()
    # One of each block stays. It shows `find_outdated` the stored provider, and `find_swept_units`
    # that not all instances change.
    staying: dict[Node, str] = {}
    for address in sorted(unchanged) if units else ():
        block, instance = node_of(address), unit_instance(address)
        # The server might spell another key differently, and then hide a targeted instance.
        if loops.reader_of(block) in units and instance not in targeted and has_plain_key(address):
            siblings.add(instance)
            staying.setdefault(block, instance)
    return sorted(siblings.difference(staying.values()))[:_MOST_ADDRESSES]


def _find_unneeded_units(
    root: RootModule, loops: Loops, cut: Cut, targets: Collection[str]
) -> set[Node]:
    """Return the units with only keyed targets that no other item of a cut reads or waits for."""
    configuration, reader_of = root.configuration, loops.reader_of
    needed = set()
    for item in cut.keep:
        sources = {reader_of(source) for source, _ in configuration.edges(item, order=True)}
        needed |= sources - {reader_of(item)}
        if item.kind == "import":  # it fails if its instance is not in the configuration
            needed.update(map(reader_of, root.statements.ends[item].values()))

    found = set()
    for unit in {reader_of(node_of(target)) for target in targets} - needed:
        block = block_of(unit)
        if block not in cut.keep or show(unit) in targets or unit in loops.needs(unit):
            continue
        if block.kind == "resource" or (not unit.key and has_editable_loop(configuration, block)):
            found.add(unit)
    return found
