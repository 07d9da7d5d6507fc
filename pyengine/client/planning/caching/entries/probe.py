"""Probe only the entries without a receipt, and store the receipts of unchanged ones.

After an edit of nearly all objects, the final plan refreshes them whatever a probe finds. That plan
then runs at once, in place of the probe.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, Final

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.files.fingerprints import with_values
from pyengine.client.configuration.graph.units import no_instance, unit_instance
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.planning.caching.entries.computed_files import ComputedFiles
from pyengine.client.planning.caching.entries.costs import ProbeCosts
from pyengine.client.planning.caching.entries.effects import (
    Effects,
    find_likely_affected,
    find_readers_of_new_keys,
)
from pyengine.client.planning.caching.entries.inputs import (
    AttributeRead,
    EntryInputs,
    Loop,
    first_key,
)
from pyengine.client.planning.caching.reasons import Reason
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.caching.siblings import find_idle_siblings
from pyengine.client.planning.concurrency.locking import find_keyed_data
from pyengine.client.planning.keys.table import Table, instance_address
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.round_options import RoundOptions
from pyengine.client.planning.rounds.one_round import PlanFailedError, Round
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.prior_state import PriorState

# A smaller probe costs less than the table and the receipts.
_MIN_OBJECTS: Final = 200
# After a doubt the full probe follows. A smaller share of skipped objects is not worth that risk.
_MIN_SKIPPED_SHARE: Final = 0.2
_MAX_TARGETS: Final = 1000  # for one unit
# The items of a module that a plan must have evaluated, to vouch for an instance of it.
_EVALUATED: Final = ("resource", "data", "var", "local", "output")


class _DoubtError(Exception):
    """The full probe must run. The message says why, as the end of a sentence."""


class Entries:
    """The receipts of single entries, for the rounds of one plan."""

    def __init__(
        self,
        root: RootModule,
        receipts: Receipts,
        table: Table,
        named: Iterable[str] = (),
        find_rewritten: Callable[[Iterable[Node]], set[Node]] = lambda _: set(),
    ) -> None:
        """`named` has the addresses that -replace or a review names, which are never omitted.

        `find_rewritten` selects the blocks whose own text was edited.
        """
        self._root, self._receipts, self._table, self._loops = root, receipts, table, table.loops
        self._find_rewritten = find_rewritten
        self._named = {self._spell(address) for address in named}
        self._computed_files = ComputedFiles(root.configuration, receipts.fingerprints)
        # The entries that the last probe has omitted, by unit.
        self._omitted: dict[Node, set[str]] = {}
        # Why it has omitted none of a unit, and why none at all.
        self._reasons: dict[Node, str] = {}
        self._doubt: str | None = None
        # The units in which the last probe has found most entries edited.
        self._swept: set[Node] = set()
        self._has_given_up = False
        # The previous round, which has shown the present values of its data sources.
        self.previous: Round | None = None

    @cached_property
    def _inputs(self) -> EntryInputs:
        return EntryInputs(self._root, self._receipts, self._table, self._computed_files)

    def probe(
        self, cut: Cut, options: RoundOptions, plan: Callable[[RoundOptions], Round]
    ) -> Round:
        """Return the same changes as `plan(options)` with less work, or else the final plan."""
        self._omitted, self._reasons, self._doubt, self._swept = {}, {}, None, set()
        try:
            return self._probe_some(cut, options, plan)
        except _DoubtError as doubt:
            self._omitted, self._doubt = {}, str(doubt)
        self._has_given_up = options.is_optional and self._is_mostly_edited(cut)
        return plan(replace(options, is_probe=False) if self._has_given_up else options)

    def describe_receipts(self, last: Round) -> list[dict[str, Any]]:
        """Return receipts for the entries that a huge plan has evaluated, and found unchanged."""
        options = last.options
        if options.targets or options.skips_reverts or options.allows_destroy:
            return []
        planned = last.cut.keep if last.cut else set(self._root.configuration.objects)
        if self._find_size_reason(planned):
            return []
        loops = self._find_loops(planned)
        if not loops or self._were_files_written():
            return []

        effects, receipts = Effects(self._loops, last), []
        for loop in loops:
            items = {node for node in self._loops.members(loop.unit) if node.kind in _EVALUATED}
            if last.cut and not items <= planned:
                continue
            omitted = self._omitted.get(loop.unit, set()) if options.is_probe else set()
            unchanged = effects.unaffected(loop) - omitted
            with_data = _with_data(loop, unchanged, last.plan.state)
            for address in sorted(unchanged):
                digest, reads = loop.entries[address]
                receipt = {"address": address, "reads": [f"{address} ", *map(self._show, reads)]}
                receipts.append(receipt | {"digest": digest.hex()})
                if address in with_data:
                    receipts.append(receipt | {"digest": with_data[address].hex()})
        return receipts

    def explain(self, cut: Cut) -> list[str]:
        """Say how many entries the last probe has skipped, or why none. `cut` is the final one."""
        if not (self._doubt or self._omitted):
            without_probe = "  no entries were skipped, because this plan had no probe"
            return [without_probe] if is_huge(cut.keep, self._root.state.block_sizes) else []
        lines = {unit: f"no entry, because {why}" for unit, why in self._reasons.items()}
        for unit, omitted in self._omitted.items():
            lines[unit] = f"{len(omitted)} of its entries, which have cached results"
        found = [
            f"  {show(unit)}: the probe skipped {line}" for unit, line in sorted(lines.items())
        ]
        if self._has_given_up:
            found.append("  refreshed all instances, because the edit concerns most of them")
        elif self._doubt:
            found.append(f"  the probe skipped no entries, because {self._doubt}")
        return found

    def _probe_some(
        self, cut: Cut, options: RoundOptions, plan: Callable[[RoundOptions], Round]
    ) -> Round:
        """Plan without the entries that have receipts. Raises _DoubtError."""
        if reason := self._find_size_reason(cut.keep):
            raise _DoubtError(reason)
        if options.takes_lock:
            raise _DoubtError("it had to wait for another run")
        loops = self._find_loops(cut.keep)
        stored = self._list_stored() if loops else {}
        edited = self._choose(cut, loops, stored)
        skipped = self._list_omitted(cut, stored)
        size = _count_objects(cut.keep, self._root.state.block_sizes)
        if len(skipped) <= size * _MIN_SKIPPED_SHARE:
            raise _DoubtError("too few of its objects could be skipped")

        try:
            targets = self._targets(cut, options, edited)
            idle = find_idle_siblings(self._root, cut, targets, skipped)
            last = plan(replace(options, targets=targets, idle=idle, evaluates_all=True))
        except (FallbackError, PlanFailedError) as exc:
            if self._root.binary.interrupts:
                raise
            raise _DoubtError("the plan of some entries failed") from exc
        if reason := self._find_doubt(cut, loops, last):
            self._root.runs.end(last.run)
            raise _DoubtError(reason)
        return replace(last, options=options, plan=_with_skipped(last.plan, skipped))

    def _is_mostly_edited(self, cut: Cut) -> bool:
        """Return whether too few objects lie outside the edited units to be worth a probe."""
        if self._find_size_reason(cut.keep):
            return False
        reader_of, sizes = self._loops.reader_of, self._root.state.block_sizes
        edited = self._swept.union(map(reader_of, self._find_rewritten(cut.keep)))
        others = _count_objects((node for node in cut.keep if reader_of(node) not in edited), sizes)
        return others <= _count_objects(cut.keep, sizes) * _MIN_SKIPPED_SHARE

    def _find_size_reason(self, planned: Iterable[Node]) -> str | None:
        if not is_huge(planned, self._root.state.block_sizes):
            return f"it has fewer than {_MIN_OBJECTS:,} objects"
        return None

    def _find_loops(self, planned: Collection[Node]) -> list[Loop]:
        """Return the loops among some blocks. This may run Terraform for their table."""
        resources = [node for node in planned if node.kind == "resource"]
        units = []
        for unit in sorted(
            filter(self._loops.repetition, set(map(self._loops.reader_of, resources)))
        ):
            if obstacle := self._inputs.find_obstacle(unit):
                self._reasons[unit] = obstacle
            else:
                units.append(unit)
        if units:
            self._table.evaluate(self._loops.closure(resources), with_entries=units)

        loops = []
        for unit in units:
            if loop := self._inputs.describe(unit):
                loops.append(loop)
            else:
                self._reasons[unit] = "its entries could not be evaluated, or a key needs escaping"
        return loops

    def _list_stored(self) -> dict[Node, list[str]]:
        """Return the addresses of the stored objects, by unit."""
        stored = defaultdict(list)
        for row in self._root.state.call("list_resources", slice=self._root.state.slice_name):
            stored[self._loops.reader_of(node_of(row["address"]))].append(row["address"])
        return stored

    def _choose(
        self, cut: Cut, loops: list[Loop], stored: Mapping[Node, list[str]]
    ) -> dict[Node, set[str]]:
        """Fill `_omitted`, and return the other instances of those units, also removed ones."""
        entries = {address: entry for loop in loops for address, entry in loop.entries.items()}
        instances = {
            loop.unit: loop.instances.union(map(unit_instance, stored.get(loop.unit, ())))
            for loop in loops
        }
        digests = {address: entry.digest for address, entry in entries.items()}
        unmatched = self._receipts.find_reasons(digests)
        self._swept = {loop.unit for loop in loops if _is_swept(loop, unmatched)}
        cached = digests.keys() - unmatched.keys() - self._named
        # Such entries would cause a doubt after the probe, and so a second probe.
        cached -= find_readers_of_new_keys(self._loops, loops, stored)
        cached -= self._find_readers_of_new_data(loops, cached)

        uncached = set().union(*instances.values()) - cached
        cached -= find_likely_affected(
            self._loops, {each: entries[each] for each in cached}, uncached
        )

        edited = {}
        for unit, own in instances.items():
            if reason := self._find_target_problem(cut, unit, own - cached, len(own)):
                self._reasons[unit] = reason
            else:
                edited[unit] = own - cached

        sizes = {loop.unit: len(loop.instances) for loop in loops}
        costs = ProbeCosts(self._root, self._loops, cut.keep, sizes)
        targeted = {unit: len(own) for unit, own in edited.items()}
        for unit, readers in costs.find_costly(targeted).items():
            self._reasons[unit] = f"that would slow down the {readers} instances that read it"
            del edited[unit]
        self._omitted = {unit: instances[unit] & cached for unit in edited}
        return edited

    def _find_readers_of_new_data(self, loops: list[Loop], cached: set[str]) -> set[str]:
        """Return the entries for which the previous round has shown new values of data sources."""
        if not (self.previous and self.previous.cut):
            return set()
        planned, state = self.previous.cut.keep, self.previous.plan.state
        with_data: dict[str, bytes] = {}
        for loop in loops:
            if all(node in planned for node, _ in loop.data_reads):
                with_data |= _with_data(loop, cached & loop.entries.keys(), state)
        return with_data.keys() - self._receipts.find_marked(with_data)

    def _find_target_problem(self, cut: Cut, unit: Node, edited: set[str], size: int) -> str | None:
        """Return why a unit must be probed whole, instead of only its `edited` instances."""
        configuration, reader_of = self._root.configuration, self._loops.reader_of
        if len(edited) == size:
            return "none has a cached result, or an input outside its for_each was edited"
        if len(edited) > min(size / 2, _MAX_TARGETS):
            return "so many of them have no cached result"
        has_odd_key = any(self._spell(address) != address for address in edited)
        if has_odd_key or show(unit) in edited | self._named:
            return "one of its objects has no key that kl can target"
        if any(reader_of(node) == unit and node not in configuration for node in cut.writes):
            return "one of its blocks was deleted"

        for reader, _ in self._root.dependents.of(unit) if unit.key else ():
            triggers = (each.key for item in configuration.items(reader) for each in item.triggers)
            if reader in cut.keep and unit.key in triggers:
                return f"{show(reader)} has it in replace_triggered_by"
        if not unit.key:
            outside = {node for node in cut.keep if reader_of(node) != unit}
            if unit in map(reader_of, find_keyed_data(self._root, outside)):
                return "its outputs pass on the values of a data source"
        return None

    def _targets(
        self, cut: Cut, options: RoundOptions, edited: Mapping[Node, set[str]]
    ) -> list[str]:
        """Return the targets of -skip-reverts, or else all units, without the omitted entries."""
        units = {self._loops.reader_of(node) for node in cut.keep | cut.writes if node.is_object}
        omitted = set().union(*self._omitted.values())
        given = options.targets or map(show, units)
        targets = {target for target in given if unit_instance(target) not in omitted}
        for unit, instances in edited.items():
            targets.add(no_instance(unit))
            if show(unit) in targets:
                targets = (targets - {show(unit)}) | instances
        return sorted(targets)

    def _find_doubt(self, cut: Cut, loops: list[Loop], last: Round) -> str | None:
        """Return why the full probe might have another result than this one."""
        if dropped := set(filter(is_root_output, cut.writes)) - last.plan.evaluated:
            return f"targets would drop {show(min(dropped))}"
        if self._were_files_written():
            return "a file was written during the plan"
        effects = Effects(self._loops, last)
        with_data: dict[str, bytes] = {}
        for loop in loops:
            omitted = self._omitted.get(loop.unit, set())
            if reached := omitted - effects.unaffected(loop):
                return f"a change may reach {min(reached)}"
            with_data |= _with_data(loop, omitted, last.plan.state)
        if outdated := with_data.keys() - self._receipts.find_marked(with_data):
            return f"a data source that {min(outdated)} reads has new values"
        return None

    def _were_files_written(self) -> bool:
        """Return whether the table, the hashes and the plan may have seen different files."""
        users = self._receipts.fingerprints.users_of_written_files()
        return bool(users) or self._computed_files.were_written()

    def _list_omitted(self, cut: Cut, stored: Mapping[Node, list[str]]) -> set[str]:
        """Return the stored objects of the omitted entries."""
        resources = {node for node in cut.keep if node.kind == "resource"}
        return {
            address
            for unit, omitted in self._omitted.items()
            for address in stored.get(unit, ())
            if node_of(address) in resources and unit_instance(address) in omitted
        }

    def _spell(self, address: str) -> str:
        """Return the instance of an address's unit as the table spells it, or else the unit."""
        unit, key = self._loops.reader_of(node_of(address)), first_key(address)
        return show(unit) if key is None else instance_address(unit, key)

    def _show(self, read: AttributeRead) -> str:
        """Return a read in the form that kl.record_receipts takes."""
        address = show(read.block)
        if read.instance:
            address = read.instance + address.removeprefix(show(self._loops.reader_of(read.block)))
        return f"{address} {read.attribute}"


