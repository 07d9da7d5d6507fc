"""The -recursive mode of kl plan and kl apply, with its options."""

import os
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from cli.commands.terraform_options import F, flags_of
from cli.options import format_of
from cli.output import print_json, print_notice
from cli.terraform import flags as terraform_flags
from pyengine.errors import EXIT_FAILED, KilolockError

if TYPE_CHECKING:
    from cli.roots.finding.repository import Repository

_KEY: Final = "kilolock.recursive"
_MOST_JOBS: Final = 4  # by default: a large provider takes a gigabyte of memory
_CHANGES: Final = 2
# These flags apply to a single root module.
_REFUSED: Final = ("-replace", "-destroy", "-refresh-only", "-target", "-out")


def _keep(ctx: click.Context, param: click.Parameter, value: object) -> None:
    if value:
        ctx.meta.setdefault(_KEY, {})[param.name] = value


def _option(*names: str, **settings: Any) -> Callable[[F], F]:  # noqa: ANN401
    return click.option(*names, expose_value=False, callback=_keep, **settings)


def selection_options(function: F) -> F:
    """Add -recursive, -only and -exclude."""
    for name, verb in (("-exclude", "skip"), ("-only", "select only")):
        text = f"With -recursive: {verb} the root modules in or below these paths. Can be repeated."
        function = _option(name, multiple=True, metavar="PATTERN", help=text)(function)
    text = "Run in every root module below this directory, in dependency order."
    return _option("-recursive", is_flag=True, help=text)(function)


def recursive_options(function: F) -> F:
    """Add all options of -recursive for kl plan and kl apply."""
    text = "With -recursive: list the root modules, their order and its reasons; plan nothing."
    function = _option("-list", is_flag=True, help=text)(function)
    text = "With -recursive: start no further root module after a failure."
    function = _option("-fail-fast", is_flag=True, help=text)(function)
    text = f"With -recursive: run N root modules concurrently [CPUs, at most {_MOST_JOBS}]."
    function = _option("-jobs", type=click.IntRange(min=1), metavar="N", help=text)(function)
    return selection_options(function)


def is_recursive(ctx: click.Context) -> bool:
    """Return whether -recursive is given. Raises a usage error for its options without it."""
    given = ctx.meta.get(_KEY, {})
    if given and "recursive" not in given:
        raise click.UsageError(f"-{min(given).replace('_', '-')} needs -recursive", ctx)
    return bool(given)


@contextmanager
def opened_repository(ctx: click.Context, flags: Sequence[str]) -> Iterator["Repository"]:
    """Yield the root modules below the current directory. Any error in the block exits with 1."""
    from cli.roots.finding.repository import Repository
    from cli.roots.finding.servers import Servers
    from cli.roots.running.opening import prepare_environment

    given, shared = ctx.meta[_KEY], ctx.ensure_object(dict)
    started_in = Path(shared.get("started_in", Path.cwd()))
    try:
        options = {name: shared.get(name) for name in ("state_url", "actor")}
        servers = Servers(options, runs_terraform="list" not in given)
        only, exclude = given.get("only", ()), given.get("exclude", ())
        with tempfile.TemporaryDirectory(prefix="kl-") as scratch:
            repository = Repository(
                Path.cwd(), started_in, servers, flags, Path(scratch), only, exclude
            )
            prepare_environment(started_in)
            yield repository
    except KilolockError as exc:
        exc.exit_code = EXIT_FAILED
        raise


def run_recursive(
    ctx: click.Context,
    scope: Mapping[str, Any],
    summary: str | None,
    *,
    approve: Callable[[], bool] | None = None,
    verify: bool = False,
    detailed_exitcode: bool = False,
) -> int:
    """Plan or apply all root modules. approve: prompts the user; None for -auto-approve."""
    from cli.planning.request import Request
    from cli.roots.outcome import Status
    from cli.roots.reviewing import report
    from cli.roots.running.jobs import Jobs
    from cli.roots.running.planning import Planning
    from cli.roots.running.scheduler import run_roots

    given, command = ctx.meta[_KEY], str(ctx.command.name)
    flags = _checked_flags(ctx, scope, verify=verify)
    request = Request(
        command,
        [*terraform_flags.without(flags, "-json"), "-input=false"],
        changed=True,
        explain=scope["explain"],
        allow_removed=scope["allow_removed"] or not scope["changed"],
        will_apply=command == "apply",
        full=not scope["changed"],
    )
    with opened_repository(ctx, flags) as repository:
        auto_approve = approve is None or terraform_flags.is_on(flags, "-auto-approve")
        planning = Planning(repository, request, verify=verify, auto_approve=auto_approve)
        if "list" in given:
            rows = report.describe(repository, planning.order, planning.survey)
            is_json = terraform_flags.is_on(flags, "-json") or format_of(ctx) == "json"
            (print_json if is_json else report.print_list)(rows)
            for warning in repository.warnings:
                print_notice(warning)
            return EXIT_FAILED if any(row["action"] == "error" for row in rows) else 0
        outcomes = planning.outcomes
        jobs = Jobs(approve or bool, sys.stdout.buffer)
        run_roots(
            repository,
            planning.decide,
            outcomes,
            jobs,
            most_jobs=given.get("jobs") or min(os.cpu_count() or 1, _MOST_JOBS),
            fail_fast="fail_fast" in given,
            on_end=planning.conclude,
        )
    notes = report.notes(repository, planning.survey, outcomes)
    report.print_outcomes(repository, outcomes, explain=request.explain)
    for note in notes:
        print_notice(note)
    if summary:
        text = report.as_markdown(command.capitalize(), repository, outcomes, notes)
        Path(summary).write_text(text, encoding="utf-8")
    found = {outcome.status for outcome in outcomes.values()}
    errors = {Status.FAILED, Status.NOT_RUN} | ({Status.WAITING} if request.will_apply else set())
    if jobs.is_interrupted or found & errors:
        return EXIT_FAILED
    detailed_exitcode = detailed_exitcode or terraform_flags.is_on(flags, "-detailed-exitcode")
    return _CHANGES if detailed_exitcode and found & {Status.CHANGED, Status.WAITING} else 0


def _checked_flags(ctx: click.Context, scope: Mapping[str, Any], *, verify: bool) -> list[str]:
    """Return Terraform's flags, unless an option contradicts -recursive."""
    command = str(ctx.command.name)
    if any(scope[name] for name in ("files", "targets", "with_dependents", "allow_incomplete")):
        raise click.UsageError("-recursive takes whole root modules; select them with -only", ctx)
    if ctx.params.get("out"):
        raise click.UsageError("a plan with -recursive cannot be saved; leave out -out", ctx)
    if (verify or scope["allow_removed"]) and not scope["changed"]:
        raise click.UsageError("-verify and -allow-removed need -changed", ctx)
    flags = [*terraform_flags.from_environment(command), *flags_of(ctx)]
    for name in _REFUSED:
        if terraform_flags.values(flags, name):
            raise click.UsageError(f"{name} is for one root module, not for -recursive", ctx)
    if terraform_flags.is_on(flags, "-json") and "list" not in ctx.meta[_KEY]:
        raise click.UsageError("with -recursive, -json needs -list", ctx)
    if scope["changed"] and terraform_flags.is_on(flags, "-refresh"):
        raise click.UsageError("-changed does not refresh; run kl refresh first", ctx)
    return terraform_flags.collect(command, flags_of(ctx))
