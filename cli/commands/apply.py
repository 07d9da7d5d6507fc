"""kl apply and kl recover: apply a plan with the real program, and repair what a broken run left.

Terraform applies the plan in the real folder, so provisioners and relative paths work as always. It
locks, saves and unlocks the slice by itself, and goes on if `kl` is killed.
"""

import os
import re
import shlex
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click

from cli.commands.plan import scope_options
from cli.configuration.scratch import CONFIGURATION
from cli.configuration.syntax import FullPlanNeededError
from cli.output import count, shorten
from cli.planning.planner import Request, plan_outputs, plan_scope
from cli.planning.project import ERRORED, Project, Run, tell, unfinished_runs
from cli.planning.scratch_run import PlanFailedError
from cli.planning.terraform import TerraformCommand, find_program, flags_of, terraform_flags
from pyengine.errors import EXIT_FAILED, KilolockError

_ROUNDS: Final = 5
_PLAN_FLAGS: Final = "TF_CLI_ARGS_plan"
_APPLY_FLAGS: Final = "TF_CLI_ARGS_apply"


@click.command(cls=TerraformCommand)
@click.argument("names", metavar="[PLANFILE]", nargs=-1)
@scope_options[0]
@scope_options[1]
@click.option("-auto-approve", is_flag=True, help="Do not ask.")
@terraform_flags
@click.pass_context
def apply(
    ctx: click.Context,
    names: tuple[str, ...],
    files: tuple[str, ...],
    targets: tuple[str, ...],
    *,
    auto_approve: bool,
) -> int:
    """Change some files or resources, and nothing else.

    This shows the plan, asks, and applies exactly that plan. A saved plan is applied at once. Other
    people can apply other parts at the same time.
    """
    program, flags = find_program(ctx), flags_of(ctx)
    if names and not files:
        if targets or len(names) > 1:
            raise click.UsageError("a saved plan cannot be combined with anything else", ctx)
        return _apply_saved(ctx, names[0])
    if not names and not files and not targets:
        tell(f"running {program.name} apply")
        return program.run(["apply", *flags, *(["-auto-approve"] if auto_approve else [])])

    _plan_as_apply()
    request = Request((*files, *names), targets, flags)
    project = Project(ctx, program)
    _require_saved(project)
    try:
        planned = plan_scope(project, request)
    except FullPlanNeededError as reason:
        raise KilolockError(
            "invalid_request",
            f"cannot apply a part, because {reason}; to apply everything, leave out -f and -target",
        ) from reason
    if not planned.has_changes:
        return 0
    if not auto_approve and not _is_approved():
        tell("nothing was applied")
        return EXIT_FAILED
    code, skipped = _apply(project, planned.run, planned.run.plan, planned.flags)
    return code or _compute_outputs(project, skipped.union(planned.outputs), flags)


def _plan_as_apply() -> None:
    """Let the arguments of `terraform apply` in its variable count for `terraform plan`, too."""
    words = shlex.split(os.environ.get(_APPLY_FLAGS, ""))
    planning = [word for word in words if word.lstrip("-") != "auto-approve"]
    os.environ[_PLAN_FLAGS] = shlex.join(planning)


def _is_approved() -> bool:
    """Ask as Terraform does."""
    click.echo(
        "\nDo you want to perform these actions?\n  Only 'yes' will be accepted to approve.\n"
    )
    try:
        return bool(click.prompt("  Enter a value", default="", show_default=False) == "yes")
    except click.Abort:  # there is nobody to ask
        return False


