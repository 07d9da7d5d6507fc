"""The row of an apply in kl.apply_runs."""

import os
import pwd
import signal
import socket
import subprocess
import threading
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from typing import Final

import msgspec

from cli import client
from cli.applying.saved_plan import Manifest
from cli.output import print_notice
from cli.planning import git
from cli.planning.root_module import RootModule
from cli.planning.rounds import FALLBACK
from cli.planning.state_reads import BlockRead, configured_reads
from cli.terraform import flags
from pyengine.errors import KilolockError

_POLL_SECONDS: Final = 1


def run_whole_apply(root: RootModule, args: Sequence[str]) -> int:
    """Run Terraform's own `apply` as a row of kl.apply_runs. Return its exit code."""
    given = [*flags.from_environment("apply"), *args[1:]]
    manifest = Manifest(FALLBACK, root.state.slice_name, commit=git.current_commit(root.directory))
    locks = flags.is_on(given, "-lock", default=True) and root.backend.address("lock_address")
    has_plan_file = not all(arg.startswith("-") for arg in args[1:])
    reads = None if has_plan_file else configured_reads(root)  # a plan may be older than the files
    try:
        apply_id = begin(root, manifest, reads, locks=bool(locks))
    except KilolockError:  # Terraform names the problem, if it has one
        return root.binary.run(args)
    with watching(root, apply_id) as watch:
        code = root.binary.run(args, watch=watch)
    is_approved = has_plan_file or flags.is_on(given, "-auto-approve")
    try:
        if code == 0:
            finish(root, apply_id, "committed")
        elif is_approved or has_written(root, apply_id):
            finish(root, apply_id, "failed", f"{root.binary.name} exited with status {code}")
        else:
            finish(root, apply_id, "aborted", "the plan failed or was not approved")
    except KilolockError as exc:
        print_notice(f"cannot record the end of the run: {exc.message}")
    return code


def begin(
    root: RootModule,
    manifest: Manifest,
    reads: list[BlockRead] | None = None,
    *,
    locks: bool = True,
) -> str:
    """Record an apply, and return its ID.

    reads: for Terraform's own apply. locks: whether Terraform will lock the state.
    """
    apply_id, settings = str(uuid.uuid4()), root.settings
    ci_run = os.environ.get("GITHUB_RUN_ID") or os.environ.get("CI_JOB_ID")
    info = {
        "fallback_reason": manifest.reason or None,
        "ci_run": ci_run or None,
        "reads": msgspec.to_builtins(reads),
    }
    root.state.call(
        "begin_scoped_apply",
        apply_id=apply_id,
        lane=manifest.lane,
        slice=manifest.slice,
        actor=settings.actor if "actor" in settings.sources else _who(),
        who=_who() if locks else None,
        blocks=manifest.blocks,
        resources_planned=manifest.changes,
        git_commit=manifest.commit,
        info={name: value for name, value in info.items() if value is not None},
    )
    return apply_id


def has_written(root: RootModule, apply_id: str) -> bool:
    """Return whether an apply has saved a version of the state."""
    status = root.state.call_server("apply_run_status", apply_id=apply_id)
    return status["to_version_id"] is not None


def finish(root: RootModule, apply_id: str, status: str, error: str | None = None) -> None:
    """Record the outcome."""
    left = root.state.call("finish_scoped_apply", apply_id=apply_id, status=status, error=error)
    if left:  # only the holder's name ties this lock to the run, so the holder may be alive
        print_notice(
            f"the state is still locked by {_who()}; if no other Terraform runs under that name,"
            f" run: {root.command('unlock', left)}"
        )


@contextmanager
def watching(
    root: RootModule, apply_id: str
) -> Iterator[Callable[[subprocess.Popen[bytes]], None]]:
    """Yield a `watch` function that interrupts Terraform once if the run is aborted."""
    done = threading.Event()
    reasons: list[str] = []

    def poll() -> None:
        settings, arguments = replace(root.settings, retry_max=0), {"apply_id": apply_id}
        with closing(client.Connections()) as own:  # the command's belong to the main thread
            while not done.wait(_POLL_SECONDS):
                with suppress(KilolockError):  # Terraform outlives an outage, too
                    text = own.run(own.client(settings).call("apply_run_status", arguments))
                    run = client.decode(text)
                    if run["status"] == "aborted":
                        reasons.append(run["error_summary"] or "no reason given")
                        return

    def interrupt(process: subprocess.Popen[bytes]) -> None:
        if reasons:  # a second interrupt would stop Terraform without saving
            process.send_signal(signal.SIGINT)
            print_notice(f"the run was aborted ({reasons.pop()}); stopping Terraform gracefully")

    threading.Thread(target=poll, daemon=True).start()
    try:
        yield interrupt
    finally:
        done.set()


def _who() -> str:
    """Return the name that Terraform puts into its lock."""
    try:
        user = pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        user = os.environ.get("USER", "")
    return f"{user}@{socket.gethostname()}"
