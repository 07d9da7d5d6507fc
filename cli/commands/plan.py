"""kl plan and kl show: run the real terraform or tofu, for a part of a configuration."""

import shutil
from typing import Final

import click

from cli.configuration.syntax import FullPlanNeededError
from cli.planning.planner import Request, plan_scope
from cli.planning.project import Project, tell
from cli.planning.scratch_run import CHANGES
from cli.planning.terraform import TerraformCommand, find_program, flags_of, terraform_flags
from pyengine.errors import KilolockError

scope_options: Final = (
    click.option(
        "-f",
        "-file",
        "files",
        multiple=True,
        metavar="FILE",
        help="Only what this file declares. More files can follow.",
    ),
    click.option(
        "-target",
        "targets",
        multiple=True,
        metavar="ADDRESS",
        help="Only this resource or module. Can be repeated.",
    ),
)


@click.command(cls=TerraformCommand)
@click.argument("more_files", metavar="", nargs=-1)
@scope_options[0]
@scope_options[1]
@click.option("-out", metavar="FILE", help="Save the plan, for kl apply FILE.")
@click.option("-detailed-exitcode", is_flag=True, help="Exit with 2 if there are changes.")
@terraform_flags
@click.pass_context
def plan(
    ctx: click.Context,
    more_files: tuple[str, ...],
    files: tuple[str, ...],
    targets: tuple[str, ...],
    out: str | None,
    *,
    detailed_exitcode: bool,
) -> int:
    """Show what Terraform would change in some files or resources, in seconds.

    Everything else stays as it is. Without -f and -target, this is terraform plan.
    """
    if more_files and not files:
        raise click.UsageError(f"unexpected argument {more_files[0]!r}; a file needs -f", ctx)
    program, flags = find_program(ctx), flags_of(ctx)
    words = [*flags, *([f"-out={out}"] if out else [])]
    if detailed_exitcode:
        words.append("-detailed-exitcode")
    if not files and not targets:
        tell(f"running {program.name} plan")
        return program.run(["plan", *words])

    request = Request((*files, *more_files), targets, flags)
    project = Project(ctx, program)
    try:
        planned = plan_scope(project, request)
    except FullPlanNeededError as reason:
        if out:  # applying it would change more than what was asked for
            raise KilolockError(
                "invalid_request",
                f"cannot save a plan of a part, because {reason}; to save a plan of everything,"
                " leave out -f and -target",
            ) from reason
        tell(f"running {program.name} plan for everything, because {reason}")
        return program.run(["plan", *words])
    if out:
        planned.run.plan.chmod(0o600)  # it has secrets
        shutil.move(planned.run.plan, program.folder / out)
        tell(f"saved the plan; to apply exactly that, run: kl apply {out}")
        project.end_run(planned.run, keep_slice=True)
    return CHANGES if detailed_exitcode and planned.has_changes else 0


@click.command(cls=TerraformCommand)
@click.argument("file", metavar="PLANFILE")
@click.option("-json", "as_json", is_flag=True, help="Print JSON.")
@click.option("-no-color", is_flag=True, help="Print without colours.")
@click.pass_context
def show(ctx: click.Context, file: str, *, as_json: bool, no_color: bool) -> int:
    """Show a saved plan."""
    flags = {"-json": as_json, "-no-color": no_color}
    return find_program(ctx).run(["show", *(name for name in flags if flags[name]), file])


COMMANDS: Final[tuple[click.Command, ...]] = (plan, show)
