"""Choose the scope of `-changed`, and widen it until nothing outside it can change.

The result has the same resource and output changes as `terraform plan -refresh=false`.
"""

from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec import Struct

from cli.configuration.addresses import Node, addresses, is_root_output, parse_target, show
from cli.configuration.cut import Cut, Scope, cut
from cli.configuration.items import FallbackError
from cli.configuration.variables import Variables
from cli.output import print_notice
from cli.planning.changed import report
from cli.planning.changed.reasons import PlanCause, Reason
from cli.planning.changed.receipts import Receipts, find_full_plan_reason
from cli.planning.dependents import find_impacts
from cli.planning.orphans import Orphans
from cli.planning.remote_state import bookkeeping
from cli.planning.request import FULL_BY_CHOICE, Request
from cli.planning.root_module import RootModule
from cli.planning.rounds import Round
from cli.planning.scratch_checks import find_other_provider
from cli.terraform import flags as terraform_flags
from pyengine.errors import KilolockError

_CHEAP: Final = 300  # instances that cost less than one more round
_LARGE: Final = 1000  # blocks; beyond that, cutting away less than half is not worth a slice
# Their values change with every edit of a function.
_READ_CODE: Final = ("data.archive_file.", "data.external.")
_DOWNSTREAM: Final = PlanCause(Reason.DOWNSTREAM)
_MOST_ROUNDS: Final = 6


class Outline(Struct, frozen=True):
    """The result of kl.state_outline."""

    version_no: int
    may_write: bool
    has_receipts: bool
    outputs: list[str]
    instances: dict[str, int]
    deleted: list[str]


