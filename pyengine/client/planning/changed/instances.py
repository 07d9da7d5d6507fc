"""Choose the instances that a refreshing `-changed` targets in its large blocks.

One edited key of a `for_each` should not cost a read of all its siblings. kl evaluates nothing, so
it lets Terraform find them: a *probe* plans the scope without a refresh. The final plan then
targets the instances that the probe changes, and those that no provider has read since their last
write. It still refreshes every object that it changes, and the instances that those read by key.

The choice is made for each unit (configuration/graph/units.py). In doubt, a unit is planned whole.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from functools import partial
from typing import Final

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.graph.remote_states import remote_states
from pyengine.client.configuration.graph.units import is_keyed, no_instance, unit_instance, unit_of
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of, show
from pyengine.client.planning.caching.provider_settings import ProviderSettings
from pyengine.client.planning.caching.reasons import Reason
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.changed.causes import Causes
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.changed.readings import Readings
from pyengine.client.planning.concurrency.locking import find_keyed_data
from pyengine.client.planning.keys.closure import KeyClosure, Needs
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.terraform.plan import PlannedChange

_MOST_TARGETS: Final = 1000  # for one unit


def needs_large_block(
    root: RootModule, outline: Outline, keys: KeyClosure, blocks: set[Node]
) -> bool:
    """Return whether one of some blocks is large, or reads a large one by key."""
    if any(map(outline.is_large, blocks)):
        return True
    large = list(filter(outline.is_large, map(node_of, outline.instances)))
    by_key = keys.read_by_key(node for node in blocks if node.is_object) if large else set()
    return any(unit_of(root.configuration, node) in by_key for node in large)


class InstanceChoice:
    """The instances to refresh after one probe."""

    def __init__(
        self,
        root: RootModule,
        receipts: Receipts,
        outline: Outline,
        keys: KeyClosure,
        probe: Round,
        causes: Causes,
        reviewed: Collection[str],
        settings: ProviderSettings,
    ) -> None:
        """Choose. `causes` has the scope, and `reviewed` the addresses that a review names."""
        assert probe.cut is not None
        self._root, self._receipts, self._causes = root, receipts, causes
        self._unit_of = partial(unit_of, root.configuration)
        self._keys, self._outline, self._probed = keys, outline, probe.cut.keep
        self.probe = probe
        self._readings = Readings(root, receipts, probe.plan.state)
        # The units that are planned in part, each with its targets. One without any is left out.
        self.chosen: dict[Node, set[str]] = {}
        # The other large units, each with the reason.
        self.whole: dict[Node, str] = {}

        # A colleague's apply of one instance must not stop that of another, in any block.
        self._locked = set(map(unit_instance, outline.applying_instances))
        self._shared = {self._unit_of(node_of(each)) for each in outline.applying_instances}
        self._sizes: dict[Node, int] = {}
        planned = {*causes, *(change.node for change in probe.plan.managed)}
        # The units that are in the plan only because others refer to them by key.
        self._only_read = keys.read_by_key(node for node in planned if node.is_object)
        self._only_read -= set(map(self._unit_of, planned))
        read = (node for node in self._probed if self._unit_of(node) in self._only_read)
        for node in planned.union(read):
            unit = self._unit_of(node)
            is_candidate = outline.is_large(node) or unit in self._shared
            if is_candidate and node in root.configuration and is_keyed(root.configuration, node):
                size = outline.instances.get(show(node), 1)
                self._sizes[unit] = max(size, self._sizes.get(unit, 0))
                self.chosen[unit] = set()
        self._blocks = [node for node in planned if self._unit_of(node) in self.chosen]

        self._exclude_edited()
        self._exclude(map(self._unit_of, settings.unconfirmed_blocks), Reason.SETTINGS.value)
        self._exclude_special()
        self._add_targets(reviewed, settings.changed_objects)
        self._add_dependencies(probe.plan.managed)
        self._exclude_for_outputs()
        self._add_reads_of_unchanged()

    def scope(self) -> frozenset[Node]:
        """Return the blocks of the final plan. The probe has shown that no other one changes."""
        changing = {change.node for change in self.probe.plan.changes}
        nodes = {node for node in self._causes if node.is_object} | changing
        return frozenset(
            node
            for node in nodes
            if node in self._root.configuration and self.chosen.get(self._unit_of(node)) != set()
        )

    def targets(self, cut: Cut) -> list[str]:
        """Return the addresses for -target in the cut of that scope, or none if it needs none."""
        instances = [address for targets in self.chosen.values() for address in targets]
        if not instances:
            return []
        # Terraform updates an output only if all that it reads is targeted.
        outputs = filter(is_root_output, cut.keep)
        blocks = cut.writes | self._root.configuration.closure(outputs)
        units = {self._unit_of(node) for node in blocks if node.is_object} | self.whole.keys()
        kept = {self._unit_of(node) for node in cut.keep | cut.writes}
        return sorted([*instances, *map(show, (units & kept) - self.chosen.keys())])

    def is_partial(self, node: Node) -> bool:
        """Return whether the final plan may leave out instances of a block."""
        return self._unit_of(node) in self.chosen

    def revise(self, last: Round) -> bool:
        """Plan the dependencies of changes that only the refresh has shown. Return if any."""
        probed = {(change.address, change.actions) for change in self.probe.plan.managed}
        if all((change.address, change.actions) in probed for change in last.plan.managed):
            return False
        before = {unit: set(targets) for unit, targets in self.chosen.items()}
        self._add_dependencies([*self.probe.plan.managed, *last.plan.managed])
        return self.chosen != before

    def give_up(self, reason: str) -> None:
        """Plan all units whole."""
        self._exclude(list(self.chosen), reason)

    def explain(self) -> list[str]:
        """Return a line for each large unit."""
        lines = {unit: f"all instances, because {why}" for unit, why in self.whole.items()}
        for unit, targets in self.chosen.items():
            count = len(targets - {no_instance(unit)})
            lines[unit] = f"{count} of its instances, which change or must be read"
        return [f"  {show(unit)}: refreshed {line}" for unit, line in sorted(lines.items())]

    def _exclude(self, units: Iterable[Node], reason: str) -> None:
        for unit in units:
            if self.chosen.pop(unit, None) is not None:
                self.whole[unit] = reason

    def _add_targets(self, reviewed: Collection[str], unconfirmed: set[str]) -> None:
        """Add the instances that change, that a review names, or that must be read."""
        unread = unconfirmed.union(self._readings.unread(self._blocks))
        # A stored instance that the probe lacks is a revert that -skip-reverts has left out.
        readable = self.probe.plan.instances.intersection(unread)
        wanted = {address for address in readable if unit_instance(address) not in self._locked}
        wanted.update(reviewed, (change.address for change in self.probe.plan.managed))

        for address in wanted:
            unit, target = self._unit_of(node_of(address)), unit_instance(address)
            if "[" not in target or node_of(target) != unit:
                self._exclude([unit], "its keys were added or removed")
            elif unit in self.chosen:
                self.chosen[unit].add(target)

        for unit, targets in list(self.chosen.items()):
            is_most = len(targets) > self._sizes[unit] / 2 and unit not in self._shared
            if is_most or len(targets) > _MOST_TARGETS:
                self._exclude([unit], "so many of them change or must be read")

    def _exclude_edited(self) -> None:
        """Plan a unit whole if an edit may be meant to undo drift, which a probe cannot see."""
        readings = self._readings
        without_receipt = self._causes.with_reason(Reason.INPUT)
        candidates = without_receipt.intersection(self._blocks)
        rewritten = map(self._unit_of, readings.with_new_text(candidates))
        self._exclude(rewritten, "its own text or its provider's settings may have been edited")
        redirected = map(self._unit_of, readings.with_new_settings(self._blocks))
        self._exclude(redirected, "its provider's settings may read a new value")

        # A data file often feeds several blocks, of which an edit changes only one.
        changing = {change.node for change in self.probe.plan.changes}
        changing_units = set(map(self._unit_of, changing))
        idle = [node for node in candidates if self._unit_of(node) not in changing_units]
        inputs_of = self._receipts.fingerprints.editable_inputs
        edited = (without_receipt | self._receipts.always_planned.keys()) & changing
        effective = set().union(*map(inputs_of, edited)) if idle else set()
        explained = {self._unit_of(node) for node in idle if inputs_of(node) & effective}
        unexplained = set(map(self._unit_of, readings.with_new_inputs(idle))) - explained
        self._exclude(unexplained, "an edit of its inputs changes nothing without a refresh")

    def _exclude_special(self) -> None:
        """Plan whole the units whose plan or apply concerns all their instances."""
        if any(change.moved_from or change.is_import for change in self.probe.plan.managed):
            self.give_up("the plan moves or imports an object")
        # The probe has read all data sources. But the final plan must show which states are read.
        always_planned = [node for node in self._receipts.volatile if node.kind == "resource"]
        always_planned += remote_states(self._root.configuration)
        self._exclude(map(self._unit_of, always_planned), "it is always planned")
        self._exclude(map(self._unit_of, self.probe.outdated), "its stored settings change")

    def _add_dependencies(self, changes: Sequence[PlannedChange]) -> None:
        """Plan the instances that another unit's change reads by key, or else their whole unit.

        A keyed target also narrows a dependency, so the change could read an unrefreshed object.
        New entries of one data file are the exception: they usually read only one another. But
        the stored values of a data source may be old or missing, so those are never enough.
        """
        blocks, actions = defaultdict(set), defaultdict(set)
        for change in changes:
            unit = self._unit_of(change.node)
            actions[unit].add(change.actions)
            if change.node in self._root.configuration:
                blocks[unit].add(change.node)
        creating = {unit for unit in actions if actions[unit] == {("create",)}}

        staying = [change.address for change in changes if not change.is_removal]
        removed = [change.address for change in changes if change.is_removal]
        needs = self._find_needs([*staying, *self._keys.find_filtered_out(removed)])
        for unit, nodes in blocks.items():
            needed = set(map(self._unit_of, self._root.configuration.closure(nodes)))
            with_data = set(map(self._unit_of, find_keyed_data(self._root, nodes)))
            by_key = self._keys.read_by_key(nodes) - with_data
            for other in needed & self.chosen.keys():
                are_both_new = {unit, other} <= creating and other not in with_data
                if other in by_key and other not in needs.reasons:
                    self._add_instances(other, needs.instances.get(other, set()))
                elif other != unit and not are_both_new:
                    cause = f": {needs.reasons[other]}" if other in needs.reasons else ""
                    self._exclude([other], f"a change of {show(unit)} depends on it{cause}")

    def _add_reads_of_unchanged(self) -> None:
        """Plan the keys that the unchanged objects of the final plan read.

        Their drift can still change a reader, and `replace_triggered_by` fails without them.
        """
        blocks = {node for node in self._root.configuration.closure(self.scope()) if node.is_object}
        units = set(map(self._unit_of, blocks)) & self.chosen.keys()
        by_key = self._keys.read_by_key(blocks) & units
        needs = self._find_needs(self._planned_objects(blocks)) if by_key else Needs()
        for unit in units:
            outside = {node for node in blocks if self._unit_of(node) != unit}
            is_narrow = unit in by_key and unit not in needs.reasons
            if is_narrow and unit not in map(self._unit_of, find_keyed_data(self._root, outside)):
                self._add_instances(unit, needs.instances.get(unit, set()) - self._locked)
            elif unit in self._only_read:
                self._exclude([unit], needs.reasons.get(unit, "a planned block depends on it"))

    def _planned_objects(self, blocks: set[Node]) -> set[str]:
        """Return what the final plan evaluates in some blocks: instances, or large blocks whole."""
        found = {show(node) for node in blocks if node.kind == "data" and not self.is_partial(node)}
        removed = {change.address for change in self.probe.plan.managed if change.is_removal}
        for address in self.probe.plan.instances - removed:
            node = node_of(address)
            if node not in blocks:
                continue
            targets = self.chosen.get(self._unit_of(node))
            if targets is None:
                found.add(show(node) if self._outline.is_large(node) else address)
            elif unit_instance(address) in targets:
                found.add(address)
        return found

    def _find_needs(self, objects: Collection[str]) -> Needs:
        return self._keys.find(objects, self.chosen.keys(), self._probed)

    def _add_instances(self, unit: Node, instances: set[str]) -> None:
        # The unit must keep a target, even if -skip-reverts takes all real ones away.
        self.chosen[unit] |= {*instances, no_instance(unit)}
        if len(self.chosen[unit]) > _MOST_TARGETS:
            self._exclude([unit], "so many of them change or must be read")

    def _exclude_for_outputs(self) -> None:
        """Keep the targets from dropping or falsifying a change of an output."""
        configuration = self._root.configuration
        for node in {change.node for change in self.probe.plan.changes}:
            if not is_root_output(node):
                continue
            needs = configuration.closure([node]) if node in configuration else ()
            units = {self._unit_of(need) for need in needs if need.is_object}
            if not units:
                self.give_up(f"targets would drop the change of {show(node)}")
            unplanned = [unit for unit in units if self.chosen.get(unit) == set()]
            self._exclude(unplanned, f"{show(node)} changes, and reads it")
            with_data = map(self._unit_of, find_keyed_data(self._root, {node}))
            self._exclude(with_data, f"{show(node)} changes, and reads a data source in it")
