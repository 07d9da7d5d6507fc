"""kl refresh: ask the providers for the current values of a state."""

import asyncio
import os
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from cli.client import Client, use
from cli.commands.recursive import is_recursive, opened_repository, selection_options
from cli.commands.terraform_options import TerraformCommand, flags_of, variable_flags
from cli.options import Time, format_of, settings_of, shared_options
from cli.output import cell, count, print_json, print_list, print_pairs
from cli.state_options import slice_of, state_argument
from cli.terraform.backend import slice_in
from pyengine import times
from pyengine.errors import EXIT_FAILED
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.result import Message, Options, Progress, Result
from pyengine.settings import load, split_state_url
from pyengine.settings.trust import same_server


class _Seconds(click.IntRange):
    """A timeout in seconds, or with units as in Terraform."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> int:
        """Return seconds."""
        try:
            return super().convert(times.parse_seconds(str(value)), param, ctx)
        except ValueError as exc:
            self.fail(str(exc), param, ctx)


search_path_option = click.option(
    "-provider-search-path",
    "search_path",
    multiple=True,
    metavar="DIR",
    type=click.Path(path_type=Path),
    help="Look for providers here first. Can be repeated [KL_PROVIDER_PATH].",
)
concurrency_option = click.option(
    "-concurrency",
    type=click.IntRange(min=1),
    default=lambda: os.cpu_count() or 1,
    show_default="CPUs",
    help="How many providers run at the same time.",
)


@click.command(cls=TerraformCommand)
@state_argument
@click.option("-dry-run", is_flag=True, help="Show what would change. Write nothing.")
@click.option(
    "-accept-deletions",
    is_flag=True,
    help="Remove gone objects from the state, even if nothing confirms their deletion.",
)
@click.option(
    "-upgrade",
    is_flag=True,
    help="Store the schema versions of newer providers. This is the default in the directory of the"
    " configuration.",
)
@click.option("-fail-fast", is_flag=True, help="Stop at the first object that fails.")
@concurrency_option
@click.option(
    "-parallelism",
    type=click.IntRange(min=1),
    default=10,
    show_default=True,
    help="How many objects each provider reads at the same time.",
)
@variable_flags
@search_path_option
@click.option(
    "-timeout",
    type=_Seconds(min=1),
    metavar="DURATION",
    help="Give up after this time, such as 10m [never].",
)
@click.option(
    "-lock-timeout",
    type=_Seconds(min=0),
    metavar="DURATION",
    default="60s",
    show_default=True,
    help="How long to wait for the locks of others.",
)
@selection_options
@click.option("-all", "every", is_flag=True, help="Refresh all states, for a scheduled job.")
@click.option(
    "-older-than",
    metavar="TIME",
    type=Time(),
    default="0h",
    help="With -all: only states whose last refresh is older, such as 24h.",
)
@click.option(
    "-jobs",
    type=click.IntRange(min=1),
    default=1,
    show_default=True,
    help="With -all or -recursive: how many states at the same time.",
)
@click.option(
    "-webhook",
    metavar="URL",
    envvar="KL_WEBHOOK",
    help="With -all or -recursive: post a summary to this URL if something changed or failed"
    " [KL_WEBHOOK].",
)
@shared_options
@click.pass_context
def refresh(
    ctx: click.Context,
    /,
    name: str | None,
    search_path: tuple[Path, ...],
    every: bool,
    older_than: str,
    jobs: int,
    webhook: str | None,
    **options: Any,  # noqa: ANN401
) -> int:
    """Read the current values of all resources from their providers, and store what changed.

    Nothing in the cloud is touched. Outputs keep their values until the next apply. If one object
    fails, nothing is stored, and the exit code is 1.

    In a root module, providers get the arguments of their blocks unless a configuration is stored,
    and changes that ignore_changes covers are not listed as drift.
    """
    if is_recursive(ctx):
        is_named = name is not None or "state" in ctx.ensure_object(dict)
        if every or is_named or older_than != times.parse_interval("0h"):
            raise click.UsageError("-recursive takes no state, -all or -older-than", ctx)
        return _refresh_roots(ctx, search_path, Options(**options), jobs, webhook)
    if every:
        from cli.commands.refresh_all import refresh_all

        if name is not None:
            raise click.UsageError("-all and the name of a state exclude each other", ctx)
        if flags_of(ctx):
            raise click.UsageError("-all uses stored configurations, and takes no variables", ctx)
        chosen = Options(**options, skip_relative_paths=True)
        search = SearchPath.from_environment(search_path)
        return refresh_all(ctx, chosen, search, older_than=older_than, jobs=jobs, webhook=webhook)
    return _refresh_one(ctx, name, search_path, Options(**options))


def _refresh_roots(
    ctx: click.Context,
    search_path: tuple[Path, ...],
    options: Options,
    jobs: int,
    webhook: str | None,
) -> int:
    from cli.commands.refresh_all import Outcome, report
    from cli.planning.hints import print_notice
    from cli.roots.jobs import Jobs
    from cli.roots.refreshing import refresh_roots

    with opened_repository(ctx, flags_of(ctx)) as repository:
        processes = Jobs(bool, sys.stderr.buffer)  # standard output may be JSON
        found = refresh_roots(repository, processes, flags_of(ctx), options, search_path, jobs)
    for warning in repository.warnings:
        print_notice(warning)
    outcomes = []
    for root, result in found.items():
        name = str(root.address or root.name)
        outcome = (
            Outcome(name, error=str(result)) if isinstance(result, str) else Outcome.of(result)
        )
        outcomes.append(msgspec.structs.replace(outcome, state=name))
    return report(ctx, outcomes, dry_run=options.dry_run, webhook=webhook)


def _refresh_one(
    ctx: click.Context, name: str | None, search_path: tuple[Path, ...], options: Options
) -> int:
    from cli.refreshing import Work, refresh_root_module
    from pyengine.refresh.providers import Session
    from pyengine.refresh.run import refresh as run_refresh

    def connect(work: Work) -> Any:  # noqa: ANN401 - the result of `work`
        async def announced(client: Client) -> Any:  # noqa: ANN401
            try:
                return await work(client)
            except asyncio.CancelledError:
                click.echo("kl: cancelled: the refresh was interrupted and wrote nothing", err=True)
                raise

        return use(ctx, announced, pool=True)

    state, slice_name = slice_of(ctx, name)
    with _progress_bar() as progress:
        if _is_root_module_of(ctx, state, slice_name):
            given = ctx.ensure_object(dict)
            result = refresh_root_module(
                Path.cwd(),
                flags_of(ctx),
                options,
                started_in=given.get("started_in"),
                given={key: given.get(key) for key in ("state_url", "actor")},
                search_path=search_path,
                progress=progress,
                use=connect,
            )
        elif flags_of(ctx):
            raise click.UsageError(
                f"-var and -var-file need the root module of {state}, after terraform init", ctx
            )
        else:
            search = SearchPath.from_environment(search_path)
            options = msgspec.structs.replace(options, slice=slice_name)
            result = connect(
                lambda c: run_refresh(Session(c), state, options, search, os.environ, progress)
            )
    _report(ctx, result)
    return 0 if result.status == "succeeded" else EXIT_FAILED


def _is_root_module_of(ctx: click.Context, state: str, slice_name: str) -> bool:
    """Tell whether `terraform init` has recorded this state here, on the server that is used."""
    url, used = load(of_folder=True).state_url, settings_of(ctx)
    return (
        url is not None
        and split_state_url(url)[1] == state
        and slice_name in ("", slice_in(url))
        and (used.transport == "sql" or same_server(used.state_url, url))
    )


def _report(ctx: click.Context, result: Result) -> None:
    if format_of(ctx) == "json":
        print_json(_as_json(result))
    else:
        _print_result(result)
        if result.slice:
            click.echo(f"kl: this refresh covers only the slice {cell(result.slice)}", err=True)
    if kept := sum(change.is_kept for change in result.changes):
        click.echo(
            f"kl: {count(kept, 'deleted object')} stayed in the state, because nothing confirms"
            " the deletion; check directory, region and account, then add -accept-deletions",
            err=True,
        )


def _as_json(result: Result) -> dict[str, Any]:
    """Return the result with the counters of its row in kl.refresh_runs."""
    return msgspec.structs.asdict(result) | {
        "resources_changed": len(result.changes),
        "resources_failed": len(result.failures),
        "changed_addresses": sorted(map(str, result.changes)),
        "warnings": [
            msgspec.structs.asdict(item) | {"diagnostic": item.diagnostics[0]}
            for item in result.warnings
        ],
    }


def _print_result(result: Result) -> None:
    """Print the same keys every time, then the lists that are not empty."""
    deleted = [str(change) for change in result.changes if change.kind == "deleted"]
    drifted = [str(change) for change in result.changes if change.is_drift]
    others = Counter(change.kind for change in result.changes if not change.is_drift)
    print_pairs(
        (
            ("state", result.state),
            ("run", result.refresh_run_id),
            ("status", result.status),
            ("dry run", "yes" if result.dry_run else "no"),
            ("from version", _version(result.from_version_no, result.from_serial)),
            ("to version", _version(result.to_version_no, result.to_serial)),
            ("resources checked", result.resources_checked),
            ("resources changed", len(result.changes)),
            ("resources deleted", len(deleted)),
            ("resources failed", len(result.failures)),
            ("resources superseded", result.resources_superseded),
            ("resources skipped", result.resources_skipped),
            ("error", result.error_summary and _line(result.error_summary)),
        )
    )
    elsewhere = "see the view current_resource_drift, or kl drift"
    if result.to_version_no is None:
        elsewhere = "add -json; current_resource_drift has only saved refreshes"
    print_list("drift addresses", drifted, elsewhere)
    print_list("deleted", deleted, elsewhere)
    if others:
        click.echo("not drift: " + ", ".join(f"{others[kind]} {kind}" for kind in sorted(others)))
    print_list("failed", merged(result.failures), "-json")
    print_list("warnings", merged(result.warnings), "-json")
    for provider, output in result.outputs.items():
        click.echo(f"kl: {cell(provider)} crashed. Its last output:", err=True)
        for line in output.splitlines():
            click.echo(f"  {cell(line.expandtabs(4))}", err=True)


def merged(messages: Iterable[Message]) -> list[str]:
    """Return a line for each message, even if many objects have it."""
    places: dict[str, list[str]] = {}
    for item in messages:
        places.setdefault(item.message, []).append(item.address or item.provider or "kl")
    return [
        f"{first}{f' and {len(others)} more' if others else ''}: {_line(message)}"
        for message, (first, *others) in places.items()
    ]


def _line(text: str) -> str:
    return " ".join(text.split())


def _version(version_no: int | None, serial: int | None) -> str | None:
    return None if version_no is None else f"v{version_no}, serial {serial}"


@contextmanager
def _progress_bar() -> Iterator[Progress]:
    """Draw a bar on a terminal."""
    if not sys.stderr.isatty():
        yield lambda _done, _total: None
        return
    from rich.console import Console
    from rich.progress import Progress as Bars

    with Bars(console=Console(stderr=True), transient=True) as bars:
        bar = bars.add_task("refreshing", total=None)
        yield lambda done, total: bars.update(bar, completed=done, total=total)


COMMANDS: Final[tuple[click.Command, ...]] = (refresh,)
