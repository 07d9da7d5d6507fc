"""Apply a plan with the real binary.

Terraform applies it in the real directory, so provisioners and relative paths work as always. It
locks, saves and unlocks by itself, and goes on if `kl` is killed.
"""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from cli.applying import apply_run
from cli.applying.saved_plan import Manifest
from cli.applying.withheld_outputs import WithheldOutputs
from cli.output import kl_command
from cli.planning.hints import print_notice
from cli.planning.project import RETRIES, Project
from cli.planning.rounds import NATIVE, Round
from cli.planning.runs import ERRORED, Run
from cli.terraform import flags as terraform_flags
from pyengine.errors import EXIT_FAILED, KilolockError


def apply_saved(project: Project, name: str, manifest: Manifest, flags: Sequence[str]) -> int:
    """Apply a saved plan. Return the exit code."""
    is_native = manifest.lane == NATIVE
    if manifest.state not in (None, project.state) or not (
        is_native or manifest.slice == project.slice_name
    ):
        raise KilolockError(
            "invalid_request", f"{name} was planned for another backend than this directory's"
        )
    project.lock_directory()
    if is_native and not project.call("list_slices", slice=manifest.slice):
        raise KilolockError(
            "invalid_request", f"{name} was applied already, or is over 30 days old; plan again"
        )
    place = project.binary.data / "kl" / manifest.slice
    require_saved(project)
    run = project.start_run(Run(place)) if is_native else project.new_run()
    return apply_plan(project, run, project.binary.directory / name, manifest, flags)


def apply_plan(
    project: Project, run: Run, plan: Path, manifest: Manifest, flags: Sequence[str]
) -> int:
    """Apply a plan file as a row of kl.apply_runs. Return the exit code."""
    project.lock_directory()
    require_saved(project)
    is_saved, name = plan != run.plan, project.binary.name
    locks = terraform_flags.is_on(flags, "-lock", default=True)
    try:
        apply_id = apply_run.begin(
            project, manifest, locks=locks and bool(project.backend_address("lock_address"))
        )
    except KilolockError:
        project.end_run(run, keep_slice=is_saved)
        raise
    run.apply_id.write_text(apply_id, encoding="ascii")
    print_notice(f"{manifest.lane}: applying as run {apply_id}")
    with apply_run.watching(project, apply_id) as watch:
        code = _run(project, plan, manifest, flags, watch=watch)
    if _is_unsaved(project, run):
        return EXIT_FAILED
    if code < 0:
        print_notice(
            f"{name} was killed; what it created in the last 20 seconds may be missing in the state"
        )
    try:
        outputs = WithheldOutputs(project)
        if manifest.lane == NATIVE:
            outputs.read(run.name)
        if code == 0 or (manifest.outputs and apply_run.has_written(project, apply_id)):
            outputs.add_left_out(manifest)
        if code == 0:
            _compute_outputs(project, apply_id, outputs, manifest, flags)
        outputs.report()
        error = f"{name} exited with status {code}" if code else None
        apply_run.finish(project, apply_id, "failed" if code else "committed", error)
        if code > 0:
            project.print_locks()  # a colleague may have been faster
        # If the state was locked, a saved plan is still good.
        project.end_run(run, keep_slice=is_saved and code > 0)
    except KilolockError as exc:  # the state is saved, and the exit code is about that
        project.abandon(run)
        with run.apply_id.open("a", encoding="ascii") as file:
            file.write(" failed" if code else " committed")
        recover = kl_command("recover")
        print_notice(f"cannot record the end of the run: {exc.message}; later, run: {recover}")
    return EXIT_FAILED if code else 0


def require_saved(project: Project) -> None:
    """Raise if an earlier apply has left something that is not in the state."""
    if (project.binary.directory / ERRORED).exists():
        raise KilolockError(
            "invalid_request",
            f"{ERRORED} has what an earlier apply could not save; first run:"
            f" {kl_command('recover')}",
        )


def _run(
    project: Project,
    plan: Path,
    manifest: Manifest,
    flags: Sequence[str],
    **options: Any,  # noqa: ANN401
) -> int:
    """Run `terraform apply`. If `kl` is killed, the directory stays locked until that ends."""
    args = terraform_flags.of_apply(flags, variables=manifest.needs_variables)
    return project.binary.run(
        ["apply", *args, str(plan)],
        variables={"TF_HTTP_RETRY_MAX": os.environ.get("TF_HTTP_RETRY_MAX", str(RETRIES))},
        pass_fds=[project.lock_directory()],
        **options,
    )


def _is_unsaved(project: Project, run: Run) -> bool:
    """Leave the run to `kl recover` if Terraform could not save."""
    if not (project.binary.directory / ERRORED).exists():
        return False
    project.abandon(run)
    recover = kl_command("recover")
    print_notice(f"the state could not be saved; when the server is there, run: {recover}")
    return True


def _compute_outputs(
    project: Project,
    apply_id: str,
    outputs: WithheldOutputs,
    manifest: Manifest,
    flags: Sequence[str],
) -> None:
    """Write outputs that were left out, as a part of the same run."""
    flags = ["-lock-timeout=60s", "-refresh=false", *terraform_flags.without(flags, "-replace")]

    def apply(last: Round) -> bool:
        project.call("continue_scoped_apply", apply_id=apply_id, slice=last.run.name)
        silence = dict.fromkeys(("stdout", "stderr"), subprocess.DEVNULL)
        code = _run(project, last.run.plan, manifest, flags, **silence)
        return not _is_unsaved(project, last.run) and code == 0

    outputs.compute(manifest, flags, apply)
