"""After a refresh, plan the blocks that have findings, so that the server can classify them.

sql/functions/drift/sort_findings.sql has the rule. It chooses the objects and their values, judges
the plans, and keeps a digest of their inputs. A block is planned again only if that digest differs.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cache, cached_property
from typing import Any, Self

from msgspec import Raw, Struct
from msgspec.structs import replace

from pyengine.client.configuration.files.fingerprints import Fingerprints, with_values
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.caching.receipts import locked_providers, surroundings_of
from pyengine.client.refreshing.configured.drifted_blocks import (
    NoPlanError,
    plan_from,
    present_blocks,
)
from pyengine.client.refreshing.configured.mirrored_module import MirroredModule, Overrides
from pyengine.client.refreshing.drift_inputs import find_doubt
from pyengine.client.refreshing.summary import RefreshTarget
from pyengine.client.reporter import Reporter
from pyengine.client.roots.discovering.mirrored import doubtful_variables
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.prior_state import PriorState
from pyengine.refresh.result import Change, Result
from pyengine.text.wording import listed


class _ToPlan(Struct):
    """A row of kl.findings_to_plan."""

    address: str
    reading: int
    live: dict[str, Raw] | None
    earlier: dict[str, Raw]
    inputs: str | None
    stored_digest: str | None


class _Sorted(Struct):
    """A row of kl.sort_findings."""

    address: str
    kind: str
    needs_second_plan: bool


class _Inputs(Struct, frozen=True):
    """What decides the plan of a block."""

    # None if the inputs cannot be listed.
    digest: str | None
    reads_data: bool = False

    def for_object(self, row: _ToPlan) -> Self:
        """Return the inputs of one instance, which include its stored values."""
        if self.digest is None:
            return self
        stored = (row.stored_digest or "").encode()
        return replace(self, digest=with_values(self.digest.encode(), [stored]).hex())


def sort_findings(
    reporter: Reporter,
    module: MirroredModule,
    flags: Sequence[str],
    target: RefreshTarget,
    result: Result,
) -> None:
    """Sort the open findings, and give the changes in `result` their new kinds.

    A failure is a notice, because the refresh itself is done, and the findings keep their kinds.
    """
    try:
        kinds = _Sorting(reporter, module, flags, target).run()
    except Exception as exc:  # noqa: BLE001 - the webhook must still hear of the drift
        reporter.notice(f"cannot plan the drift of {target.state}: {exc}")
        return
    result.changes = [
        replace(change, kind=kinds[change.address]) if _is_sorted(change, kinds) else change
        for change in result.changes
    ]


def _is_sorted(change: Change, kinds: Mapping[str, str]) -> bool:
    """Return whether the plans have decided on the kind of a change."""
    if change.deposed or change.address not in kinds:
        return False
    return change.kind in ("changed", "tolerated") or (
        change.kind == "computed" and kinds[change.address] == "changed"
    )


class _Sorting:
    def __init__(
        self,
        reporter: Reporter,
        module: MirroredModule,
        flags: Sequence[str],
        target: RefreshTarget,
    ) -> None:
        self._reporter, self._module, self._target = reporter, module, target
        self._flags = flags
        self._all_flags = terraform_flags.collect("plan", flags)
        # The blocks that have findings.
        self._drifted: frozenset[Node] = frozenset()
        # The argument `plans` of kl.sort_findings.
        self._plans: dict[str, dict[str, Any]] = {}
        # The objects that cannot be planned, by the message that says why.
        self._unplanned: dict[str, list[str]] = defaultdict(list)

    def run(self) -> dict[str, str]:
        """Return the kind of each object that was planned."""
        rows = self._target.call(list[_ToPlan], "findings_to_plan")
        if not rows:
            return {}
        self._drifted = present_blocks(self._module, {node_of(row.address) for row in rows})
        wanted = self._choose(rows)
        self._plan("from_live", {row.address: row.live for row in wanted if row.live is not None})
        first = self._send([row.address for row in wanted])

        left = {row.address for row in first if row.needs_second_plan}
        self._plan(
            "from_earlier", {row.address: row.earlier for row in wanted if row.address in left}
        )
        second = self._send(sorted(left))

        kinds = {row.address: row.kind for row in (*first, *second)}
        for message, addresses in self._unplanned.items():
            # An object with only computed changes has no drift that the notice could refer to.
            if drifted := [address for address in addresses if kinds.get(address) != "settled"]:
                self._reporter.notice(f"cannot plan the drift of {listed(drifted)}: {message}")
        return kinds

    def _choose(self, rows: Sequence[_ToPlan]) -> list[_ToPlan]:
        """Return the objects whose last plan no longer holds, and begin their entries."""
        inputs_of, doubt_of = cache(self._read_inputs), cache(self._find_doubt)
        wanted = []
        for row in rows:
            block = node_of(row.address)
            inputs = inputs_of(block).for_object(row)
            if inputs.digest is not None and inputs.digest == row.inputs:
                continue
            wanted.append(row)
            self._plans[row.address] = {
                "reading": row.reading,
                "inputs": inputs.digest,
                "reads_data": inputs.reads_data,
            }
            if doubt := doubt_of(block):
                self._give_up([row.address], NoPlanError(doubt))
        return wanted

    def _find_doubt(self, stored: Node) -> str | None:
        for block in present_blocks(self._module, [stored]):
            if doubt := find_doubt(self._module.configuration, self._all_flags, block):
                return doubt
        return None

    def _read_inputs(self, block: Node) -> _Inputs:
        """Hash the configuration of a block, and the stored values that it reads.

        The same goes for its dependencies with findings, because those are planned with it.
        """
        configuration = self._module.configuration
        if block not in configuration:
            return _Inputs(None)
        needed, reads_data = configuration.closure([block]), False
        # A value for a missing variable may give a dependency other keys than its stored ones.
        parts = [variable.key.encode() for variable in sorted(needed & self._unknown)]
        for planned in sorted({block} | self._drifted & needed):
            fingerprint = self._fingerprints.of(planned)
            if fingerprint.volatile:
                return _Inputs(None)
            parts.append(fingerprint.digest)
            parts += [self._state.digest(*read) for read in fingerprint.reads]
            reads_data = reads_data or any(node.kind == "data" for node, _ in fingerprint.reads)
        return _Inputs(with_values(b"", parts).hex(), reads_data)

    @cached_property
    def _unknown(self) -> set[Node]:
        """Return the variables that this job may lack. Only dependencies of planned blocks do."""
        configuration = self._module.configuration
        needed = configuration.closure(self._drifted, order=True)
        needed -= configuration.closure(configuration.nodes("provider"))
        return set(doubtful_variables(configuration, self._all_flags, needed))

    @cached_property
    def _fingerprints(self) -> Fingerprints:
        module = self._module
        surroundings = surroundings_of(
            module.binary, self._target.slice, (), locked_providers(module.locked_in)
        )
        variables = Variables(module.directory, self._all_flags)
        return Fingerprints(module.configuration, module.statements, variables, surroundings)

    @cached_property
    def _state(self) -> PriorState:
        return PriorState.from_documents(self._module.pull())

    def _plan(self, name: str, starts: Overrides) -> None:
        """Plan some objects from the given values, and add the results to their entries."""
        starts = {
            address: values
            for address, values in starts.items()
            if "problem" not in self._plans[address]
        }
        waiting: list[Overrides] = [starts] if starts else []
        while waiting:
            together = waiting.pop()
            try:
                planned = plan_from(
                    self._module, together, self._drifted, self._flags, self._unknown
                )
            except NoPlanError as exc:
                waiting += self._divide(together, exc)
                continue
            for address, change in planned.items():
                is_lost = name == "from_live" and change.is_replaced
                self._plans[address][name] = None if is_lost else change.values
                self._plans[address][f"changes_{name}"] = change.has_change

    def _divide(self, together: Overrides, error: NoPlanError) -> list[Overrides]:
        """Give up the objects that a failure is about, and return the plans for the others."""
        blamed = [address for address in together if self._needs(node_of(address), error.failed)]
        if not blamed and len(apart := _by_block(together)) > 1:
            return apart  # one block must not hold up the others
        blamed = blamed or list(together)
        self._give_up(blamed, error)
        others = {address: together[address] for address in together.keys() - blamed}
        return [others] if others else []

    def _needs(self, stored: Node, nodes: frozenset[Node]) -> bool:
        blocks = present_blocks(self._module, [stored])
        return not nodes.isdisjoint(self._module.configuration.closure(blocks, order=True))

    def _give_up(self, addresses: list[str], error: NoPlanError) -> None:
        self._unplanned[error.message] += addresses
        for address in addresses:
            self._plans[address]["problem"] = error.reason

    def _send(self, addresses: Sequence[str]) -> list[_Sorted]:
        if not addresses:
            return []
        plans = {address: self._plans[address] for address in addresses}
        return self._target.call(list[_Sorted], "sort_findings", plans=plans)


def _by_block(starts: Overrides) -> list[Overrides]:
    groups: dict[Node, dict[str, Mapping[str, Raw]]] = defaultdict(dict)
    for address, attributes in starts.items():
        groups[node_of(address)][address] = attributes
    return list(groups.values())
