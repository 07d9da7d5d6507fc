"""`kl recover`: save the state of an interrupted apply, and release its locks.

An apply that is killed, or that loses the server, can leave two things in its directory:

- errored.tfstate, the state that Terraform could not upload. It is saved unless that could
  overwrite the changes of another run. In that case, the error says how to proceed by hand.
- The files of an unfinished run, below .terraform/kl. They name its row in kl.apply_runs, which is
  then finished. They also show the objects that a killed Terraform has left in no state.

A scoped apply in the native lane works on a temporary slice of the state, so its errored.tfstate
has only that slice. An apply in the fallback lane works on the backend's own address, which is a
whole state or a permanent slice.
"""

import shlex
from collections.abc import Iterable
from typing import Any

import msgspec

from pyengine.client.applying import apply_run
from pyengine.client.applying.outputs.pending import PendingOutputs
from pyengine.client.applying.unsaved_objects import (
    describe_unsaved,
    find_unsaved,
    managed_ids,
)
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import ERRORED, Run
from pyengine.client.planning.reporting.unfinished_runs import report_remaining_locks
from pyengine.client.terraform.state_blocks import NO_STATE
from pyengine.errors import KilolockError
from pyengine.text.wording import count


def recover(root: RootModule) -> None:
    """Finish the runs of this directory whose process has ended, and name the other locks.

    Those locks stay, because their holders may be alive.
    """
    root.runs.lock_directory()
    try:
        _finish_runs(root)
    except KilolockError as exc:
        if exc.code != "server_unavailable":  # a lock would also block the advice in the error
            report_remaining_locks(root.state)
        raise
    report_remaining_locks(root.state)


def _finish_runs(root: RootModule) -> None:
    errored = root.directory / ERRORED
    unfinished = root.runs.unfinished()
    statuses = _read_statuses(unfinished)

    if errored.exists():
        _save(root, errored.read_bytes(), set(statuses))
        errored.unlink()
        root.reporter.notice(f"saved {ERRORED} to the state")
    elif not unfinished:
        root.reporter.notice("nothing to recover in this directory")

    unsaved = [each for run in unfinished for each in find_unsaved(root, run)]
    lost_runs = []
    for apply_id, (run, status) in statuses.items():
        if not _is_recorded(root, apply_id):
            lost_runs.append(apply_id)
        error = None if status == "committed" else "the apply was cut off; ended by kl recover"
        apply_run.finish(root, apply_id, status or "failed", error, run)
    for run in unfinished:
        if not root.state.has_slice_token:  # such a token has no native lane
            _report_outputs(root, run.name)
        root.runs.end(run)
    if unfinished:
        root.reporter.notice(f"ended {count(len(unfinished), 'unfinished run')}")
    _require_no_loss(root, lost_runs, unsaved)


def _require_no_loss(root: RootModule, lost_runs: list[str], unsaved: list[str]) -> None:
    """Raise if the state may lack objects that the ended runs have created."""
    if unsaved and not lost_runs:
        raise KilolockError("stopped", describe_unsaved(unsaved))
    if unsaved:
        root.reporter.notice(describe_unsaved(unsaved))
    if lost_runs:
        raise KilolockError(
            "apply_run_not_found",
            f"the server has no record of the run {', '.join(lost_runs)}, as after a restore of its"
            " database, so the state may lack objects that the run has created. Check a plan, and"
            " import each object that it would create, but that exists",
        )


def _read_statuses(runs: Iterable[Run]) -> dict[str, tuple[Run, str]]:
    """Map the ID of each apply to its run and its status, which is "" if kl did not note one."""
    statuses = {}
    for run in runs:
        # The file is empty if kl was killed while creating it, before Terraform started.
        if run.apply_id.exists() and run.apply_id.stat().st_size:
            apply_id, _, status = run.apply_id.read_text("ascii").partition(" ")
            statuses[apply_id] = run, status
    return statuses


def _save(root: RootModule, document: bytes, apply_ids: set[str]) -> None:
    """Write a document that Terraform could not save, with the lock that it may still have."""
    try:
        lineage = msgspec.json.decode(document)["lineage"]
    except (msgspec.DecodeError, LookupError, TypeError):
        raise KilolockError("invalid_request", f"{ERRORED} is not a state") from None

    if apply_ids and not any(_is_recorded(root, apply_id) for apply_id in apply_ids):
        raise _unknown_run(root, document)

    # An apply in the fallback lane may still hold the backend's ordinary lock.
    status = root.state.status()
    for lock in status.get("locks", ()):
        if lock["apply_id"] in apply_ids and (lock["slice"] or "") == root.state.slice_name:
            root.state.write(document, root.state.slice_name, lock["lock_id"])
            return

    # Otherwise, the lineage tells to which slice or state the document belongs.
    slices = [row for row in _list_slices(root) if row["lineage"] == lineage]
    if slices and not slices[0]["permanent"]:
        _save_to_temporary_slice(root, document, slices[0])
        return

    is_new_state = not status
    is_own_state = is_new_state or bool(slices) or _lineage_of(status) == lineage
    if not is_own_state:
        raise KilolockError(
            "stopped",
            f"{ERRORED} belongs to another state than {root.state.name}, or was saved already",
        )
    if len(apply_ids) != 1:  # only the row of its apply tells which version the document follows
        push = root.command("state", "push", ERRORED)
        raise KilolockError(
            "stopped",
            f"{ERRORED} is a copy of the whole state; if no other run has changed the state since,"
            f" run: {push}; then delete it",
        )
    _save_with_new_lock(root, document, *apply_ids)


