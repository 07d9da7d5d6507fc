"""kl apply, kl abort and kl recover.

`kl apply` checks its options, and takes one of three ways:

- With -recursive, `run_recursive` applies many root modules.
- With a plan file, `_apply_saved` applies that plan.
- Otherwise, `_apply_unsaved` applies a new plan of one root module.

A scope is the set of resources that a plan may change, chosen with -changed, -f or -target. A
request or a saved plan without a scope is called plain. A plain apply in a directory without a
Kilolock backend is passed on to Terraform. The work itself is in client/applying.
"""

from dataclasses import replace
from pathlib import Path
from typing import Any, Final
from uuid import UUID

import click

from cli.calls import call, invocation_of
from cli.commands.env import root_option
from cli.commands.plan import (
    ignore_policy_option,
    pass_through,
    request_of,
    scope_options,
    summary_option,
)
from cli.commands.recursive import (
    is_recursive,
    is_review,
    recursive_options,
    run_recursive,
)
from cli.commands.terraform_options import (
    PlanningCommand,
    TerraformCommand,
    find_root_module,
    flags_of,
    initialize,
    refuse_other_state,
    refuse_unknown_flags,
    root_module_of,
    terraform_flags,
)
from cli.options import TEXT, Command, format_of, shared_options
from cli.output import kl_command, print_json
from pyengine.client.applying import failures, recovery, saved_plan
from pyengine.client.applying.from_file import apply_file
from pyengine.client.applying.from_request import plan_and_apply
from pyengine.client.configuration.syntax.expressions import CONFIGURATION
from pyengine.client.conflicts.links import OVERRIDE
from pyengine.client.planning.preparing.missing_init import install_missing
from pyengine.client.planning.request import ALLOW_REVERTS, Request
from pyengine.client.terraform import flags
from pyengine.errors import KilolockError

# These options switch off a guard, so each apply run records them.
_OVERRIDES: Final = (
    OVERRIDE,
    ALLOW_REVERTS,
    "-allow-removed",
    "-allow-incomplete",
    "-accept-deletions",
    "-ignore-policy",
)


@click.command(cls=PlanningCommand)
@click.argument("names", metavar="[PLANFILE]", nargs=-1)
@scope_options
@recursive_options
@summary_option
@ignore_policy_option
@click.option(
    "-plan-spec", metavar="PLANFILE", help="Apply this saved plan, like the argument PLANFILE."
)
@click.option(
    OVERRIDE,
    is_flag=True,
    help="Without a prompt, also destroy objects that another state manages, undo a state mv,"
    " or destroy a root module that another one reads.",
)
@click.option(
    ALLOW_REVERTS,
    is_flag=True,
    help="Continue although the plan undoes a colleague's apply, whose edits this checkout lacks.",
)
@click.option("-auto-approve", is_flag=True, help="Skip the confirmation prompt.")
@terraform_flags
@click.pass_context
def apply(
    ctx: click.Context,
    /,
    names: tuple[str, ...],
    plan_spec: str | None,
    summary: str | None,
    *,
    auto_approve: bool,
    allow_reverts: bool,  # noqa: ARG001 - `_given_overrides` reads it
    ignore_other_states: bool,  # noqa: ARG001 - `_given_overrides` reads it
    ignore_policy: tuple[str, ...],
    **scope: Any,  # noqa: ANN401 - those of scope_options
) -> int:
    """Apply the changes of a root module, of a scope of it, or of a whole repository.

    kl shows the plan and, after confirmation, applies exactly that plan. Without -changed, -f,
    -target and -recursive, it applies everything, and passes other flags on to Terraform; write
    them as -name=value. With a scope, others can apply other scopes of the state at the same time.
    Outputs that also read resources outside the scope may be computed afterward, from this
    checkout.

    PLANFILE is a plan that kl plan -out saved. It is applied without confirmation. With
    -recursive, it is a review file: each root module is planned again, and is applied only if all
    of its changes are in that file.

    Examples:
      kl apply                        # the whole root module
      kl apply -changed               # only the blocks that changed
      kl apply -f network.tf          # only the blocks of one file
      kl apply network.plan           # a saved plan
      kl apply -recursive -changed    # all root modules below this directory
      kl apply -recursive review.json # only the changes that were reviewed
    """
    # After -f, positional arguments are further files of the scope.
    has_plan_file = plan_spec is not None or bool(names and not scope["files"])
    given = [*flags.from_environment("apply"), *flags_of(ctx)]
    is_approved = auto_approve or flags.is_on(given, "-auto-approve")
    invocation = invocation_of(ctx)
    invocation.overrides = _given_overrides(ctx)
    is_unattended = is_approved or has_plan_file
    invocation.resources.enter_context(failures.announcing(invocation, is_unattended=is_unattended))

    if is_recursive(ctx):
        refuse_unknown_flags(ctx)
        if len(names) > 1 or "" in names or plan_spec is not None:
            raise click.UsageError("-recursive takes at most one review file", ctx)
        review_file = names[0] if names else None
        return run_recursive(ctx, scope, summary, review_file=review_file)
    if summary:
        raise click.UsageError("-summary needs -recursive", ctx)

    if has_plan_file:
        plans = names if plan_spec is None else (*names, plan_spec)
        if len(plans) > 1 or any(scope.values()):
            raise click.UsageError(
                "a saved plan cannot be combined with a scope or another plan", ctx
            )
        return _apply_saved(ctx, plans[0], ignore_policy)

    request = request_of(ctx, names, scope)
    return _apply_unsaved(ctx, request, auto_approve=auto_approve)


