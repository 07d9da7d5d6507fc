"""Run `terraform apply` on a plan file, and record the result on the server.

from_request.py and from_file.py call `apply_plan` once the plan is approved. It takes these steps:

1. Begin a row in kl.apply_runs, whose ID is `apply_id`. `run` is the local counterpart: a directory
   below .terraform/kl and, for a plan in the native lane (of a reduced copy of the configuration),
   a temporary slice of the state.
2. If there are mandatory policies, lock, and make sure that the plan still passes them.
3. Run Terraform in the real directory, so that provisioners and relative paths work as always.
   Terraform locks, saves and unlocks by itself, and continues if `kl` is killed.
4. Check that the server has received the state, and write the outputs that a scoped plan omitted.
5. Finish the row, and delete the local run. If the state or the row could not be written, or
   objects may be in no state, the run stays for `kl recover`.
"""

import os
import subprocess
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from pyengine.client.applying import apply_run, found_drift
from pyengine.client.applying.dependents import forget_dependents
from pyengine.client.applying.diagnosis import Diagnosis
from pyengine.client.applying.missing_version import is_state_current
from pyengine.client.applying.outputs.pending import PendingOutputs, advise_lagging
from pyengine.client.applying.policy_lock import PolicyLock
from pyengine.client.applying.relaying import relayed_apply
from pyengine.client.applying.saved_plan import Manifest
from pyengine.client.applying.staleness import refuse_new_dependents, report_causes
from pyengine.client.applying.terraform_output import run_reading, withheld_error
from pyengine.client.applying.turns import Turns, request_turns
from pyengine.client.applying.unsaved_objects import describe_unsaved, find_unsaved
from pyengine.client.invocation import FAILED, STOPPED, Failure
from pyengine.client.planning.guards.verdict import Verdict
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import ERRORED, Run
from pyengine.client.planning.records import inventory, state_reads
from pyengine.client.planning.reporting.unfinished_runs import (
    name_blocking_lock,
)
from pyengine.client.planning.request import FULL_BY_CHOICE
from pyengine.client.planning.reverts.ways_out import repeat_variables
from pyengine.client.planning.rounds.one_round import NATIVE, Round
from pyengine.client.planning.scoping.hints import names
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.backend import RETRIES
from pyengine.client.terraform.plan import Plan
from pyengine.errors import KilolockError

_NOT_SAVED: Final = "the apply succeeded, but the server received no new version of the state"
_STALE: Final = "the state changed after the plan, so nothing was applied; apply again"
_STALE_FILE: Final = "the saved plan was stale, so nothing was applied; plan again"


class StalePlanError(Exception):
    """Terraform has applied nothing, and a new plan can succeed."""