def _is_recorded(root: RootModule, apply_id: str) -> bool:
    try:
        root.state.call_server("apply_run_status", apply_id=apply_id)
    except KilolockError as exc:
        if exc.code != "apply_run_not_found":
            raise
        return False
    return True


def _unknown_run(root: RootModule, document: bytes) -> KilolockError:
    """Return the error for the document of a run that a restored database has lost.

    Only the run's record tells which part of the state the document replaces.
    """
    stored = managed_ids(root.state.read(root.state.slice_name) or NO_STATE)
    missing = [
        address
        for address, object_id in managed_ids(document).items()
        if address not in stored or stored[address] != object_id
    ]
    advice = "The state has all its objects, so check a plan, and delete the file"
    if missing:
        advice = (
            "The state lacks these objects, or has others at their addresses:"
            f" {', '.join(missing)}. Import them with the IDs in the file, after kl state rm for an"
            " address that is taken. Only then delete the file"
        )
    return KilolockError(
        "apply_run_not_found",
        f"the server has no record of the run that wrote {ERRORED}, as after a restore of its"
        f" database, so the file was not saved. {advice}",
    )


def _save_to_temporary_slice(root: RootModule, document: bytes, row: dict[str, Any]) -> None:
    """Write a document to the slice in a row of kl.list_slices, and delete that slice."""
    if row["outdated"]:
        raise _changed_since(root)
    lock_id = next(iter(row["lock_ids"]), "")
    root.state.write(document, row["slice"], lock_id)
    _report_outputs(root, row["slice"])
    root.state.delete_slice(row["slice"])


def _list_slices(root: RootModule) -> list[dict[str, Any]]:
    try:
        return list(root.state.call("list_slices"))
    except KilolockError as exc:
        if exc.code != "state_not_found":  # the first apply of a state has failed to save
            raise
    return []


def _lineage_of(status: dict[str, Any]) -> str | None:
    return (status.get("current_version") or {}).get("lineage")


def _save_with_new_lock(root: RootModule, document: bytes, apply_id: str) -> None:
    """Write the state of an apply that has released its lock, unless another run has written.

    A version has the ID of its lock. With the apply's ID, it counts as a write of that apply.
    """
    state = root.state
    info = {
        "ID": apply_id,
        "Operation": "OperationTypeApply",
        "Who": root.settings.actor,
        "Info": "kl recover",
    }

    # The call returns the conflicting lock, if there is one.
    if state.call("lock_state", lock_info=info, slice=state.slice_name):
        state.report_locks()
        raise KilolockError(
            "terraform_locked", f"{ERRORED} was not saved, because of a lock; try again"
        )
    try:
        if state.read_version_no():
            run = state.call_server("apply_run_status", apply_id=apply_id)
            last_seen = run["to_version_id"] or run["from_version_id"]
            if state.call("current_version_id", slice=state.slice_name) != last_seen:
                raise _changed_beside_slice(root) if state.slice_name else _changed_since(root)
        state.write(document, state.slice_name, apply_id)
    finally:
        state.call("unlock_state", lock_id=apply_id, slice=state.slice_name)


def _changed_beside_slice(root: RootModule) -> KilolockError:
    """Return the error for a permanent slice whose state has a newer version.

    All slices share the state's versions, so the other run may have left this slice alone.
    """
    return KilolockError(
        "state_serial_conflict",
        f"another run has written this state, so {ERRORED} was not saved; if"
        f" {root.command('history')} shows that it changed only other slices, run:"
        f" {root.binary.name} state push {ERRORED}; then delete the file",
    )


def _changed_since(root: RootModule) -> KilolockError:
    path = shlex.quote(f"-state={root.directory / ERRORED}")
    return KilolockError(
        "state_serial_conflict",
        f"another run has changed this scope since your apply lost its lock, so {ERRORED} was"
        f" not saved; to list its resources, run: {root.binary.name} state list {path};"
        " import those that the state lacks, and delete the file",
    )


def _report_outputs(root: RootModule, slice_name: str) -> None:
    """Name the outputs that the server left out of the last write to a slice."""
    outputs = PendingOutputs(root)
    outputs.read(slice_name)
    outputs.report()