def _apply_unsaved(ctx: click.Context, request: Request, *, auto_approve: bool) -> int:
    """Check the flags for a new plan of the current root module, and have it applied."""
    root = find_root_module(ctx) if request.is_plain else root_module_of(ctx)
    if root is None:
        parsed_flags = ["-auto-approve"] if auto_approve else []
        return pass_through(ctx, "apply", *parsed_flags)

    auto_approve = auto_approve or flags.is_on(request.flags, "-auto-approve")
    if flags.is_on(request.flags, "-json") and not auto_approve:
        problem = "-json needs -auto-approve or a saved plan"
        if request.is_plain:  # Terraform exits with status 1
            raise KilolockError("invalid_request", problem)
        raise click.UsageError(problem, ctx)
    install_missing(root, request)
    return plan_and_apply(root, replace(request, is_approved=auto_approve))


def _given_overrides(ctx: click.Context) -> list[str]:
    """Return the overrides as the user would type them. A repeatable one has several values."""
    given = []
    for option in _OVERRIDES:
        value = ctx.params[option.removeprefix("-").replace("-", "_")]
        if isinstance(value, tuple):
            given += [f"{option} {argument}" for argument in value]
        elif value:
            given.append(option)
    return given


def _apply_saved(ctx: click.Context, name: str, ignored_policies: tuple[str, ...]) -> int:
    """Apply the plan in the file `name`."""
    initialize(ctx)
    refuse_other_state(ctx)
    if name.endswith(CONFIGURATION):
        raise click.UsageError(f"to apply a file, add -f: {kl_command('apply', '-f', name)}", ctx)
    if not Path(name).is_file():
        raise click.UsageError(f"there is no saved plan {name}", ctx)
    if is_review(Path(name)):
        command = kl_command("apply", "-recursive", name)
        raise click.UsageError(f"to apply a review file, add -recursive: {command}", ctx)

    # The manifest is kl's description of a saved plan. A plan from Terraform itself has none.
    manifest = saved_plan.read_manifest(Path(name))
    root = root_module_of(ctx) if manifest and not manifest.is_plain else find_root_module(ctx)
    if root is None:
        return pass_through(ctx, "apply", name, is_saved=True)
    if manifest is None or manifest.is_plain:
        given = [*flags.from_environment("apply"), *flags_of(ctx)]
    else:
        refuse_unknown_flags(ctx)
        given = flags.collect("apply", flags_of(ctx))
    return apply_file(root, name, manifest, given, ignored_policies)


@click.command(cls=Command)
@click.argument("run_id", type=click.UUID)
@click.option(
    "-reason", type=TEXT, help="The reason, which is recorded and shown to the run's user."
)
@shared_options
@click.pass_context
def abort(ctx: click.Context, run_id: UUID, reason: str | None) -> None:
    """Stop a running kl apply as Ctrl-C would. kl status shows its RUN_ID.

    Terraform finishes the operations that have begun, saves the state and releases its lock.
    If its process was killed, the lock remains; use kl recover or kl unlock.
    Aborting another token's run requires the admin permission.

    Examples:
      kl abort 3f2a9c1e-5b7d-4e2a-9c61-0d8f4a7b3e52 -reason "wrong branch"
    """
    run = call(ctx, "abort_apply_run", apply_id=str(run_id), reason=reason)
    if format_of(ctx) == "json":
        print_json(run)
    else:
        click.echo(f"run {run_id} aborted")


@click.command(cls=TerraformCommand)
@root_option
@click.pass_context
def recover(ctx: click.Context) -> None:
    """Recover from an interrupted apply: save errored.tfstate, and release the locks.

    Run this in the root module. It does not affect an apply that is still running. It names
    any other lock, and the command that releases it.

    Exits with status 1 if errored.tfstate cannot be saved, if Terraform was killed while objects
    that it was creating were unsaved, or if the server has lost the record of the run. In each
    case, you may have to import the run's objects.

    Examples:
      kl recover
      kl recover -root prod
    """
    refuse_other_state(ctx)
    recovery.recover(root_module_of(ctx))


COMMANDS: Final[tuple[click.Command, ...]] = (apply, abort, recover)
