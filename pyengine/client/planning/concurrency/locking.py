"""Lock as little as possible for a scoped plan and its apply, so that they block fewer colleagues.

An apply locks the slice that its plan has seen. The plan needed every block of the cut
configuration, but many of them turn out not to change. So the apply reserves for writing only the
instances that it must store, and for reading only their dependencies. Those are whole blocks,
except inside the instance of a module (module_reads.py), and where keys are known (key_reads.py).

A plan of keyed blocks cannot know beforehand which instances it needs, so it takes no lock. If it
turns out to need one that another run holds, the strategy plans again with a lock, which waits or
fails as any other.
"""

import re
from collections.abc import Collection, Container, Sequence
from dataclasses import dataclass, field
from typing import Final, Self

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.graph.units import is_keyed, unit_of
from pyengine.client.configuration.syntax.addresses import Node, addresses, is_root_output, node_of
from pyengine.client.planning.concurrency.module_reads import find_module_reads
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.orphans import Orphans
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.key_spellings import has_recent_character
from pyengine.errors import KilolockError

# The server might spell such a key differently, and would then drop the instance's change.
_ESCAPED_KEY: Final = re.compile(r"\\|\$\$\{|%%\{")
# With more changes, a block is locked whole. Each save of the state handles all its addresses.
MOST_INSTANCES: Final = 1000
# After this many conflicts, all rounds take a lock, so that busy colleagues cannot starve a plan.
_MOST_CONFLICTS: Final = 3


@dataclass(frozen=True)
class Reservation:
    """What the apply of a plan locks."""

    # The blocks and outputs that it may write.
    writes: set[Node]
    # For some of those blocks, the only instances that it writes.
    instances: dict[Node, set[str]]
    reads: set[Node]
    # For some of those blocks, their addresses in the only instances that are read.
    read_instances: dict[Node, set[str]] = field(default_factory=dict)
    # The edges with which the server checks those that are read by key.
    edges: Sequence[object] = ()
    # Why other keyed dependencies are locked whole.
    reasons: dict[Node, str] = field(default_factory=dict)

    @classmethod
    def whole(cls, cut: Cut) -> Self:
        """Return the reservation of all blocks of a cut."""
        return cls(cut.writes, {}, cut.reads)

    def written_addresses(self) -> list[str]:
        """Return the instances, and the other blocks."""
        keyed = [address for block in self.instances.values() for address in block]
        return sorted([*addresses(self.writes - self.instances.keys()), *keyed])

    def read_addresses(self) -> list[str]:
        """Return the dependencies in single instances, and the other blocks.

        The former may be written, too. The server locks a stored dependency whole if it is missing.
        """
        keyed = [address for block in self.read_instances.values() for address in block]
        if len(keyed) > MOST_INSTANCES:
            return addresses(self.reads)
        return sorted([*addresses(self.reads - self.read_instances.keys()), *keyed])


def find_reservation(
    root: RootModule,
    orphans: Orphans,
    last: Round,
    drifted: Collection[str] = (),
    whole: Collection[Node] = (),
) -> Reservation:
    """Return the reservation for the changes of a round that has a cut.

    The apply also stores the `drifted` instances, and all objects of the blocks in `whole`.
    """
    configuration, cut, plan = root.configuration, last.cut, last.plan
    assert cut is not None
    stored = {*drifted, *(change.address for change in plan.changes)}
    moved = {change.node for change in plan.managed if change.moved_from}
    # An object that the refresh has not found may have no address in the plan.
    lost = {node for node, _ in plan.state.lost_objects()}

    instances: dict[Node, set[str]] = {}
    for address in stored:
        instances.setdefault(node_of(address), set()).add(address)
    writes = root.statements.connected([*instances, *whole, *last.outdated])
    unkeyed = {*whole, *last.outdated, *moved, *lost}
    unkeyed.update(node_of(address) for address in stored if not has_plain_key(address))
    unkeyed.update(node for node in instances if len(instances[node]) > MOST_INSTANCES)

    blocks = [node for node in writes if node in configuration and not is_root_output(node)]
    direct = [dependency for node in blocks for dependency, _ in configuration.edges(node)]
    needed = configuration.closure([*direct, *orphans.providers(writes)])
    reads = {node for node in needed if node.is_object}

    # The state may lack a dependency so far, such as a new data source.
    writes.update(filter(plan.state.is_new, reads))
    # An output that this plan does not change may change together with a colleague's apply.
    outputs = filter(is_root_output, cut.keep)
    writes |= {
        output for output in outputs if not configuration.closure([output]).isdisjoint(writes)
    }
    # A later plan with a keyed -target computes such an output from the stored data.
    writes |= find_keyed_data(root, set(filter(is_root_output, writes)))

    # The slice can only shrink. `seen` has the blocks in it that only outputs depend on.
    in_slice = cut.writes | cut.reads | cut.seen
    writes &= in_slice
    keyed = {node: instances[node] for node in (instances.keys() & writes) - unkeyed}
    reads = (reads & in_slice) - (writes - keyed.keys())
    written_blocks = [node for node in writes if node in configuration and not is_root_output(node)]
    module_reads = find_module_reads(configuration, reads, written_blocks, keyed, needed)
    return Reservation(writes, keyed, reads, module_reads)


