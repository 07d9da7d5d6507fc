"""Choose the scope of `-changed`, and widen it until nothing outside it can change.

A volatile block, such as a data source, is planned despite any receipt.

1. The first scope has the blocks without a receipt.
2. In each round, Terraform plans a cut. If no cut is possible or worthwhile, it plans the whole
   root module.
3. If the plan affects blocks outside the cut, `revise` adds them for another round.
4. After the last round, `record` stores receipts for the unchanged blocks.

Without a refresh, the result has the same changes as `terraform plan -refresh=false`. With one, the
planned blocks and their dependents have the same changes as in `terraform plan`.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import Final

import msgspec

from pyengine._workflows.configuration.addresses import (
    Node,
    addresses,
    parse_target,
)
from pyengine._workflows.configuration.cut import Cut, Scope, cut
from pyengine._workflows.configuration.items import FallbackError
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.planning.changed import downstream, report
from pyengine._workflows.planning.changed.drift import (
    Drift,
    find_drift,
    find_read_drift,
    find_refreshed,
)
from pyengine._workflows.planning.changed.locked import LockedBlocks
from pyengine._workflows.planning.changed.narrowing import narrow_slice
from pyengine._workflows.planning.changed.outline import Outline
from pyengine._workflows.planning.changed.reasons import PlanCause, Reason
from pyengine._workflows.planning.changed.receipts import Receipts, find_full_plan_reason
from pyengine._workflows.planning.dependents import find_impacts
from pyengine._workflows.planning.guards import accounts
from pyengine._workflows.planning.guards.verdict import Guard, Objection
from pyengine._workflows.planning.orphans import Orphans
from pyengine._workflows.planning.request import FULL_BY_CHOICE, Request
from pyengine._workflows.planning.root_module import RootModule
from pyengine._workflows.planning.rounds import Coverage, Round
from pyengine._workflows.planning.scratch_checks import find_other_provider
from pyengine._workflows.planning.state_client import bookkeeping
from pyengine._workflows.terraform import flags as terraform_flags

# Planning this many instances costs less than one more round.
_CHEAP: Final = 300
# The same limit for a plan with a refresh, in which each instance takes requests to a cloud.
_CHEAP_TO_REFRESH: Final = 10
# For a scope with more blocks than this, a cut pays only if it removes at least half of all blocks.
_LARGE_SCOPE: Final = 1000
# These data sources often package source code, so their values change with every edit of it.
_READ_CODE: Final = ("data.archive_file.", "data.external.")
_DOWNSTREAM: Final = PlanCause(Reason.DOWNSTREAM)
# After this many rounds, a plan with a refresh adds all dependents, whatever they cost.
_FRUGAL_ROUNDS: Final = 3
_MOST_ROUNDS: Final = 6


class ChangedScope:
    """The `planner.Strategy` of `-changed`."""

    def __init__(self, root: RootModule, variables: Variables, request: Request) -> None:
        """Choose the first scope."""
        self.root, self._variables, self._request = root, variables, request
        self.flags, self.refreshes = request.plan_flags, request.refreshes
        self.held: set[Node] = set()  # stays empty, since any block may change
        # The scope, with the reason why each block is in it.
        self.causes: dict[Node, PlanCause] = {}
        self.outline = self._read_outline()
        self.orphans = Orphans(root)
        self._locked = LockedBlocks(root, may_leave_out=not request.is_recursive)
        self._rounds = 0
        self._takes_precautions = True
        if not self.outline.may_write:
            self.flags.insert(0, "-lock=false")  # a lock needs state:write

        self._full_plan_reason = self.orphans.unknown or find_full_plan_reason(
            root.configuration, variables, root.binary
        )
        if root.state.has_slice_token:
            self._full_plan_reason = "the token is limited to a slice"
        if request.full:
            self._full_plan_reason = FULL_BY_CHOICE
        self._receipts = (
            None if self._full_plan_reason else Receipts(root, variables, refreshes=self.refreshes)
        )
        if self._receipts:
            self._choose(self._receipts)

    def _choose(self, receipts: Receipts) -> None:
        """Fill `causes` for the first round, or set the reason for a full plan."""
        missing = receipts.missing() if self.outline.version_no else None
        if missing is None or (missing and not self.outline.has_receipts):
            self._full_plan_reason = "no results of earlier plans are cached"
            return

        volatile = {
            node: PlanCause(Reason.VOLATILE, why) for node, why in receipts.volatile.items()
        }
        self._locked.update(self.outline, self.orphans)
        self.causes = self._locked.filter(receipts, missing | volatile)
        for address in terraform_flags.values(self.flags, "-replace"):
            self._add([parse_target(address, "-replace").node], PlanCause(Reason.REPLACE))

        # Most data sources return the same values again, for which their dependents have receipts.
        likely_to_change = [
            node
            for node in self.causes
            if node in missing or node.kind != "data" or node.key.startswith(_READ_CODE)
        ]
        self._add_precautions(self._cheap_dependents(likely_to_change))
        self._add(self._request.reviewed, PlanCause(Reason.REVIEWED))

    def _cheap_dependents(self, start: Collection[Node]) -> list[Node]:
        """Return the dependents that cost less to plan now than a further round would."""
        if not self.refreshes:
            return downstream.cheap_to_plan(self.root, self.outline, start, _CHEAP)
        if self._request.reviewed:
            return []  # refreshing further blocks could bring drift that nobody has reviewed
        return downstream.cheap_to_refresh(
            self.root, self.outline, start, self.causes, _CHEAP_TO_REFRESH
        )

    def cut(self) -> Cut:
        """Cut to the scope, and to the objects that only the state has. Raises FallbackError."""
        configuration, orphans = self.root.configuration, self.orphans
        size = sum(node.is_object for node in self.causes)
        if self._full_plan_reason or not self._receipts:
            raise FallbackError(self._full_plan_reason)
        if size > max(_LARGE_SCOPE, len(configuration.objects) // 2):
            raise FallbackError("most blocks must be planned")
        if self._rounds >= _MOST_ROUNDS:
            raise FallbackError("the scope keeps changing")

        outputs = {Node("", address) for address in self.outline.outputs} - self._locked.created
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
        chosen = cut(configuration, self.root.statements, scope)
        deferred = self._locked.outputs_to_defer(self.causes, chosen.keep)
        return replace(chosen, skipped_outputs=deferred)

    def drop_precautions(self) -> bool:
        """Plan only the dependents that a round shows to be affected, from now on."""
        self._takes_precautions = False
        needed = {node: cause for node, cause in self.causes.items() if cause != _DOWNSTREAM}
        had_precautions = len(needed) < len(self.causes)
        self.causes = needed
        return had_precautions

    def targets(self, *, native: bool) -> list[str]:  # noqa: ARG002
        """Return none: the fallback is the full plan."""
        return []

    def revise(self, last: Round) -> bool:
        """Return whether Terraform must plan again. If not, store the final plan's receipts."""
        self._rounds += 1
        receipts = self._receipts
        if receipts is None:
            return False
        before = self.outline
        self.outline = self._read_outline()
        state_changed = before.version_no != self.outline.version_no

        if last.cut:
            is_wider = self._widen(receipts, last, last.cut, state_changed=state_changed)
            if is_wider or self.outline.outputs != before.outputs:
                return True
            if self._request.will_apply and not self._narrow(receipts, last, last.cut):
                return True

        if state_changed:
            self._require_refresh_of_drift(receipts, last)
            self.root.reporter.notice(
                "no results were cached, because the state changed during the plan"
            )
        else:
            self.record(last)
        return False

    def _widen(self, receipts: Receipts, last: Round, chosen: Cut, *, state_changed: bool) -> bool:
        """Add the blocks that read a value which this plan changes. Return whether the scope grew.

        Drift, a data source with new values, or a colleague's write can widen the scope, too.
        """
        known_orphans = self.orphans.all
        if state_changed:
            self.orphans = Orphans(self.root)
        required = self._locked.update(self.outline, self.orphans)
        if state_changed:
            required |= receipts.missing()
        if self.outline.version_no:
            with_new_data = receipts.missing_for_data(last.plan.state)
            required = dict.fromkeys(with_new_data, PlanCause(Reason.DATA)) | required
        required |= self._affected(receipts, last, self._refreshed(last))
        required = self._locked.filter(receipts, required)

        # A dependent that was planned as a precaution now has a precise reason.
        for node, cause in required.items():
            if self.causes.get(node) == _DOWNSTREAM:
                self.causes[node] = cause
        added = {node: cause for node, cause in required.items() if node not in chosen.keep}
        self.causes |= added

        # If the changes keep spreading, taking all dependents is cheaper than further rounds.
        if self.refreshes and self._rounds < _FRUGAL_ROUNDS:
            self._add_precautions(self._cheap_dependents(added))
        else:
            self._add_precautions(self.root.dependents.reach(added, through_resources=True))
        return bool(added or self.orphans.all - known_orphans)

    def omitted(self, last: Round) -> set[Node]:
        """Return the unedited blocks that are not planned, because another run holds them."""
        if last.cut is None:
            return set()
        return {*self._locked.left_out, *self._locked.new_orphans} - last.cut.keep

    def coverage(self, last: Round) -> Coverage:
        """Return everything, since each block outside the scope has the receipt of a plan."""
        if terraform_flags.narrows_plan(self.flags):
            return Coverage([])
        return Coverage(omitted=addresses(self.omitted(last) | self._locked.created))

    def notices(self, last: Round) -> list[str]:
        """Return the summary and the warnings, and with -explain why each block was planned."""
        return list(report.notices(self, last, self._request))

    def failure_notices(self) -> list[str]:
        """Return none: the full plan would fail in the same way."""
        return []

    def objection(self, last: Round) -> Objection | None:
        """Object to deleted blocks, an empty plan that omits locked ones, and the wrong account."""
        request = self._request
        if not request.allow_removed and (objection := report.find_objection(self, last)):
            return Objection(Guard.REMOVED_BLOCK, objection)
        if not last.needs_apply and (left_out := report.name_left_out(self, last)):
            # That run may be dead, and this plan meant to undo its change.
            return Objection(Guard.LOCKED_BLOCK, left_out)
        # With -recursive, the account is checked later, once the order of the roots is certain.
        if not request.is_recursive and (wrong_account := self._find_wrong_account(last)):
            return Objection(Guard.WRONG_ACCOUNT, wrong_account)
        return None

    def _find_wrong_account(self, last: Round) -> str | None:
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
        # Storing drift takes a write lock. Avoid that for dependencies and for unedited blocks,
        # which colleagues may need at the same time.
        edited = {node for node, cause in self.causes.items() if cause.reason is Reason.INPUT}
        changing = [
            change.node for change in last.plan.changes if change.node in self.root.configuration
        ]
        return lost | ((drifted & edited) - self.root.configuration.closure(changing))

    def verify(self, last: Round) -> bool:
        """Return whether the plan equals the full plan, and drop contradicted receipts."""
        return report.verify(self, last)

    def record(self, last: Round) -> None:
        """Store receipts for the planned blocks that neither change nor read a changing value."""
        receipts, configuration = self._receipts, self.root.configuration
        if not (receipts and self.outline.may_write and self.outline.version_no):
            return
        pending_drift = self._require_refresh_of_drift(receipts, last)
        directories = {configuration.module(module) for module in configuration.modules}
        if self._variables.was_edited() or any(directory.was_edited() for directory in directories):
            self.root.reporter.notice(
                "no results were cached, because a file changed during the plan"
            )
            return
        objects = [] if last.cut else configuration.objects  # `plan_cut` has checked a cut
        if reason := find_other_provider(configuration, last.plan, objects):
            self.root.reporter.notice(f"no results were cached, because {reason}")
            return

        may_change = self.root.statements.connected(change.node for change in last.plan.changes)
        may_change.update(self._affected(receipts, last), last.outdated, pending_drift)
        # An edit of a data source shows only in the changes of its dependents.
        if receipts.volatile:
            needed = configuration.closure(node for node in may_change if node in configuration)
            may_change |= needed.intersection(receipts.volatile)
        planned = last.cut.keep if last.cut else {*receipts.digests, *receipts.volatile}
        with bookkeeping(self.root.reporter, "cache the results of this plan"):
            receipts.record(planned - may_change, last.plan.state, self.outline.version_no)

    def _require_refresh_of_drift(self, receipts: Receipts, last: Round) -> set[Node]:
        """Make the next plan refresh the drifted blocks that a change depends on, and return them.

        Otherwise their earlier receipts would hide that change from the next plan.
        """
        drift = find_drift(last.plan.state) if self.refreshes and self.outline.may_write else {}
        if not drift:
            return set()
        changing = {change.node for change in last.plan.changes}
        pending = _drift_read_by(changing, receipts, drift) | (changing & drift.keys())
        if pending:
            with bookkeeping(self.root.reporter, "record the drift that this plan has found"):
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
        """Return the blocks that read a value or a file which this plan changes."""
        dependents = self.root.dependents
        # The search stops at these data sources, since their dependents have receipts for their
        # values. It continues through those that only compute (`fingerprints.PURE`).
        always_read = {node for node in receipts.volatile if node.kind == "data"}
        impacts = find_impacts(dependents, last.plan.changes, always_read, refreshed)
        found = {
            node: PlanCause(Reason.AFFECTED, impact.reason) for node, impact in impacts.items()
        }
        for node in [node for node in found if node.kind == "import"]:
            imported_block = self.root.statements.ends[node]["to"]
            found[imported_block] = found[node]

        file_users = receipts.fingerprints.users_of_written_files()
        for node in (*file_users, *dependents.reach(file_users)):
            found[node] = PlanCause(Reason.WRITTEN_FILE)
        return {node: cause for node, cause in found.items() if node in receipts.digests}

    def _narrow(self, receipts: Receipts, last: Round, chosen: Cut) -> bool:
        """Let the apply lock only the blocks that it needs. Return False if the plan is stale."""
        drifted = self.drift_to_store(last)
        if not (last.needs_apply or drifted):
            return True
        changing = {change.node for change in last.plan.changes}
        # The server drops the refreshed values of blocks that the apply only reads. So a dependency
        # is written, too, if a change uses one of those values.
        if refreshed := self._refreshed(last):
            drifted |= _drift_read_by(changing, receipts, refreshed)
        to_store = changing | last.outdated | drifted
        return narrow_slice(self.root, self.orphans, last, chosen, to_store)

    def _add_precautions(self, dependents: Iterable[Node]) -> None:
        if self._takes_precautions:
            self._add(self._locked.without_waiting(dependents), _DOWNSTREAM)

    def _add(self, nodes: Iterable[Node], cause: PlanCause) -> None:
        """Add the nodes that can have a receipt to the scope. An earlier cause stays."""
        blocks = self._receipts.digests if self._receipts else {}
        self.causes = {node: cause for node in nodes if node in blocks} | self.causes

    def _read_outline(self) -> Outline:
        found = self.root.state.call("state_outline", slice=self.root.state.slice_name)
        return msgspec.convert(found, Outline)


def _drift_read_by(changing: set[Node], receipts: Receipts, drift: Drift) -> set[Node]:
    """Return the blocks whose drifted attributes the changing blocks read."""
    configured = changing.intersection([*receipts.digests, *receipts.volatile])
    return find_read_drift(receipts.fingerprints, configured, drift)
