"""kl apply, kl abort and kl recover."""

from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from uuid import UUID

import click

from cli.applying import apply_run, recovery, saved_plan
from cli.applying.apply import apply_plan, apply_saved, require_saved
from cli.client import call
from cli.commands.plan import ask_variable, request_of, run_plain, scope_options
from cli.commands.terraform_options import (
    TerraformCommand,
    flags_of,
    refuse_other_state,
    root_module_of,
    terraform_flags,
)
from cli.configuration.expressions import CONFIGURATION
from cli.options import TEXT, Command, format_of, shared_options
from cli.output import kl_command, print_json
from cli.planning import git
from cli.planning.entry import plan_request
from cli.planning.hints import print_notice
from cli.planning.planner import Planner
from cli.planning.request import Request
from cli.planning.rounds import FALLBACK, NATIVE, PlanFailedError
from cli.terraform import flags
from pyengine.errors import EXIT_FAILED, KilolockError


@click.command(cls=TerraformCommand)
@click.argument("names", metavar="[PLANFILE]", nargs=-1)
@scope_options
@click.option("-plan-spec", metavar="PLANFILE", help="Apply this saved plan.")
@click.option("-auto-approve", is_flag=True, help="Skip the confirmation prompt.")
@terraform_flags
@click.pass_context
def apply(
    ctx: click.Context,
    /,
    names: tuple[str, ...],
    plan_spec: str | None,
    *,
    auto_approve: bool,
    **scope: Any,  # noqa: ANN401 - those of scope_options
) -> int:
    """Apply what changed, or some files or resources and nothing else.

    kl shows the plan and applies exactly that plan after confirmation. A saved plan needs none.
    Outputs that also read other resources may be computed afterward, from this checkout.
    Colleagues can apply other scopes at the same time.
    """
    if plan_spec is not None or (names and not scope["files"]):
        plans = names if plan_spec is None else (*names, plan_spec)
        if len(plans) > 1 or any(scope.values()):
            raise click.UsageError("a saved plan cannot be combined with anything else", ctx)
        return _apply_saved(ctx, plans[0])
    request = request_of(ctx, names, scope, will_apply=True)
    if request is None:
        return run_plain(ctx, "apply", *["-auto-approve"] * auto_approve)
    auto_approve = auto_approve or flags.is_on(request.flags, "-auto-approve")
    if flags.is_on(request.flags, "-json") and not auto_approve:
        raise click.UsageError("-json needs -auto-approve or a saved plan", ctx)
    return _apply_scope(ctx, request, auto_approve=auto_approve)


def _apply_scope(ctx: click.Context, request: Request, *, auto_approve: bool) -> int:
    root = root_module_of(ctx)
    require_saved(root)
    planner, manifest = Planner(root), None

    def end_unapplied(status: str, error: str | None) -> int:
        lane, commit = FALLBACK if planner.fallback else NATIVE, git.current_commit(root.directory)
        described = manifest or saved_plan.Manifest(lane, "unplanned", commit=commit)
        with suppress(KilolockError):  # nothing has changed, and the first error matters more
            apply_run.finish(root, apply_run.begin(root, described), status, error)
        return EXIT_FAILED if error else 0

    try:
        planned = plan_request(planner, request, ask_variable)
    except PlanFailedError:
        return end_unapplied("failed", "the plan failed")
    except KilolockError as exc:
        if exc.code == "invalid_request":
            end_unapplied("failed", exc.message)
        raise
    last = planned.last
    manifest = saved_plan.describe(root, last, planner.fallback)
    if planned.objection and (auto_approve or not request.changed):
        end_unapplied("failed", planned.objection)
        raise KilolockError("invalid_request", planned.objection)
    if not last.needs_apply:
        return end_unapplied("committed", None)
    if planned.objection:
        print_notice(f"warning: {planned.objection}, or answer yes")
    if last.has_changes and not auto_approve and not _is_approved():
        print_notice("nothing was applied")
        return end_unapplied("aborted", "the plan was not approved")
    return apply_plan(root, last.run, last.run.plan, manifest, request.flags)


def _is_approved() -> bool:
    """Ask as Terraform does."""
    click.echo(
        "\nDo you want to perform these actions?\n  Only 'yes' will be accepted to approve.\n"
    )
    try:
        return bool(click.prompt("  Enter a value", default="", show_default=False) == "yes")
    except click.Abort:  # there is no input
        return False


def _apply_saved(ctx: click.Context, name: str) -> int:
    refuse_other_state(ctx)
    if name.endswith(CONFIGURATION):
        raise click.UsageError(f"to apply a file, add -f: {kl_command('apply', '-f', name)}", ctx)
    if not Path(name).is_file():
        raise click.UsageError(f"there is no saved plan {name}", ctx)
    manifest = saved_plan.read_manifest(Path(name))
    if manifest is None:
        return run_plain(ctx, "apply", name)
    root = root_module_of(ctx)
    if Planner(root).fallback and manifest.lane == NATIVE:
        raise KilolockError(
            "invalid_request",
            f"{name} uses the {NATIVE} lane, but {Planner(root).fallback}; plan again",
        )
    return apply_saved(root, name, manifest, flags.collect("apply", flags_of(ctx)))


@click.command(cls=Command)
@click.argument("run_id", type=click.UUID)
@click.option("-reason", type=TEXT, help="Shown to the user who is applying, and recorded.")
@shared_options
@click.pass_context
def abort(ctx: click.Context, run_id: UUID, reason: str | None) -> None:
    """Stop a running kl apply as Ctrl-C would. kl status shows the IDs of runs.

    Terraform finishes the operations that have begun, saves the state and releases its lock.
    Aborting a run of another token needs the permission admin.
    """
    run = call(ctx, "abort_apply_run", apply_id=str(run_id), reason=reason)
    if format_of(ctx) == "json":
        print_json(run)
    else:
        click.echo(f"run {run_id} aborted")


@click.command(cls=TerraformCommand)
@click.pass_context
def recover(ctx: click.Context) -> None:
    """Recover from an interrupted apply: save errored.tfstate, and release the locks.

    Run this in the root module. An apply that is still running is left alone.
    """
    refuse_other_state(ctx)
    recovery.recover(root_module_of(ctx))


COMMANDS: Final[tuple[click.Command, ...]] = (apply, abort, recover)