class ChangedScope:
    """See `planner.Strategy`. `causes` says why each block is in the scope."""

    def __init__(self, root: RootModule, variables: Variables, request: Request) -> None:
        """Choose the first scope."""
        if terraform_flags.is_on(request.flags, "-refresh") and not request.full:
            raise KilolockError(
                "invalid_request", "-changed does not refresh; run kl refresh first, or a full plan"
            )
        self.root, self._variables, self._request = root, variables, request
        self.flags = [*request.flags] if request.full else [*request.flags, "-refresh=false"]
        self.held: set[Node] = set()
        self.causes: dict[Node, PlanCause] = {}
        self.outline = self._read_outline()
        self.orphans = Orphans(root)
        self._rounds = 0
        if not self.outline.may_write:
            self.flags.insert(0, "-lock=false")  # a lock needs state:write
        self._full = self.orphans.unknown or find_full_plan_reason(
            root.configuration, variables, root.binary
        )
        if root.state.has_slice_token:
            self._full = "the token is limited to a slice"
        if request.full:
            self._full = FULL_BY_CHOICE
        self._receipts = None if self._full else Receipts(root, variables)
        if self._receipts:
            self._choose(self._receipts)

    def _choose(self, receipts: Receipts) -> None:
        """Fill `causes` for the first round, or set the reason for a full plan.

        The scope has the blocks without a receipt, the volatile ones, and those in -replace.
        Their readers, direct or not, join at once if they have few instances, which saves a second
        round. Otherwise `revise` adds only those readers that the plan turns out to affect.
        """
        missing = receipts.missing() if self.outline.version_no else None
        if missing is None or (missing and not self.outline.has_receipts):
            self._full = "this is the first plan, or all receipts have expired"
            return
        self.causes = missing | {
            n: PlanCause(Reason.VOLATILE, r) for n, r in receipts.volatile.items()
        }
        for address in terraform_flags.values(self.flags, "-replace"):
            self._add([parse_target(address, "-replace").node], PlanCause(Reason.REPLACE))
        # A reader of a data source has a receipt for its values, so it seldom needs a second round.
        start = [
            n
            for n in self.causes
            if n in missing or n.kind != "data" or n.key.startswith(_READ_CODE)
        ]
        downstream, cost = [], 0
        for node in self.root.readers.reach(start, through_resources=True):
            downstream.append(node)
            cost += self.outline.instances.get(show(node), 1) if node.is_object else 0
            if cost > _CHEAP:
                nearest = self.root.readers.reach(start)
                downstream = [node for node in nearest if not node.is_object]
                break
        self._add(downstream, _DOWNSTREAM)

    def cut(self) -> Cut:
        """Cut to the blocks that have a reason, and to the objects that only the state has."""
        configuration, orphans = self.root.configuration, self.orphans
        size = sum(node.is_object for node in self.causes)
        if self._full or not self._receipts:
            raise FallbackError(self._full)
        if size > max(_LARGE, len(configuration.objects) // 2):
            raise FallbackError("most blocks must be planned")
        if self._rounds >= _MOST_ROUNDS:
            raise FallbackError("the scope keeps changing")
        outputs = {Node("", address) for address in self.outline.outputs}
        removed = orphans.all | outputs.difference(configuration.root("output"))
        # The former dependents of a deleted resource decide the order of its destruction.
        users = {node for node in orphans.dependents(orphans.deleted) if node in configuration}
        also = orphans.providers(removed) | users
        scope = Scope(
            frozenset(self.causes),
            frozenset(removed),
            frozenset(also),
            sources=orphans.sources(removed),
        )
        return cut(configuration, self.root.statements, scope)

    def targets(self, *, native: bool) -> list[str]:  # noqa: ARG002
        """Return none: the fallback is the full plan."""
        return []

    def revise(self, last: Round) -> bool:
        """Widen the scope by the blocks that read a value which this plan changes.

        A data source with new values, or a colleague's write during the plan, can widen it, too.
        Returns whether Terraform must plan again. If not, the plan is final and its receipts are
        stored.
        """
        self._rounds += 1
        receipts = self._receipts
        if receipts is None:
            return False
        before, self.outline = self.outline, self._read_outline()
        has_moved = before.version_no != self.outline.version_no
        if last.cut:
            more = self._affected(receipts, last)
            if self.outline.version_no:
                unproven = receipts.missing_for_data(last.plan.state)
                more |= dict.fromkeys(unproven, PlanCause(Reason.DATA))
            known = self.orphans.all
            if has_moved:
                more |= receipts.missing()
                self.orphans = Orphans(self.root)
            self.causes |= {n: more[n] for n in more if self.causes.get(n) == _DOWNSTREAM}
            more = {node: cause for node, cause in more.items() if node not in last.cut.keep}
            self.causes |= more
            downstream = self.root.readers.reach(more, through_resources=True)
            self._add(downstream, _DOWNSTREAM)
            if more or self.orphans.all - known or self.outline.outputs != before.outputs:
                return True
            if self._request.will_apply and last.needs_apply and not self._narrow(last, last.cut):
                return True
        if has_moved:
            print_notice("no receipts were stored, because the state changed during the plan")
        else:
            self.record(last)
        return False

    def notices(self, last: Round) -> list[str]:
        """Return the summary and the warnings, and with -explain why each block was planned."""
        return list(report.notices(self, last, explain=self._request.explain))

    def failure_notices(self) -> list[str]:
        """Return none: the full plan would fail in the same way."""
        return []

    def objection(self, last: Round) -> str | None:
        """Object to destroying resources whose block is missing, unless the user allows it."""
        return None if self._request.allow_removed else report.find_objection(self, last)

    def verify(self, last: Round) -> bool:
        """Return whether the plan equals the full plan, and drop contradicted receipts."""
        return report.verify(self, last)

    def record(self, last: Round) -> None:
        """Store receipts for the planned blocks that neither change nor read a changing value."""
        receipts, configuration = self._receipts, self.root.configuration
        if not (receipts and self.outline.may_write and self.outline.version_no):
            return
        directories = {configuration.module(module) for module in configuration.modules}
        if self._variables.was_edited() or any(directory.was_edited() for directory in directories):
            print_notice("no receipts were stored, because a file changed during the plan")
            return
        objects = [] if last.cut else configuration.objects  # a native round has checked its own
        if reason := find_other_provider(configuration, last.plan, objects):
            print_notice(f"no receipts were stored, because {reason}")
            return
        unsettled = self.root.statements.connected(change.node for change in last.plan.changes)
        unsettled.update(self._affected(receipts, last), last.outdated)
        planned = last.cut.keep if last.cut else receipts.digests.keys()
        with bookkeeping("store the receipts of this plan"):
            receipts.record(planned - unsettled, last.plan.state, self.outline.version_no)

    def has_state_changed(self) -> bool:
        """Return whether the state was written since the last round."""
        return self._read_outline().version_no != self.outline.version_no

    def _affected(self, receipts: Receipts, last: Round) -> dict[Node, PlanCause]:
        """Return the blocks whose receipts say nothing about this plan."""
        readers = self.root.readers
        # Readers have receipts for the values of these data sources, but not of computing ones.
        read = {node for node in receipts.volatile if node.kind == "data"}
        impacts = find_impacts(readers, last.plan.changes, read)
        found = {
            node: PlanCause(Reason.AFFECTED, impact.reason) for node, impact in impacts.items()
        }
        for node in [node for node in found if node.kind == "import"]:
            found[self.root.statements.ends[node]["to"]] = found[node]
        written = receipts.fingerprints.readers_of_written_files()
        for node in (*written, *readers.reach(written)):
            found[node] = PlanCause(Reason.WRITTEN_FILE)
        return {node: cause for node, cause in found.items() if node in receipts.digests}

    def _narrow(self, last: Round, chosen: Cut) -> bool:
        """Shrink the slice of the final plan, so that its apply blocks fewer colleagues.

        The plan needed every block of the cut. The apply reserves for writing only the blocks that
        change, and for reading only their dependencies. Returns False if a colleague has written to
        the slice since the plan, which must then be repeated.
        """
        configuration, statements = self.root.configuration, self.root.statements
        writes = statements.connected([*(c.node for c in last.plan.changes), *last.outdated])
        blocks = [node for node in writes if node in configuration and not is_root_output(node)]
        needed = configuration.closure([*blocks, *self.orphans.providers(writes)])
        reads = {node for node in needed if node.is_object}
        writes.update(filter(last.plan.state.is_new, reads))
        # An output that this plan does not change may change together with a colleague's apply.
        writes |= {
            output
            for output in filter(is_root_output, chosen.keep)
            if not configuration.closure([output]).isdisjoint(writes)
        }
        everything = chosen.writes | chosen.reads | chosen.seen
        return bool(
            self.root.state.call(
                "narrow_slice",
                slice=last.run.name,
                writes=addresses(writes & everything),
                reads=addresses(reads & everything - writes),
            )
        )

    def _add(self, nodes: Iterable[Node], cause: PlanCause) -> None:
        blocks = self._receipts.digests if self._receipts else {}
        self.causes = {node: cause for node in nodes if node in blocks} | self.causes

    def _read_outline(self) -> Outline:
        found = self.root.state.call("state_outline", slice=self.root.state.slice_name)
        return msgspec.convert(found, Outline)
