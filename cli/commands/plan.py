"""kl plan and kl show: run the real terraform or tofu for a scope of a configuration."""

import os
import sys
import tempfile
import zipfile
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from cli.applying import apply_run, saved_plan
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
    TerraformCommand,
    binary_of,
    find_root_module,
    flags_of,
    refuse_other_state,
    root_module_of,
    terraform_flags,
)
from cli.configuration.addresses import parse_target
from cli.options import F
from cli.output import escaped, print_notice, print_output
from cli.planning.entry import Planned, plan_request
from cli.planning.plain import run_whole
from cli.planning.planner import Planner
from cli.planning.request import Request
from cli.planning.root_module import RootModule
from cli.planning.rounds import CHANGES, PlanFailedError, Round
from cli.planning.state_reads import read_plan_file, run_observed
from cli.planning.summary import Section, as_markdown, code, records_of, totals
from cli.roots import environment
from cli.terraform import flags
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.module_directory import configuration_files
from pyengine.state_url import StateUrl

_SWITCHES: Final = {
    "-with-dependents": "With -f or -target: also plan the blocks that the changes affect.",
    "-allow-incomplete": "With -f or -target: continue although affected blocks are left out.",
    "-changed": "Plan only changed blocks. An apply and a saved plan refresh those blocks.",
    "-explain": "With -changed: say why each block, or root module, is planned.",
    "-allow-removed": "With -changed: allow destroying resources whose block was deleted.",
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


def request_of(
    ctx: click.Context, more_files: Sequence[str], scope: dict[str, Any], *, will_apply: bool
) -> Request | None:
    """Build a request from the values of `scope_options`. Return None if they select no scope."""
    refuse_other_state(ctx)
    is_named = bool(scope["files"] or scope["targets"])
    if is_named and scope["changed"]:
        raise click.UsageError("-changed finds the scope itself; leave out -f and -target", ctx)
    if not is_named and (scope["with_dependents"] or scope["allow_incomplete"]):
        raise click.UsageError("-with-dependents and -allow-incomplete need -f or -target", ctx)
    if not scope["changed"] and (scope["explain"] or scope["allow_removed"]):
        raise click.UsageError("-explain and -allow-removed need -changed", ctx)
    if not is_named and not scope["changed"]:
        return None
    parsed: dict[str, Any] = {
        "command": ctx.command.name,
        "files": [name.removeprefix("=") for name in (*scope["files"], *more_files)],
        "targets": [parse_target(target) for target in scope["targets"]],
        "flags": flags.collect(str(ctx.command.name), flags_of(ctx)),
    }
    refreshes = flags.is_on(parsed["flags"], "-refresh", default=will_apply)
    return Request(**scope | parsed, will_apply=will_apply, refreshes=refreshes)


def _in_a_directory(_ctx: click.Context, _option: click.Parameter, name: str | None) -> str | None:
    """Reject an unusable output path before the plan runs, not after it."""
    if name and (Path(name).is_dir() or not Path(name).parent.is_dir()):
        raise click.BadParameter(f"{name} is not a file in an existing directory")
    return name


summary_option = click.option(
    "-summary",
    metavar="FILE",
    callback=_in_a_directory,
    help="Write a Markdown summary, without attribute values, to this file.",
)


def prompt_variable(name: str, description: str, is_secret: bool) -> str | None:
    """Prompt as Terraform does."""
    click.echo(f"var.{name}" + (f"\n  {escaped(description)}\n" if description else ""))
    is_terminal = sys.stdin.isatty()
    try:
        hidden = is_secret and is_terminal
        return str(click.prompt("  Enter a value", "", hide_input=hidden, show_default=False))
    except click.Abort:
        if is_terminal:
            raise
        return None  # Terraform reports the missing variable


@click.command(cls=TerraformCommand)
@click.argument("more_files", metavar="", nargs=-1)
@scope_options
@recursive_options
@plan_json_option
@click.option(
    "-verify",
    is_flag=True,
    help="Also run the full plan; exit with status 1 if the plans differ inside the scope.",
)
@summary_option
@click.option(
    "-out",
    metavar="FILE",
    callback=_in_a_directory,
    help="Save the plan, for kl apply FILE. With -recursive: a review file, without values.",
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
    detailed_exitcode: bool,
    **scope: Any,  # noqa: ANN401 - those of scope_options
) -> int:
    """Plan the changes of a root module, of a scope of it, or of a whole repository.

    Without -changed, -f, -target and -recursive, this is a faster terraform plan. -changed, -f and
    -target limit the plan to a scope: the resources that it may change. -recursive plans many root
    modules, and previews how their changed outputs affect the root modules that read them.

    Examples:
      kl plan                                    # the whole root module
      kl plan -changed                           # only the blocks that changed
      kl plan -f network.tf -out=network.plan    # one file; save the plan
      kl plan -target=module.app -with-dependents
      kl plan -root prod                         # one [[root]] of .kl.toml
      kl plan -recursive -changed                # all root modules below here
      kl plan -recursive -out=review.json        # a bound for kl apply -recursive
      kl plan -recursive -list                   # only list them, in order
    """
    if more_files and not scope["files"]:
        raise click.UsageError(f"unexpected argument {more_files[0]!r}; a file needs -f", ctx)
    if is_recursive(ctx):
        return run_recursive(
            ctx, scope, summary, verify=verify, detailed_exitcode=detailed_exitcode
        )
    request = request_of(ctx, more_files, scope, will_apply=bool(out))
    if request is None:
        if verify or summary:
            raise click.UsageError("-verify and -summary need -changed, -f or -target", ctx)
        own = [f"-out={out}"] if out else []
        if detailed_exitcode:
            own.append("-detailed-exitcode")
        return run_plain(ctx, "plan", *own)
    detailed_exitcode = detailed_exitcode or flags.is_on(request.flags, "-detailed-exitcode")
    code = _plan_scope(root_module_of(ctx), request, out, summary, verify=verify)
    return 0 if code == CHANGES and not detailed_exitcode else code


def _plan_scope(
    root: RootModule, request: Request, out: str | None, summary: str | None, *, verify: bool
) -> int:
    """Return the exit code of -detailed-exitcode."""
    planner, planned = Planner(root), None
    try:
        planned = plan_request(planner, request, prompt_variable)
        if summary:
            Path(summary).write_text(_summary_of(root, planned), encoding="utf-8")
        if verify and not planned.strategy.verify(planned.last):
            return EXIT_FAILED
    except PlanFailedError as exc:
        print_output(exc.output if planned else b"")
        return EXIT_FAILED
    if planned.objection and out:
        raise KilolockError("invalid_request", planned.objection)
    if planned.objection:
        print_notice(f"kl apply would stop: {planned.objection}")
    if out:
        _save(root, planned.last, planner.fallback, request.flags, out)
    return CHANGES if planned.last.has_changes else 0


def _summary_of(root: RootModule, planned: Planned) -> str:
    changes = records_of(planned.last.plan)
    section = Section("", [*filter(None, [planned.objection]), *planned.notices], changes)
    return as_markdown(f"Plan for {code(root.state.name)}", totals(changes).capitalize(), [section])


def _save(root: RootModule, last: Round, reason: str | None, args: Sequence[str], out: str) -> None:
    saved_plan.save(root, last, saved_plan.describe(root, last, reason), args, Path(out))
    root.runs.end(last.run, keep_slice=True)
    apply = root.command("apply", f"./{out}" if out.startswith("-") else out)
    print_notice(f"saved the plan; to apply it, run: {apply}")


def run_plain(ctx: click.Context, name: str, *args: str) -> int:
    """Run Terraform's own command for the whole configuration."""
    binary = binary_of(ctx)
    print_notice(f"running {binary.name} {name}")
    code = _run_relayed(ctx, (name, *flags_of(ctx), *args))
    if code and not configuration_files(Path.cwd()):
        print_notice("this directory is not a root module; for those below it, use -recursive")
    return code


def _run_relayed(ctx: click.Context, args: Sequence[str]) -> int:
    root = find_root_module(ctx)
    if root is None:
        return binary_of(ctx).run(args)
    if args[0] == "show":
        return run_whole(root, args)
    if args[0] == "apply":
        if len(args) > 1 and not args[-1].startswith("-"):
            _prepare_saved(root, Path(args[-1]))
        return run_observed(root, args, partial(apply_run.run_whole_apply, root))
    code = run_observed(root, args, partial(_plan_whole, root))
    for name in flags.values(args, "-out"):
        if environment.ADDED in os.environ and code != EXIT_FAILED and zipfile.is_zipfile(name):
            with zipfile.ZipFile(name, "a") as parts:
                parts.comment = _label(root)
    return code


def _prepare_saved(root: RootModule, plan: Path) -> None:
    """Terraform saves no address that comes from the environment, so kl labels such a plan."""
    with suppress(zipfile.BadZipFile), zipfile.ZipFile(plan) as parts:
        if parts.comment not in (b"", _label(root)):
            state = parts.comment.decode(errors="replace")
            raise KilolockError("invalid_request", f"{plan} was planned for the state {state}")
    if (own := environment.leaving()) and root.binary.refuses_variables:
        environment.change({"TF_CLI_ARGS_apply": own["TF_CLI_ARGS_apply"]})


def _label(root: RootModule) -> bytes:
    address = StateUrl.read(str(root.settings.state_url))
    return f"{address} on {address.server}".encode()


def _plan_whole(root: RootModule, args: Sequence[str]) -> int:
    """Run Terraform's own plan. A wrapper may turn the exit code 2 into 0, so check the plan."""
    binary, given = root.binary, [*flags.from_environment("plan"), *args[1:]]
    if not flags.is_on(given, "-detailed-exitcode"):
        return run_whole(root, args)
    with tempfile.TemporaryDirectory(prefix="kl-") as place:
        saved = flags.values(given, "-out")
        path = root.directory / saved[-1] if saved else Path(place, "plan")
        if not saved:
            binary.variables["TF_IN_AUTOMATION"] = "1"  # without hints about the file
        code = run_whole(root, args if saved else [*args, f"-out={path}"])
        if code or not path.is_file():
            return code
        plan = read_plan_file(root, path, given)
    if plan.is_errored:
        return EXIT_FAILED
    is_refreshed = plan.has_drift and flags.is_on(given, "-refresh-only")
    return CHANGES if plan.has_changes or is_refreshed else 0


@click.command(cls=TerraformCommand)
@click.argument("file", metavar="PLANFILE")
@click.option("-json", "as_json", is_flag=True, help="Print the plan as JSON.")
@click.option("-no-color", is_flag=True, help="Print without colors.")
@root_option
@click.pass_context
def show(ctx: click.Context, file: str, *, as_json: bool, no_color: bool) -> int:
    """Show the saved plan PLANFILE, as terraform show does, or a review file."""
    if is_review(Path(file)):
        show_review(Path(file), as_json=as_json)
        return 0
    flags = {"-json": as_json, "-no-color": no_color}
    return _run_relayed(ctx, ["show", *(name for name in flags if flags[name]), file])


COMMANDS: Final[tuple[click.Command, ...]] = (plan, show)
