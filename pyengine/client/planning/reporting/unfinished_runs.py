"""Name the runs of a state that have not ended, and the commands that release their locks.

Only the user can know whether such a run is alive. Releasing the lock of a live one loses its
changes, so only `kl recover` prints that command before the run seems dead. The rule for which runs
count is in sql/functions/plans/unfinished_runs.sql.
"""

import shlex
from collections.abc import Iterable, Mapping
from typing import Any

from pyengine.client.notices import as_warning
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.terraform.errors import read_errors
from pyengine.client.text import cell
from pyengine.errors import KilolockError
from pyengine.text.wording import age

# An element of `runs` in the result of kl.unfinished_runs.
UnfinishedRun = Mapping[str, Any]


def read_unfinished(state: StateClient) -> list[UnfinishedRun]:
    """Return a state's unfinished runs, or none if the server cannot tell."""
    try:
        return _fetch_unfinished(state)
    except KilolockError:  # the result is only advice, and must not hide another error
        return []


def warn_of_unfinished(state_name: str, runs: Iterable[UnfinishedRun]) -> list[str]:
    """Return the warnings of a plan."""
    warnings = []
    for run in runs:
        if run["is_routine"]:
            continue
        name = f"run {run['apply_id']}" if run["apply_id"] else "a run"
        text = (
            f"{name} of {run['actor']} began {age(run['age_seconds'])} ago and has not finished, so"
            " the state may lack some of its changes"
        )
        if run["lock_id"]:
            text += f"; it holds a lock. {_advise(state_name, run)}"
        warnings.append(as_warning(text))
    return warnings


def name_blocking_lock(state: StateClient, output: bytes) -> str | None:
    """Name the holder and the way on, if Terraform's `output` says that a lock has stopped it.

    Colleagues may hold other locks of the state, which the user must not be told to release.
    """
    if not any(error.is_lock_failure for error in read_errors(output)):
        return None
    for run in read_unfinished(state):
        if run["lock_id"] and run["lock_id"].encode() in output:
            holder = f"{run['actor']} has held the lock for {age(run['age_seconds'])}"
            return f"{holder}. {_advise(state.name, run)}"
    return None


def report_remaining_locks(state: StateClient) -> None:
    """Name each lock that can block a run on the state, with the command that releases it."""
    try:
        runs = _fetch_unfinished(state)
    except KilolockError as exc:
        state.reporter.notice(f"cannot tell whether a lock remains: {exc.message}")
        return
    for run in runs:
        if run["lock_id"]:
            holder = f"{run['actor']} has held it for {age(run['age_seconds'])}"
            state.reporter.notice(f"a lock remains: {holder}. {_advise_unlock(state.name, run)}")


def _fetch_unfinished(state: StateClient) -> list[UnfinishedRun]:
    (row,) = state.call_server("unfinished_runs", states=[state.name], slices=[state.slice_name])
    return list(row["runs"])


def _advise(state_name: str, run: UnfinishedRun) -> str:
    if run["seems_dead"] or run["reason"]:
        return _advise_unlock(state_name, run)
    return "Wait for that run. If it saves nothing for 10 minutes, kl says how to release its lock"


def _advise_unlock(state_name: str, run: UnfinishedRun) -> str:
    if reason := run["reason"]:
        return f"It was taken with kl lock: {cell(reason)}"
    command = shlex.join(["kl", "unlock", state_name, run["lock_id"]])
    return f"If that run was killed, run: {command}"
