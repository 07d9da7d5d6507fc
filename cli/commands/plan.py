"""kl plan and kl show: run the real terraform or tofu for a root module or a scope of it.

A scope is the set of resources that a plan may change, chosen with -changed, -f or -target. A
request without a scope is called plain, and behaves like `terraform plan`.

`kl plan` turns its options into a `Request`, and calls `plan_and_save`.
It hands -recursive to recursive.py, and a plain request in a directory without a Kilolock
backend to Terraform. `kl apply` plans first, too, so it shares the options and helpers here.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from cli.commands.env import root_option
from cli.commands.recursive import (
    is_recursive,
    is_review,
    plan_json_option,
    recursive_options,
    run_recursive,
    show_review,
)
from cli.commands.terraform_options import (
    PlanningCommand,
    TerraformCommand,
    binary_of,
    find_root_module,
    flags_of,
    has_kilolock_backend,
    initialize,
    refuse_other_state,
    refuse_unknown_flags,
    root_module_of,
    terraform_flags,
)
from cli.options import F
from cli.output import print_notice
from pyengine.client.applying.plan_and_save import plan_and_save
from pyengine.client.configuration.syntax.addresses import parse_target
from pyengine.client.planning.preparing.missing_init import install_missing
from pyengine.client.planning.preparing.terragrunt import require_unit_arguments
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.foreground import run_command
from pyengine.client.planning.rounds.one_round import CHANGES
from pyengine.client.planning.rounds.relaying import texts_of_file
from pyengine.client.terraform import flags
from pyengine.client.terraform.backend import RECORD
from pyengine.client.terraform.backend_sources import advise_on_backend
from pyengine.errors import EXIT_FAILED
from pyengine.hcl.module_directory import configuration_files
from pyengine.settings.backend_block import written_backend

_SWITCHES: Final = {
    "-with-dependents": "With -f or -target: also plan the blocks that the changes affect.",
    "-allow-incomplete": "With -f or -target: continue although affected blocks are left out.",
    "-changed": "Plan only changed blocks. An apply and a saved plan refresh those blocks.",
    "-explain": "With -changed: say why each block, or root module, is planned.",
    "-skip-reverts": (
        "With -changed or -f: leave out the changes that would only undo an apply whose edits this"
        " checkout lacks."
    ),
    "-allow-removed": "With -changed: destroy resources without a block, whoever added them.",
    "-accept-deletions": (
        "With -changed or -recursive: continue although a refresh finds no object of a provider."
    ),
}


def scope_options(function: F) -> F:
    """Add the options that choose a root module and a scope."""
    function = root_option(function)
    for name, text in reversed(_SWITCHES.items()):
        function = click.option(name, is_flag=True, help=text)(function)
    function = click.option(
        "-target",
        "targets",
        multiple=True,
        metavar="ADDRESS",
        help="Limit the scope to this resource or module. Can be repeated.",
    )(function)
    return click.option(
        "-f",
        "-file",
        "files",
        multiple=True,
        metavar="FILE",
        help="Limit the scope to blocks that are in this file or read it. More files can follow.",
    )(function)


def request_of(ctx: click.Context, more_files: Sequence[str], scope: dict[str, Any]) -> Request:
    """Build a request from the values of `scope_options`."""
    _check_scope_options(ctx, scope)
    initialize(ctx)
    refuse_other_state(ctx)
    require_unit_arguments(Path.cwd(), str(ctx.command.name), flags_of(ctx))

    ignored = ctx.params["ignore_policy"]
    has_scope = scope["files"] or scope["targets"] or scope["changed"]
    if not has_scope:
        command = str(ctx.command.name)
        given = [*flags.from_environment(command), *flags_of(ctx)]
        return Request(command, given, is_plain=True, ignored_policies=ignored)

    refuse_unknown_flags(ctx)
    parsed: dict[str, Any] = {
        "command": ctx.command.name,
        "ignored_policies": ignored,
        # Click reads -f=main.tf as the short option -f with the value "=main.tf".
        "files": [name.removeprefix("=") for name in (*scope["files"], *more_files)],
        "targets": [parse_target(target) for target in scope["targets"]],
        "flags": flags.collect(str(ctx.command.name), flags_of(ctx)),
    }
    return Request(**scope | parsed)


def _check_scope_options(ctx: click.Context, scope: dict[str, Any]) -> None:
    """Raise a usage error if an option contradicts another one, or needs one that is missing."""
    is_named = bool(scope["files"] or scope["targets"])
    if is_named and scope["changed"]:
        raise click.UsageError("-changed finds the scope itself; leave out -f and -target", ctx)
    if not is_named and (scope["with_dependents"] or scope["allow_incomplete"]):
        raise click.UsageError("-with-dependents and -allow-incomplete need -f or -target", ctx)
    if not scope["changed"] and (scope["explain"] or scope["allow_removed"]):
        raise click.UsageError("-explain and -allow-removed need -changed", ctx)
    if not scope["changed"] and scope["accept_deletions"]:
        raise click.UsageError("-accept-deletions needs -changed or -recursive", ctx)
    if scope["skip_reverts"]:
        if scope["targets"] or not (scope["changed"] or scope["files"]):
            raise click.UsageError("-skip-reverts needs -changed or -f, and no -target", ctx)
        if ctx.params.get("verify") or ctx.params.get("allow_reverts"):
            raise click.UsageError("-skip-reverts contradicts -verify and -allow-reverts", ctx)


def _check_output_path(
    _ctx: click.Context, _option: click.Parameter, name: str | None
) -> str | None:
    """Reject an unusable output path before the plan runs, not after it."""
    if name and (Path(name).is_dir() or not Path(name).parent.is_dir()):
        raise click.BadParameter(f"{name} is not a file in an existing directory")
    return name


summary_option = click.option(
    "-summary",
    metavar="FILE",
    callback=_check_output_path,
    help="Write a Markdown summary to this file.",
)
ignore_policy_option = click.option(
    "-ignore-policy",
    multiple=True,
    metavar="NAME",
    help="Continue although the plan does not pass this policy. Can be repeated.",
)


@click.command(cls=PlanningCommand)
@click.argument("more_files", metavar="", nargs=-1)
@scope_options
@recursive_options
@plan_json_option
@click.option(
    "-verify",
    is_flag=True,
    help="Also plan all blocks; exit with status 1 if the plans differ inside the scope.",
)
@summary_option
@click.option(
    "-values",
    is_flag=True,
    help="Show old and new values in the summary and the review file. Masks secrets.",
)
@click.option(
    "-bind-secrets",
    type=bool,
    is_flag=False,
    flag_value=True,
    default=None,
    metavar="false",
    help="Let the apply of the review file have other secrets, for a plan with placeholders.",
)
@ignore_policy_option
@click.option(
    "-out",
    metavar="FILE",
    callback=_check_output_path,
    help="Save the plan, for kl apply FILE. With -recursive: a review file.",
)
@click.option("-detailed-exitcode", is_flag=True, help="Exit with status 2 if there are changes.")
@terraform_flags
@click.pass_context
def plan(
    ctx: click.Context,
    /,
    more_files: tuple[str, ...],
    out: str | None,
    summary: str | None,
    *,
    verify: bool,
    values: bool,
    bind_secrets: bool | None,
    detailed_exitcode: bool,
    ignore_policy: tuple[str, ...],  # noqa: ARG001 - each request takes it from the context
    **scope: Any,  # noqa: ANN401 - those of scope_options
) -> int:
    """Plan the changes of a root module, of a scope of it, or of a whole repository.

    Without -changed, -f, -target and -recursive, this is a faster terraform plan. -changed, -f and
    -target limit the plan to a scope: the resources that it may change. -recursive plans many root
    modules, and previews how their changed outputs affect the root modules that read them.

    A plan without a scope passes other flags on to Terraform; write them as -name=value.

    Examples:
      kl plan                                    # the whole root module
      kl plan -changed                           # only the blocks that changed
      kl plan -f network.tf -out=network.plan    # one file; save the plan
      kl plan -target=module.app -with-dependents
      kl plan -root prod                         # one [[root]] of .kl.toml
      kl plan -recursive -changed                # all root modules below here
      kl plan -recursive -values -out=review.json  # save a review file for kl apply
      kl plan -recursive -list                   # only list them, in order
    """
    if more_files and not scope["files"]:
        raise click.UsageError(f"unexpected argument {more_files[0]!r}; a file needs -f", ctx)
    if values and not (summary or (out and is_recursive(ctx))):
        raise click.UsageError("-values needs -summary, or -recursive with -out", ctx)
    if bind_secrets is not None and not (out and is_recursive(ctx)):
        raise click.UsageError("-bind-secrets needs -recursive and -out", ctx)
    if is_recursive(ctx):
        refuse_unknown_flags(ctx)
        return run_recursive(
            ctx, scope, summary, verify=verify, detailed_exitcode=detailed_exitcode
        )

    request = request_of(ctx, more_files, scope)
    if request.is_plain:
        if verify or summary:
            raise click.UsageError("-verify and -summary need -changed, -f or -target", ctx)
        root = find_root_module(ctx)
        if root is None:
            parsed_flags = [f"-out={out}"] if out else []
            if detailed_exitcode:
                parsed_flags.append("-detailed-exitcode")
            return pass_through(ctx, "plan", *parsed_flags)
        if not out and (names := flags.values(request.flags, "-out")):  # from TF_CLI_ARGS
            out = names[-1]
    else:
        root = root_module_of(ctx)
        request = replace(request, with_values=values)

    detailed_exitcode = detailed_exitcode or flags.is_on(request.flags, "-detailed-exitcode")
    install_missing(root, request)
    status = plan_and_save(root, request, out, summary, verify=verify)
    return 0 if status == CHANGES and not detailed_exitcode else status


def pass_through(ctx: click.Context, name: str, *args: str, is_saved: bool = False) -> int:
    """Run Terraform's own command, for a directory that is not initialized for Kilolock.

    With `is_saved`, the command applies a saved plan, which has a backend of its own.
    """
    binary = binary_of(ctx)
    unguarded = "no guard or policy applies"
    if has_kilolock_backend(ctx):
        print_notice(f"this root module cannot be opened, so {unguarded}; -changed shows why")
    elif advice := advise_on_backend(Path.cwd(), binary.name):
        print_notice(advice.message)
        # Terraform's own error would suggest -migrate-state, which copies an old state.
        if advice.terraform_fails and not is_saved:
            return EXIT_FAILED
        print_notice(unguarded)
    # Terraform refuses to run with a backend block that is not initialized.
    elif (binary.data / RECORD).exists() or written_backend(Path.cwd()) is None:
        print_notice(f"the backend of this directory is not Kilolock, so {unguarded}")
    print_notice(f"running {binary.name} {name}")
    status = binary.run((name, *flags_of(ctx), *args))
    if status and not configuration_files(Path.cwd()):
        print_notice("this directory is not a root module; for those below it, use -recursive")
    return status


@click.command(cls=TerraformCommand)
@click.argument("file", metavar="PLANFILE")
@click.option("-json", "as_json", is_flag=True, help="Print the plan as JSON.")
@click.option("-no-color", is_flag=True, help="Print without colors.")
@root_option
@click.pass_context
def show(ctx: click.Context, file: str, *, as_json: bool, no_color: bool) -> int:
    """Show the saved plan PLANFILE, as terraform show does, or a review file.

    Examples:
      kl show network.plan
      kl show review.json
    """
    if is_review(Path(file)):
        show_review(Path(file), as_json=as_json)
        return 0

    switches = {"-json": as_json, "-no-color": no_color}
    args = ["show", *(name for name, is_on in switches.items() if is_on), file]
    root = find_root_module(ctx)
    if root is None:
        return binary_of(ctx).run(args)
    # The provider relay searches these texts for the resource types whose schemas Terraform needs.
    return run_command(root, args, lambda: texts_of_file(root.directory / file))


COMMANDS: Final[tuple[click.Command, ...]] = (plan, show)
