"""Choose the scope of `-changed`, and widen it until nothing outside it can change.

Without a refresh, the result has the same changes as `terraform plan -refresh=false`. With one, the
planned blocks and their readers have the same changes as in `terraform plan`.
"""

from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from cli.configuration.addresses import Node, addresses, is_root_output, node_of, parse_target, show
from cli.configuration.cut import Cut, Scope, cut
from cli.configuration.items import FallbackError
from cli.configuration.variables import Variables
from cli.output import print_notice
from cli.planning import accounts
from cli.planning.changed import report
from cli.planning.changed.drift import Drift, find_drift, find_read_drift, find_refreshed
from cli.planning.changed.outline import Outline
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

_CHEAP: Final = 300  # instances that cost less than one more round
_CHEAP_TO_REFRESH: Final = 10  # the same, if each of them takes requests to a cloud
_LARGE: Final = 1000  # blocks; beyond that, cutting away less than half is not worth a slice
# Their values change with every edit of a function.
_READ_CODE: Final = ("data.archive_file.", "data.external.")
_DOWNSTREAM: Final = PlanCause(Reason.DOWNSTREAM)
_FRUGAL_ROUNDS: Final = 3
_MOST_ROUNDS: Final = 6


class ChangedScope:
    """See `planner.Strategy`. `causes` says why each block is in the scope."""

    def __init__(self, root: RootModule, variables: Variables, request: Request) -> None:
        """Choose the first scope."""
        self.root, self._variables, self._request = root, variables, request
        self.flags, self.refreshes = request.plan_flags, request.refreshes
        self.held: set[Node] = set()
        self.causes: dict[Node, PlanCause] = {}
        # The unedited blocks that are not planned, because another run is changing them.
        self.left_to_others: set[Node] = set()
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
        self._receipts = None if self._full else Receipts(root, variables, refreshes=self.refreshes)
        if self._receipts:
            self._choose(self._receipts)

    def _choose(self, receipts: Receipts) -> None:
        """Fill `causes` for the first round, or set the reason for a full plan.

        The scope has the blocks without a receipt, the volatile ones, those in -replace, and those
        that a review lists.
        """
        missing = self._without_applying(receipts.missing()) if self.outline.version_no else None
        if missing is None or (missing and not self.outline.has_receipts):
            self._full = "this is the first plan, or all cached results have expired"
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
        if self.refreshes:
            self._add_readers_to_refresh(start)
        else:
            self._add_readers(start)
        self._add(self._request.reviewed, PlanCause(Reason.REVIEWED))

    def _without_applying(self, missing: dict[Node, PlanCause]) -> dict[Node, PlanCause]:
        """Leave out the blocks that lack only a reading, while a colleague's apply changes them.

        That apply has ended their readings. Planning them would wait for its lock, and then revert
        its change. With -recursive, a plan speaks for the whole root, so it leaves nothing out.
        """
        if self._request.is_recursive:
            return missing
        unread = {node for node, cause in missing.items() if cause.reason is Reason.UNREAD}
        left = unread.intersection(map(node_of, self.outline.applying))
        self.left_to_others |= left
        return {node: cause for node, cause in missing.items() if node not in left}

    def _add_readers(self, start: Collection[Node]) -> None:
        """Add the readers, direct or not, if they have few instances. That saves a round.

        Otherwise `revise` adds only those readers that the plan turns out to affect.
        """
        downstream, cost = [], 0
        for node in self.root.readers.reach(start, through_resources=True):
            downstream.append(node)
            cost += self._count_instances([node])
            if cost > _CHEAP:
                nearest = self.root.readers.reach(start)
                downstream = [node for node in nearest if not node.is_object]
                break
        self._add(downstream, _DOWNSTREAM)

    def _add_readers_to_refresh(self, start: Collection[Node]) -> None:
        """Like `_add_readers`, but also count the readers' dependencies, which are refreshed."""
        if self._request.reviewed:
            return  # a reader that the review did not read could bring drift that nobody reviewed
        configuration, readers = self.root.configuration, self.root.readers
        planned = configuration.closure(self.causes)
        downstream, needed = [], set(planned)
        for node in readers.reach(start, through_resources=True):
            downstream.append(node)
            configuration.add_needs(needed, [node])
            if self._count_instances(needed - planned) > _CHEAP_TO_REFRESH:
                # An output that needs no further object costs nothing.
                outputs = filter(is_root_output, readers.reach(start))
                downstream = [
                    output
                    for output in outputs
                    if not self._count_instances(configuration.closure([output]) - planned)
                ]
                break
        # These readers only save a round, which is not worth a conflict with a colleague's apply.
        if locked := set(map(node_of, self.outline.applying)) - planned:
            downstream = [n for n in downstream if locked.isdisjoint(configuration.closure([n]))]
        self._add(downstream, _DOWNSTREAM)

    def _count_instances(self, nodes: Iterable[Node]) -> int:
        return sum(self.outline.instances.get(show(node), 1) for node in nodes if node.is_object)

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

        Drift, a data source with new values, or a colleague's write can widen it, too.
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
            more = self._affected(receipts, last, self._refreshed(last))
            if self.outline.version_no:
                unproven = self._without_applying(receipts.missing_for_data(last.plan.state))
                more |= dict.fromkeys(unproven, PlanCause(Reason.DATA))
            known = self.orphans.all
            if has_moved:
                more |= self._without_applying(receipts.missing())
                self.orphans = Orphans(self.root)
            self.causes |= {n: more[n] for n in more if self.causes.get(n) == _DOWNSTREAM}
            more = {node: cause for node, cause in more.items() if node not in last.cut.keep}
            self.causes |= more
            # If the changes keep spreading, taking all readers is cheaper than further rounds.
            if self.refreshes and self._rounds < _FRUGAL_ROUNDS:
                self._add_readers_to_refresh(more)
            else:
                self._add(self.root.readers.reach(more, through_resources=True), _DOWNSTREAM)
            if more or self.orphans.all - known or self.outline.outputs != before.outputs:
                return True
            if self._request.will_apply and not self._narrow(receipts, last, last.cut):
                return True
        if has_moved:
            self._forget_pending_drift(receipts, last)
            print_notice("no results were cached, because the state changed during the plan")
        else:
            self.record(last)
        return False

    def notices(self, last: Round) -> list[str]:
        """Return the summary and the warnings, and with -explain why each block was planned."""
        return list(report.notices(self, last, self._request))

    def failure_notices(self) -> list[str]:
        """Return none: the full plan would fail in the same way."""
        return []

    def objection(self, last: Round) -> str | None:
        """Object to unannounced destruction, an unproven empty plan, and the wrong account."""
        request = self._request
        if not request.allow_removed and (objection := report.find_objection(self, last)):
            return objection
        if not last.needs_apply and (left_out := report.name_left_out(self, last)):
            return left_out  # that run may be dead, and this plan meant to undo its change
        # With -recursive, the wrong account is one of the guards that stop a root.
        return None if request.is_recursive else self.find_wrong_account(last)

    def find_wrong_account(self, last: Round) -> str | None:
        """Return why the credentials are probably for another account. This may read objects."""
        return accounts.find_wrong_account(self.root, last, self._request)

    def drift_to_store(self, last: Round) -> set[Node]:
        """Return the blocks that an apply stores although the plan has no change for them."""
        if not self.refreshes:
            return set()
        state = last.plan.state
        lost = {node for node, _ in state.lost_objects()}
        drifted = set(find_drift(state))
        if last.cut is None:
            return drifted
        # Colleagues share the dependencies, and the blocks that only happen to be planned.
        edited = {node for node, cause in self.causes.items() if cause.reason is Reason.INPUT}
        changing = [c.node for c in last.plan.changes if c.node in self.root.configuration]
        return lost | (drifted & edited) - self.root.configuration.closure(changing)

    def verify(self, last: Round) -> bool:
        """Return whether the plan equals the full plan, and drop contradicted receipts."""
        return report.verify(self, last)

    def record(self, last: Round) -> None:
        """Store receipts for the planned blocks that neither change nor read a changing value."""
        receipts, configuration = self._receipts, self.root.configuration
        if not (receipts and self.outline.may_write and self.outline.version_no):
            return
        pending_drift = self._forget_pending_drift(receipts, last)
        directories = {configuration.module(module) for module in configuration.modules}
        if self._variables.was_edited() or any(directory.was_edited() for directory in directories):
            print_notice("no results were cached, because a file changed during the plan")
            return
        objects = [] if last.cut else configuration.objects  # a native round has checked its own
        if reason := find_other_provider(configuration, last.plan, objects):
            print_notice(f"no results were cached, because {reason}")
            return
        unsettled = self.root.statements.connected(change.node for change in last.plan.changes)
        unsettled.update(self._affected(receipts, last), last.outdated, pending_drift)
        planned = last.cut.keep if last.cut else receipts.digests.keys()
        with bookkeeping("cache the results of this plan"):
            receipts.record(planned - unsettled, last.plan.state, self.outline.version_no)

    def _forget_pending_drift(self, receipts: Receipts, last: Round) -> set[Node]:
        """End the readings of the drifted blocks on which a change rests, and return the blocks.

        Otherwise their earlier receipts would hide that change from the next plan.
        """
        drift = find_drift(last.plan.state) if self.refreshes and self.outline.may_write else {}
        if not drift:
            return set()
        changing = {change.node for change in last.plan.changes}
        readers = changing.intersection([*receipts.digests, *receipts.volatile])
        pending = find_read_drift(receipts.fingerprints, readers, drift) | (changing & drift.keys())
        if pending:
            with bookkeeping("record the drift that this plan has found"):
                self.root.state.call("forget_readings", blocks=addresses(pending))
        return pending

    def has_state_changed(self) -> bool:
        """Return whether the state was written since the last round."""
        return self._read_outline().version_no != self.outline.version_no

    def _refreshed(self, last: Round) -> Drift:
        """Return the attributes that the refresh has changed, even if only from null to empty."""
        return find_refreshed(last.plan.state) if self.refreshes else {}

    def _affected(
        self, receipts: Receipts, last: Round, refreshed: Drift | None = None
    ) -> dict[Node, PlanCause]:
        """Return the blocks whose receipts say nothing about this plan."""
        readers = self.root.readers
        # Readers have receipts for the values of these data sources, but not of computing ones.
        read = {node for node in receipts.volatile if node.kind == "data"}
        impacts = find_impacts(readers, last.plan.changes, read, refreshed)
        found = {
            node: PlanCause(Reason.AFFECTED, impact.reason) for node, impact in impacts.items()
        }
        for node in [node for node in found if node.kind == "import"]:
            found[self.root.statements.ends[node]["to"]] = found[node]
        written = receipts.fingerprints.readers_of_written_files()
        for node in (*written, *readers.reach(written)):
            found[node] = PlanCause(Reason.WRITTEN_FILE)
        return {node: cause for node, cause in found.items() if node in receipts.digests}

    def _narrow(self, receipts: Receipts, last: Round, chosen: Cut) -> bool:
        """Shrink the slice of the final plan, so that its apply blocks fewer colleagues.

        The plan needed every block of the cut. The apply reserves for writing only the blocks that
        change, and for reading only their dependencies. The server drops the refreshed values of
        the others. So a dependency is written, too, if a change rests on one of those values.

        Returns False if a colleague has written to the slice since the plan, which must then be
        repeated.
        """
        configuration, statements = self.root.configuration, self.root.statements
        stored = self.drift_to_store(last)
        if not (last.needs_apply or stored):
            return True
        changing = {change.node for change in last.plan.changes}
        if refreshed := self._refreshed(last):
            readers = changing.intersection([*receipts.digests, *receipts.volatile])
            stored |= find_read_drift(receipts.fingerprints, readers, refreshed)
        writes = statements.connected(changing | last.outdated | stored)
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