def _apply_saved(ctx: click.Context, file: str) -> int:
    """Apply a plan file. That of a part says which slice it is for."""
    program, flags = find_program(ctx), flags_of(ctx)
    plan = program.folder / file
    if file.endswith(CONFIGURATION):
        raise click.UsageError(f"to apply a file, add -f: kl apply -f {file}", ctx)
    if not plan.is_file():
        raise click.UsageError(f"there is no saved plan {file}", ctx)
    name = _slice_of(plan)
    if name is None:
        tell(f"running {program.name} apply")
        return program.run(["apply", *flags, file])
    project = Project(ctx, program)
    project.lock_folder()
    if not project.call("list_slices", slice=name):
        raise KilolockError(
            "invalid_request", f"{file} was applied already, or is over 30 days old; plan again"
        )
    run = project.start_run(Run(program.data / "kl" / name))
    code, skipped = _apply(project, run, plan, flags, is_saved=True)
    return code or _compute_outputs(project, skipped, flags)


def _slice_of(plan: Path) -> str | None:
    """Return the slice that a plan is for. Its backend's address is plain text in it."""
    try:
        with zipfile.ZipFile(plan) as parts:
            found = re.search(rb"[?&]slice=(run-[0-9a-f-]{36})", parts.read("tfplan"))
    except (zipfile.BadZipFile, KeyError):  # OpenTofu can encrypt plans
        return None
    return found[1].decode() if found else None


def _apply(
    project: Project,
    run: Run,
    plan: Path,
    flags: Sequence[str],
    *,
    is_saved: bool = False,
    quiet: bool = False,
) -> tuple[int, set[str]]:
    """Apply a plan. Return the exit code, and the outputs that the server left out."""
    project.lock_folder()
    _require_saved(project)
    code = project.apply(plan, flags, quiet=quiet)
    if (project.program.folder / ERRORED).exists():
        project.end_run(run, keep_slice=True)
        tell("the state could not be saved; when the server is there, run: kl recover")
        return code or EXIT_FAILED, set()
    if code < 0:
        tell(
            f"{project.program.name} was killed; what it created in the last 20 seconds may be"
            " missing in the state"
        )
    if code > 0:
        project.tell_locks()  # somebody may have been faster
    skipped = project.skipped_outputs(run)
    # If somebody else had the lock, a saved plan is still good.
    project.end_run(run, keep_slice=is_saved and code > 0)
    return (EXIT_FAILED if code < 0 else code), skipped


def _require_saved(project: Project) -> None:
    """Raise if an earlier apply has left something that is not in the state."""
    if (project.program.folder / ERRORED).exists():
        raise KilolockError(
            "invalid_request",
            f"{ERRORED} has what an earlier apply could not save; first run: kl recover",
        )


def _compute_outputs(project: Project, names: set[str], flags: Sequence[str]) -> int:
    """Write outputs that were left out, because what they read has changed or is about to."""
    flags = [
        "-lock-timeout=60s",
        "-refresh=false",
        *(flag for flag in flags if not flag.startswith("-replace=")),
    ]
    for _ in range(_ROUNDS):
        if not names:
            return 0
        try:
            planned = plan_outputs(project, sorted(names), flags)
        except (KilolockError, PlanFailedError):  # they read something that cannot be held
            break
        code, skipped = 0, set[str]()
        if planned.has_changes:
            code, skipped = _apply(
                project, planned.run, planned.run.plan, planned.flags, quiet=True
            )
        if code:
            break
        names = skipped
    tell(f"not up to date until the next apply: output {shorten(sorted(names))}")
    return 0


@click.command(cls=TerraformCommand)
@click.pass_context
def recover(ctx: click.Context) -> None:
    """Finish what a broken apply has left: save errored.tfstate, and free the locks.

    Run this in the Terraform folder. An apply that is still at work is left alone.
    """
    project = Project(ctx, find_program(ctx))
    project.lock_folder()
    errored = project.program.folder / ERRORED
    unfinished = unfinished_runs(project.program.data)
    if errored.exists():
        project.save(errored.read_bytes())
        errored.unlink()
        tell("saved what Terraform could not save")
    elif not unfinished:
        tell("nothing to recover")
    for run in unfinished:
        project.end_run(run)
    if unfinished:
        tell(f"ended {count(len(unfinished), 'unfinished run')}, and freed the locks")


COMMANDS: Final[tuple[click.Command, ...]] = (apply, recover)