def is_huge(planned: Iterable[Node], sizes: Mapping[str, int]) -> bool:
    """Return whether a plan of some blocks has enough objects to use the receipts of entries."""
    return _count_objects(planned, sizes) >= _MIN_OBJECTS


def _count_objects(planned: Iterable[Node], sizes: Mapping[str, int]) -> int:
    return sum(sizes.get(show(node), 1) for node in planned if node.is_object)


def _is_swept(loop: Loop, unmatched: Mapping[str, Reason]) -> bool:
    """Return whether most entries of a loop were edited.

    If all have new inputs, the cause may be a shared value that changes only one instance.
    """
    edited = sum(unmatched.get(address) is Reason.INPUT for address in loop.entries)
    return len(loop.instances) / 2 < edited < len(loop.entries)


def _with_skipped(plan: Plan, skipped: set[str]) -> Plan:
    """List the skipped objects as unchanged, so that the final plan refreshes unread ones."""
    evaluated = {*plan.evaluated, *map(node_of, skipped)}
    return replace(plan, instances=plan.instances | skipped, evaluated=evaluated)


def _with_data(loop: Loop, addresses: Iterable[str], state: PriorState) -> dict[str, bytes]:
    """Return the digests of the second receipts, which include the values of data sources."""
    values = [state.digest(*read) for read in loop.data_reads]
    if not values:
        return {}
    return {address: with_values(loop.entries[address].digest, values) for address in addresses}
