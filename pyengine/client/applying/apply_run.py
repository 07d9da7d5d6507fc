"""Keep the server's record of one apply, a row in kl.apply_runs.

`begin` adds the row before Terraform starts, and `finish` records the result. Terraform knows
nothing of the row, so `begin` gives the server the name that Terraform will put into its lock.

Another user can mark the row as aborted. `watching` polls for that while Terraform runs, and also
for the applies that keep this one waiting for a turn.
"""

import signal
import subprocess
import threading
import uuid
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

import msgspec

from pyengine.client.actors import actor_of, is_unnamed_job, lock_holder
from pyengine.client.applying.saved_plan import Manifest
from pyengine.client.applying.turns import Turns, describe_wait, list_provisioned
from pyengine.client.applying.unsaved_objects import find_new_objects
from pyengine.client.configuration.syntax.addresses import is_root_output
from pyengine.client.connections import decode
from pyengine.client.connections.opening import Connections
from pyengine.client.planning.concurrency.changes import describe_objects
from pyengine.client.planning.concurrency.retags import find_retags
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import Run
from pyengine.client.planning.reverts.last_runs import is_encrypted
from pyengine.client.planning.reverts.source import name_branch
from pyengine.client.planning.rounds.one_round import NATIVE
from pyengine.client.terraform.plan import Plan
from pyengine.errors import KilolockError

_POLL_SECONDS: Final = 1


def begin(root: RootModule, manifest: Manifest, plan: Plan | None, *, locks: bool = True) -> str:
    """Record an apply, and return its ID. `locks` says whether Terraform will lock the state."""
    apply_id = str(uuid.uuid4())
    info = root.invocation.describe() | {
        "fallback_reason": manifest.reason or None,
        "branch": None if manifest.source else name_branch(root),
        "empty_plan": manifest.is_empty or None,
        "provisioned": (plan and list_provisioned(root, manifest, plan)) or None,
    }
    root.state.call(
        "begin_scoped_apply",
        apply_id=apply_id,
        lane=manifest.lane,
        slice=manifest.slice,
        actor=actor_of(root.settings),
        who=lock_holder() if locks else None,
        blocks=manifest.blocks,
        resources_planned=manifest.changes,
        git_commit=manifest.commit,
        info={name: value for name, value in info.items() if value is not None},
        # In the native lane, `manifest.slice` is a temporary slice, which does not tell the team.
        root_slice=(manifest.lane == NATIVE and root.state.slice_name) or None,
        objects=_describe_changes(root, plan) if plan and not is_encrypted(root) else None,
        source=msgspec.to_builtins(manifest.source),
        is_unnamed_job=is_unnamed_job(root.settings),
        block_texts=manifest.block_texts,
        shared_values=msgspec.to_builtins(manifest.shared_values),
        referrers=manifest.referrers or None,
    )
    return apply_id


def record_inputs(root: RootModule, apply_id: str, manifest: Manifest) -> None:
    """Record what the changes of an apply are computed from, unless the state is encrypted."""
    if manifest.inputs and not is_encrypted(root):
        inputs = msgspec.to_builtins(manifest.inputs)
        root.state.call(
            "record_run_inputs", apply_id=apply_id, inputs=inputs, slice=root.state.slice_name
        )


def continue_on(root: RootModule, apply_id: str, slice_name: str, plan: Plan) -> None:
    """Record that an apply goes on to write the outputs of another plan, on another slice."""
    record = partial(root.state.call, "continue_scoped_apply", apply_id=apply_id, slice=slice_name)
    record(objects=_describe_changes(root, plan))


def _describe_changes(root: RootModule, plan: Plan) -> list[dict[str, Any]]:
    outputs = [change for change in plan.changes if is_root_output(change.node)]
    retags = find_retags(root, plan)
    return [
        entry | {"actions": change.actions, "retagged": retags.get(change.address)}
        for change in [*plan.managed, *outputs]
        for entry in describe_objects([change])
    ]


def has_saved(root: RootModule, apply_id: str) -> bool:
    """Return whether the server has received a state from an apply, or cannot rule that out."""
    return bool(root.state.call("apply_has_saved", apply_id=apply_id))


def finish(
    root: RootModule, apply_id: str, status: str, error: str | None = None, run: Run | None = None
) -> None:
    """Record the status of an apply: "committed", "failed" or "aborted".

    After a failure, the output in `run` tells which of the plan's replacements have happened.
    """
    reached = find_new_objects(run) if run and status == "failed" else []
    remaining_lock = root.state.call(
        "finish_scoped_apply",
        apply_id=apply_id,
        status=status,
        error=error,
        reached=reached if reached and not is_encrypted(root) else None,
    )
    # Only the holder's name ties such a lock to the run. It may belong to another Terraform that
    # still runs, so the user must release it.
    if remaining_lock:
        root.reporter.notice(
            f"the state is still locked by {lock_holder()}; if no other Terraform runs under that"
            f" name, run: {root.command('unlock', remaining_lock)}"
        )


@contextmanager
def watching(
    root: RootModule, apply_id: str, turns: Turns | None
) -> Iterator[Callable[[subprocess.Popen[bytes] | None], None]]:
    """Poll the server in a thread, to learn whether the run is aborted, or waits for a turn.

    Yield the `watch` function that `TerraformBinary.run` calls repeatedly. It reports each wait,
    and interrupts Terraform after an abort. Before Terraform has started, it raises instead.
    """
    done = threading.Event()
    # The thread adds to these lists, and `watch` takes the entries out.
    abort_reasons: list[str] = []
    waits: list[str] = []
    reported: set[str] = set()

    def poll() -> None:
        settings = replace(root.settings, retry_max=0)
        # The command's own connections belong to the main thread.
        with closing(Connections(root.reporter)) as connections:

            def call(function: str, **arguments: str) -> Any:  # noqa: ANN401 - any JSON
                request = connections.client(settings).call(function, arguments)
                return decode(connections.run(request))

            while not done.wait(_POLL_SECONDS):
                with suppress(KilolockError):  # Terraform outlives an outage, too
                    run = call("apply_run_status", apply_id=apply_id)
                    if run["status"] == "aborted":
                        abort_reasons.append(run["error_summary"] or "no reason given")
                        return
                    if turns:
                        holders = call("turn_holders", state=root.state.name, slice=turns.slice)
                        waits.extend(describe_wait(root.state.name, each) for each in holders)

    def watch(process: subprocess.Popen[bytes] | None) -> None:
        while waits:
            if (notice := waits.pop(0)) not in reported:
                reported.add(notice)
                root.reporter.notice(notice)
        if abort_reasons:  # only once: a second interrupt would stop Terraform without saving
            _abort(root, process, abort_reasons.pop())

    threading.Thread(target=poll, daemon=True).start()
    try:
        yield watch
    finally:
        done.set()


def _abort(root: RootModule, process: subprocess.Popen[bytes] | None, reason: str) -> None:
    if process is None:
        raise KilolockError("stopped", f"the run was aborted ({reason})")
    process.send_signal(signal.SIGINT)
    root.reporter.notice(f"the run was aborted ({reason}); stopping Terraform gracefully")