def find_keyed_data(root: RootModule, readers: set[Node]) -> set[Node]:
    """Return the data sources in keyed modules whose values some blocks or outputs use directly.

    With a keyed -target, Terraform takes those of the other keys from the state, or else uses null.
    """
    configuration = root.configuration
    needed = configuration.closure(reader for reader in readers if reader in configuration)
    return {
        node
        for node in needed
        if node.kind == "data"
        and unit_of(configuration, node) != node
        and not readers.isdisjoint(root.dependents.reach([node]))
    }


def has_plain_key(address: str) -> bool:
    """Return whether an address is that of a resource instance, as the server spells it."""
    if _ESCAPED_KEY.search(address) or has_recent_character(address):
        return False
    return "[" in address and node_of(address).kind != "data"


class Locking:
    """The locks of the rounds of one plan, and of its apply."""

    def __init__(self, root: RootModule, flags: Sequence[str]) -> None:
        self._root = root
        self._waits_for_locks = terraform_flags.is_on(flags, "-lock", default=True)
        self._tries_left = _MOST_CONFLICTS
        self._is_waiting = False

    def takes_lock(self, cut: Cut, *, is_probe: bool = False) -> bool:
        """Return whether the next round takes a lock."""
        if self._is_waiting or not self._tries_left:
            return True
        configuration = self._root.configuration
        has_keys = any(is_keyed(configuration, node) for node in cut.writes | cut.reads)
        return not (has_keys or is_probe)

    def must_wait(
        self, last: Round, reservation: Reservation, optional: Container[Node] = ()
    ) -> bool:
        """Return whether a plan that took no lock needs something that another run is writing.

        If so, the rounds take a lock until the next call. An `optional` block of the cut counts
        only if the reservation has it.
        """
        assert last.cut is not None
        blocks = {node for node in last.cut.writes | last.cut.reads if node not in optional}
        is_locked = not last.options.takes_lock and self._is_locked(blocks, reservation)
        self._is_waiting = is_locked and self._waits_for_locks
        if self._is_waiting:
            self._tries_left -= 1
        return self._is_waiting

    def _is_locked(self, blocks: set[Node], reservation: Reservation) -> bool:
        needed = [*reservation.written_addresses(), *reservation.read_addresses()]
        try:
            is_locked = self._root.state.call(
                "is_locked",
                addresses=[address for address in needed if not is_root_output(node_of(address))],
                blocks=addresses(node for node in blocks if node.is_object),
            )
        except KilolockError as exc:
            if exc.code != "state_not_found":
                raise
            return False  # the first lock creates the state
        return bool(is_locked)

    def try_without_lock(self) -> None:
        """Do not wait after all, because the next plan may need less."""
        self._is_waiting = False

    def narrow(self, last: Round, reservation: Reservation) -> bool:
        """Narrow the slice of a round. Return False if a colleague's write has made it stale."""
        writes, reads = reservation.written_addresses(), reservation.read_addresses()
        if not writes:
            return True  # there is nothing to apply, and a slice needs an address
        return bool(
            self._root.state.call(
                "narrow_slice",
                slice=last.run.name,
                writes=writes,
                reads=reads,
                edges=reservation.edges or None,
            )
        )