def apply_plan(
    root: RootModule,
    run: Run,
    plan: Path,
    content: Plan,
    manifest: Manifest,
    flags: Sequence[str],
    verdict: Verdict,
    *,
    may_plan_again: bool = False,
) -> Failure | None:
    """Apply a plan file as a row of kl.apply_runs. Return None if that succeeds.

    `content` is that file as kl has read it. The `verdict` shows that the guards have judged it, so
    that no caller can skip them.

    If another run has written the state since the plan, Terraform applies nothing. That raises
    StalePlanError if the caller `may_plan_again`, and the plan is plain, or only children of its
    objects have changed. Otherwise it is a failure.
    """
    if verdict.refusal:
        raise ValueError(f"{verdict.refusal.guard} has refused this plan")

    root.runs.lock_directory()
    require_no_errored_state(root)
    # A saved plan can be tried again, so its slice outlives an apply that did not start.
    is_saved_plan = plan != run.plan
    locks = terraform_flags.is_on(flags, "-lock", default=True)
    takes_lock = _takes_lock(root, flags)
    try:
        if manifest.destroys:
            refuse_new_dependents(root, manifest.slice)
        turns = request_turns(root, manifest, content) if locks else None
        apply_id = apply_run.begin(root, manifest, content, locks=takes_lock)
        apply_run.record_inputs(root, apply_id, manifest)
    except KilolockError:
        root.runs.end(run, keep_slice=is_saved_plan)
        raise

    run.apply_id.write_text(apply_id, encoding="ascii")
    lock = PolicyLock(root, apply_id, manifest.slice, verdict.passed_check, locks=takes_lock)
    if failure := lock.confirm(content, flags, turns):
        _clean_up(root, run, has_failed=failure.result == FAILED, keep_slice=is_saved_plan)
        return failure

    with lock.released_on_error():
        state_reads.record(root, manifest.reads, is_applied=False)  # the apply may end halfway
        drift = found_drift.announce(root, apply_id, plan, flags)
        forget_dependents(root, content)
        root.reporter.notice(f"applying as run {apply_id}")
        code, diagnosis, withheld = _run_and_diagnose(
            root, run, lock, manifest, flags, plan=plan, content=content, turns=turns
        )
    forget_dependents(root, content)
    if code != 0:  # Terraform may have failed before it locked
        lock.release()

    if diagnosis.is_stale:
        # Any other cause may mean that a scoped plan comes from an outdated checkout. And only a
        # refresh shows what the children have done to their parents.
        only_children = _report_stale(root, manifest)
        refreshes = terraform_flags.is_on(flags, "-refresh", default=True)
        plans_again = may_plan_again and (manifest.is_plain or (only_children and refreshes))
        reason = _STALE_FILE if is_saved_plan else _STALE
        if not plans_again:
            root.reporter.output(withheld)
        apply_run.finish(root, apply_id, "aborted", reason)
        _clean_up(root, run, has_failed=False, keep_slice=is_saved_plan)
        if plans_again:
            raise StalePlanError
        return Failure(STOPPED, reason)
    if _abandon_if_unsaved(root, run):
        reason = "the state could not be saved during the apply"
        return Failure(FAILED, reason, diagnosis.addresses)

    failure = _conclude(
        root, run, apply_id, manifest, flags, code=code, plan=plan, diagnosis=diagnosis
    )
    found_drift.report(root, drift)
    return failure


def _takes_lock(root: RootModule, flags: Sequence[str]) -> bool:
    locks = terraform_flags.is_on(flags, "-lock", default=True)
    return locks and bool(root.backend.address("lock_address"))


def _report_stale(root: RootModule, manifest: Manifest) -> bool:
    """Say why a plan is stale. Return whether changed children are the only cause."""
    if manifest.lane == NATIVE:
        return report_causes(root, manifest.slice, manifest.shared_values)
    if manifest.reason and manifest.reason != FULL_BY_CHOICE:
        root.reporter.notice(f"any write makes this plan stale, because {manifest.reason}")
    return False


def _run_and_diagnose(
    root: RootModule,
    run: Run,
    lock: PolicyLock,
    manifest: Manifest,
    flags: Sequence[str],
    *,
    plan: Path,
    content: Plan,
    turns: Turns | None,
) -> tuple[int, Diagnosis, bytes]:
    """Return Terraform's exit code, what its output says about a failure, and `withheld_error`."""
    is_json = terraform_flags.is_on(flags, "-json")
    continues_json = is_json and plan == run.plan
    error_stream = "stdout" if is_json else "stderr"
    # Only the progress lines name an object that could not be destroyed, or that a killed Terraform
    # has created.
    needs_progress = any({"create", "delete"} & set(change.actions) for change in content.managed)
    needs_stdout = (needs_progress or manifest.has_own_targets) and not is_json
    streams = ["stdout", error_stream] if needs_stdout else [error_stream]

    all_flags = turns.add_timeout(flags) if turns else flags
    apply = partial(_run_terraform, lock, run, plan, content, manifest, all_flags)
    with apply_run.watching(root, lock.apply_id, turns) as watch:
        code, printed = run_reading(
            root.reporter,
            apply,
            watch,
            run,
            streams,
            continues_json=continues_json,
            has_own_targets=manifest.has_own_targets,
        )
    if code == 0:
        return code, Diagnosis([]), b""
    if advice := name_blocking_lock(root.state, printed[error_stream]):
        root.reporter.notice(advice)
    progress = printed.get("stdout", b"")
    diagnosis = Diagnosis.read(printed[error_stream], root.configuration, progress, manifest.blocks)
    return code, diagnosis, withheld_error(progress) if continues_json else b""


