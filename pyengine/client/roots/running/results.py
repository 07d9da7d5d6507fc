"""Turn a root module's plan or failure into its outcome, at the end of the root's process.

This also maintains the root's receipts: an empty plan stores them, and a failure drops those that
would hide it from the next run.

The planner may run Terraform in several rounds. `last` is the round with the final plan.
"""

import os
from typing import Final

from pyengine.client.applying.diagnosis import Diagnosis
from pyengine.client.configuration.cutting.cut import is_changing_encryption
from pyengine.client.conflicts.links import Link
from pyengine.client.notices import RoutineNotice, as_warning
from pyengine.client.planning.changed.strategy import ChangedScope
from pyengine.client.planning.entry import Planned
from pyengine.client.planning.guards.rebuilt import find_rebuilt_outputs
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import ERRORED
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.reporting import change_records
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.roots.discovering.servers import recorded_path
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.reviewing.effects import Effects
from pyengine.client.roots.reviewing.failures import find_cause, find_failed_lookups
from pyengine.client.roots.reviewing.lookup_matching import lookups_of
from pyengine.client.roots.reviewing.preview import changed_outputs
from pyengine.client.roots.reviewing.unchanged_roots import digests_for_review
from pyengine.client.roots.running import initialization
from pyengine.client.roots.running.jobs import INTERRUPTED
from pyengine.client.roots.running.work import RootTask
from pyengine.client.roots.skipping.receipts import NoReceiptError, receipts_for

_TAIL_BYTES: Final = 1 << 16


def conclude_success(task: RootTask, module: RootModule, planned: Planned) -> RootOutcome:
    """Return the outcome of a plan that is no preview, and store the receipts if it is empty."""
    root = task.root
    last = planned.last
    outcome = outcome_of(module, last, "partial" if last.cut else "full", planned.links)
    outcome.notices = [
        notice for notice in planned.notices if not isinstance(notice, RoutineNotice)
    ]

    assert isinstance(planned.strategy, ChangedScope)
    may_write = planned.strategy.outline.may_write and not module.state.has_slice_token
    if may_write:
        # With this record, a later run can warn if the directory is deleted but the state is not.
        with bookkeeping(task.reporter, "record the directory of this root module"):
            module.state.call(
                "record_root",
                repository=task.repository.id,
                directory=recorded_path(root.directory, task.repository.top),
                slice=module.state.slice_name,
            )

    if task.options.verify and last.needs_apply:
        task.drop_receipts()
    if task.reason_to_plan is None and last.needs_apply:
        _report_wrong_skip(task, outcome)
    elif root in task.comparison.inputs and not _has_work_left(planned):
        with bookkeeping(task.reporter, "cache the result of this root module"):
            _store_receipts(task, module, planned.strategy, last, may_write=may_write)
    if not _has_work_left(planned):
        outcome.unchanged_digests = digests_for_review(task, module, planned)
    return outcome


def conclude_failure(
    task: RootTask, module: RootModule, detail: str, applied: Round | None = None
) -> RootOutcome:
    """Return a failed outcome, with a more exact cause than `detail` if there is one.

    If an apply has failed, `applied` is its plan. The next run repeats `init` and the plan.
    """
    initialization.forget(task.root)
    task.drop_receipts()

    # Standard output is a file that has everything this root's Terraform has printed.
    printed = os.pread(1, _TAIL_BYTES, max(0, os.fstat(1).st_size - _TAIL_BYTES))
    cause = find_cause(printed, module.state, task.request.flags)
    if (module.directory / ERRORED).exists():
        cause = f"its changes are not saved in the state; first run: {module.command('recover')}"
    elif module.binary.interrupts or b"Interrupt received" in printed:
        cause = INTERRUPTED

    blocks = [change.address for change in applied.plan.managed] if applied else []
    diagnosis = Diagnosis.read(printed, module.configuration, printed, blocks)
    if cause:
        has_begun = applied is not None and not diagnosis.is_locked
        return RootOutcome(Status.FAILED, cause, may_have_changed=has_begun)

    detail = diagnosis.explain(detail)
    if applied:
        return RootOutcome(
            Status.FAILED,
            detail,
            failed_to_destroy=bool(applied.plan.destroyed),
            may_have_changed=True,
        )
    return RootOutcome(
        Status.FAILED, detail, errors=printed, failed_lookups=find_failed_lookups(printed)
    )


def outcome_of(module: RootModule, last: Round, kind: str, links: list[Link]) -> RootOutcome:
    """Describe a plan, whose `kind` is "full", "partial" or "preview". This stores nothing."""
    changes = change_records.records_of(last.plan)
    status = Status.CHANGED if last.has_changes else Status.UNCHANGED
    outcome = RootOutcome(status, change_records.describe(changes), kind, changes)
    outcome.has_outdated_settings = bool(last.outdated) or is_changing_encryption(
        module.configuration
    )
    outcome.outputs = changed_outputs(module, last)
    outcome.rebuilt_outputs = find_rebuilt_outputs(module, last.plan)
    outcome.effects = Effects.of(last.plan, links)
    outcome.lookups = lookups_of(module.configuration, last.plan)
    return outcome


def _report_wrong_skip(task: RootTask, outcome: RootOutcome) -> None:
    """Report that -verify has found changes in a root whose receipt matched."""
    task.reporter.notice("verify: it has changes, although -changed would have skipped it")
    outcome.notices.insert(0, as_warning("-changed would have skipped these changes"))
    # With a setting such as `skip_unedited`, the user has accepted this risk.
    if not task.comparison.setting_of(task.root):
        outcome.status = Status.FAILED
        outcome.detail = "-changed would have skipped changes"


def _has_work_left(planned: Planned) -> bool:
    """Return whether an apply would do anything.

    Even the apply of an empty plan settles moves, and drops the objects that are gone.
    """
    last = planned.last
    return last.needs_apply or bool(planned.moves) or any(last.plan.state.lost_objects())


def _store_receipts(
    task: RootTask,
    module: RootModule,
    strategy: ChangedScope,
    last: Round,
    *,
    may_write: bool,
) -> None:
    """Store the receipts of an empty plan. -explain says why not."""
    before = task.comparison.inputs[task.root]
    is_refreshed = task.request.refreshes and not last.is_minimal
    reason = None
    try:
        version_no, receipts = receipts_for(
            task.root,
            task.repository,
            module,
            before,
            task.comparison.upstream,
            last.plan,
            has_confirmed_settings=is_refreshed or strategy.has_confirmed_settings(last),
        )
    except NoReceiptError as exc:
        reason = str(exc)
    else:
        if may_write:
            module.state.call(
                "record_receipts",
                version_no=version_no,
                receipts=receipts,
                refreshed=is_refreshed,
            )
        else:
            reason = "this token cannot cache plan results"

    if reason and task.request.explain and reason != task.reason_to_plan:
        task.reporter.notice(f"it will not be skipped next time, because {reason}")