def _conclude(
    root: RootModule,
    run: Run,
    apply_id: str,
    manifest: Manifest,
    flags: Sequence[str],
    *,
    code: int,
    plan: Path,
    diagnosis: Diagnosis,
) -> Failure | None:
    """Check and record the end of an apply whose Terraform has exited with `code`."""
    is_saved_plan = plan != run.plan
    if code < 0:
        root.reporter.notice(
            f"{root.binary.name} was killed; the state may lack resources created in the last 20"
            " seconds"
        )
    error = _describe_exit(root, code, diagnosis)

    outputs = PendingOutputs(root)
    if not error:
        outputs.add(manifest.outputs)
    try:
        if code == 0 and manifest.changes_state and _is_upload_lost(root, apply_id, plan, flags):
            error = _NOT_SAVED
            root.reporter.notice(
                f"{_NOT_SAVED}; a proxy may have answered the upload itself, or a provider may"
                " have ignored the change; import any created objects before you apply again"
            )

        if manifest.slice or not manifest.is_plain:
            outputs.read(manifest.slice, apply_id)
        if not error:
            state_reads.record(root, manifest.reads)
            inventory.record(root, manifest.inventory)
            if manifest.confirmation:
                manifest.confirmation.store(root, apply_id)
            _compute_outputs(root, apply_id, outputs, manifest, flags, is_saved_plan=is_saved_plan)
        elif manifest.outputs and apply_run.has_saved(root, apply_id):
            outputs.add(manifest.outputs)  # only saved changes can have outdated them

        # Despite a wrong output, the run is "committed": its changes of resources are complete.
        apply_run.finish(root, apply_id, "failed" if error else "committed", error, run)
        _end_run(root, run, manifest, code, is_saved_plan=is_saved_plan)
    except KilolockError as exc:  # the state is saved, so this alone is no failure
        outputs.give_up_all(manifest, exc)
        _leave_to_recover(root, run, "failed" if error else "committed", exc)

    variable_flags = manifest.variable_flags if is_saved_plan else repeat_variables(root, flags)
    if (unwritten := outputs.report(variable_flags)) and not error:
        root.reporter.notice(advise_lagging(root, unwritten))
        error = f"the resources were applied, but kl could not write {names(unwritten)}"
        root.reporter.notice(error)
    return Failure(FAILED, error, diagnosis.addresses) if error else None


def _describe_exit(root: RootModule, code: int, diagnosis: Diagnosis) -> str | None:
    """Return the error to record for Terraform's exit code, or None if it has succeeded."""
    if code == 0:
        return None
    ending = "was interrupted" if root.binary.interrupts else f"exited with status {code}"
    return diagnosis.explain(f"{root.binary.name} {ending}")


def _is_upload_lost(root: RootModule, apply_id: str, plan: Path, flags: Sequence[str]) -> bool:
    """Return whether the server has no state from the apply, and the stored one may be outdated."""
    return not apply_run.has_saved(root, apply_id) and not is_state_current(root, plan, flags)


def _leave_to_recover(root: RootModule, run: Run, status: str, cause: KilolockError) -> None:
    """Keep a run's files, with the status that `kl recover` must record for it."""
    root.runs.abandon(run)
    with run.apply_id.open("a", encoding="ascii") as file:
        file.write(f" {status}")
    recover = root.command("recover")
    root.reporter.notice(
        f"cannot record the end of the run: {cause.message}; later, run: {recover}"
    )


def _end_run(
    root: RootModule, run: Run, manifest: Manifest, code: int, *, is_saved_plan: bool
) -> None:
    """Clean up after a Terraform that has exited with `code`, unless objects may be in no state."""
    unsaved = find_unsaved(root, run) if code else []
    if not unsaved:
        # If the state was locked, a saved plan is still good.
        _clean_up(root, run, has_failed=code > 0, keep_slice=is_saved_plan and code > 0)
        return
    # Release the locks of the scope, but keep the run's files, so that `kl recover` fails, too.
    root.runs.abandon(run)
    root.reporter.notice(describe_unsaved(unsaved))
    if manifest.lane == NATIVE:
        root.state.delete_slice(manifest.slice)


def _clean_up(root: RootModule, run: Run, *, has_failed: bool, keep_slice: bool) -> None:
    """Delete the files and, unless `keep_slice`, the slice of a run whose row is finished."""
    try:
        if has_failed:
            root.report_locks()  # another run may have taken the lock first
        root.runs.end(run, keep_slice=keep_slice)
    except KilolockError as exc:
        if exc.code != "unauthenticated":
            raise
        root.runs.end(run, keep_slice=True)  # the token has expired, and so will the slice


def require_no_errored_state(root: RootModule) -> None:
    """Raise if an earlier apply left changes that are not in the state."""
    if (root.directory / ERRORED).exists():
        raise KilolockError(
            "stopped",
            f"{ERRORED} contains changes that an earlier apply could not save; first run:"
            f" {root.command('recover')}",
        )


def _run_terraform(
    lock: PolicyLock,
    run: Run,
    plan: Path,
    content: Plan,
    manifest: Manifest,
    flags: Sequence[str],
    **options: Any,  # noqa: ANN401
) -> int:
    """Run `terraform apply`. If `kl` is killed, the directory stays locked until that ends."""
    root = lock.root
    plan, identity = lock.identify(run, plan)
    args = terraform_flags.of_apply(flags, variables=manifest.needs_variables)
    variables: dict[str, str | None] = {
        "TF_HTTP_RETRY_MAX": os.environ.get("TF_HTTP_RETRY_MAX", str(RETRIES)),
        **identity,
    }
    if not manifest.needs_variables:  # provisioners would inherit the answers to kl's prompts
        variables |= {name: None for name in root.binary.variables if name.startswith("TF_VAR_")}
    if terraform_flags.values(args, "-var", "-var-file") and root.binary.refuses_variables:
        # This binary refuses these flags with a plan file, which has their values. But the key of
        # an encrypted plan is needed to open that file, so -var goes through the environment.
        given = (value.partition("=") for value in terraform_flags.values(args, "-var"))
        variables |= {f"TF_VAR_{name}": value for name, _, value in given}
        args = terraform_flags.without(args, "-var", "-var-file")
    descriptors = [root.runs.lock_directory()]
    with relayed_apply(root, plan, content, variables) as host:
        if host:
            variables |= host.variables
            descriptors.append(host.lifeline)
        command = ["apply", *args, root.path_for_terraform(plan)]
        return root.binary.run(command, variables=variables, pass_fds=descriptors, **options)


def _abandon_if_unsaved(root: RootModule, run: Run) -> bool:
    """Return whether Terraform could not save the state. If so, leave the run to `kl recover`."""
    if not (root.directory / ERRORED).exists():
        return False
    root.runs.abandon(run)
    recover = root.command("recover")
    root.reporter.notice(
        f"the state could not be saved; when the server is reachable, run: {recover}"
    )
    return True


def _compute_outputs(
    root: RootModule,
    apply_id: str,
    outputs: PendingOutputs,
    manifest: Manifest,
    flags: Sequence[str],
    *,
    is_saved_plan: bool,
) -> None:
    """Write outputs that were left out, as a part of the same run."""
    flags = ["-lock-timeout=60s", "-refresh=false", *terraform_flags.without(flags, "-replace")]

    def apply(last: Round) -> bool:
        if last.cut:  # otherwise the run stays on the slice of the backend address
            apply_run.continue_on(root, apply_id, last.run.name, last.plan)
        slice_name = last.run.name if last.cut else manifest.slice
        lock = PolicyLock(root, apply_id, slice_name, None, locks=_takes_lock(root, flags))
        silence = dict.fromkeys(("stdout", "stderr"), subprocess.DEVNULL)
        with lock.released_on_error():
            if not lock.take_for_outputs(flags):
                return False
            code = _run_terraform(
                lock, last.run, last.run.plan, last.plan, manifest, flags, **silence
            )
        if code != 0:
            lock.release()
        return not _abandon_if_unsaved(root, last.run) and code == 0

    try:
        outputs.compute(manifest, flags, apply, is_saved_plan=is_saved_plan)
    except KilolockError as exc:
        outputs.give_up_all(manifest, exc)
