"""kl refresh: read the current values of a state's resources from their providers.

A refresh (pyengine/refresh) calls the provider plugins directly, and records the changes made
outside Terraform as drift. pyengine/client/refreshing does the work for one state, for -all and
for -recursive.
"""

import asyncio
import os
import re
import uuid
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from cli.calls import invocation_of, use, use_delegated
from cli.commands.env import UNSWITCHED, root_option
from cli.commands.recursive import is_recursive, only_patterns, opened_repository, selection_options
from cli.commands.terraform_options import (
    SELECTED,
    TerraformCommand,
    backend_options,
    flags_of,
    started_in,
    variable_flags,
)
from cli.options import Seconds, Time, settings_of, shared_options, trim_url
from cli.output import print_notice
from cli.state_options import slice_of, state_argument, state_or_all
from pyengine.client.connections import ServerClient, Work
from pyengine.errors import EXIT_FAILED
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.result import Options
from pyengine.text import times

if TYPE_CHECKING:
    from pyengine.client.refreshing.job import Job
    from pyengine.client.refreshing.summary import RefreshOutcome


def _check_regions(
    _ctx: click.Context, _option: click.Parameter, regions: tuple[str, ...]
) -> tuple[str, ...]:
    for region in regions:
        if not re.fullmatch(r"[a-z]+(-[a-z]+)+-\d+", region):
            raise click.BadParameter(f"{region!r} is not a region such as us-east-1")
    return regions


search_path_option = click.option(
    "-provider-search-path",
    "search_path",
    multiple=True,
    metavar="DIR",
    type=click.Path(path_type=Path),
    help="Search this directory for provider plugins first. Can be repeated [KL_PROVIDER_PATH].",
)
concurrency_option = click.option(
    "-concurrency",
    type=click.IntRange(min=1),
    default=lambda: os.cpu_count() or 1,
    show_default="CPUs",
    help="The number of providers that run concurrently.",
)


@click.command(cls=TerraformCommand)
@state_argument
@click.option("-dry-run", is_flag=True, help="Show the changes, but do not store them.")
@click.option(
    "-accept-deletions",
    is_flag=True,
    help="Remove objects that their provider does not find, even if the deletion is unconfirmed,"
    " and store objects that were created again, even if none has kept its unique ID.",
)
@click.option(
    "-upgrade",
    is_flag=True,
    help="Store the schema versions of newer providers. This is the default in the root module.",
)
@click.option("-unmanaged", is_flag=True, help="Also find the AWS objects that no state manages.")
@click.option(
    "-unmanaged-region",
    "listing_regions",
    metavar="REGION",
    multiple=True,
    callback=_check_regions,
    help="With -unmanaged: also list this region, which has no managed objects. Can be repeated.",
)
@click.option("-fail-fast", is_flag=True, help="Stop at the first object that fails.")
@concurrency_option
@click.option(
    "-parallelism",
    type=click.IntRange(min=1),
    default=10,
    show_default=True,
    help="The number of objects that each provider reads concurrently.",
)
@variable_flags
@search_path_option
@click.option(
    "-timeout",
    type=Seconds(min=1),
    metavar="DURATION",
    help="Give up after this time, such as 10m. It also limits the plans [never].",
)
@click.option(
    "-lock-timeout",
    type=Seconds(min=0),
    metavar="DURATION",
    default="60s",
    show_default=True,
    help="Wait this long for other clients' locks.",
)
@root_option
@partial(selection_options, has_all=True)
@click.option("-all", "every", is_flag=True, help="Refresh all states, for a scheduled job.")
@click.option(
    "-older-than",
    metavar="TIME",
    type=Time(),
    default="0h",
    help="With -all: only states whose last refresh is older than this, such as 24h.",
)
@click.option(
    "-jobs",
    type=click.IntRange(min=1),
    default=1,
    show_default=True,
    help="With -all or -recursive: the number of states to refresh concurrently.",
)
@click.option(
    "-webhook",
    metavar="URL",
    envvar="KL_WEBHOOK",
    callback=trim_url,
    help="Post new drift and new failures to this URL [KL_WEBHOOK].",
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
    unmanaged: bool,
    **options: Any,  # noqa: ANN401 - the fields of Options
) -> int:
    """Read the current values of STATE's resources from their providers, and store the changes.

    Nothing in the cloud is touched. Outputs keep their values until the next apply. If one object
    fails, no version is stored, and the exit status is 1. kl drift lists the changes afterward.

    In a root module, providers get the arguments of their blocks unless a configuration is stored,
    and changes that ignore_changes covers are not listed as drift. If its state is in a bucket or
    in HCP Terraform, kl refreshes the copy that kl mirror has imported, and never writes there.

    Examples:
      kl refresh                                 # this root module's state
      kl refresh prod -dry-run
      kl refresh -root prod                      # one [[root]] of .kl.toml
      kl refresh -recursive                      # all root modules below here
      kl refresh -all -older-than 24h -jobs 4    # all states, on a schedule
      kl refresh -all -only prod                 # the states prod and prod/...
      kl refresh -recursive -unmanaged           # then see kl unmanaged
    """
    from pyengine.client.refreshing.job import Job

    is_named = name is not None or "state" in ctx.ensure_object(dict)
    has_root_option = SELECTED in ctx.meta or UNSWITCHED in ctx.meta
    if is_recursive(ctx) and (every or is_named or older_than != times.parse_interval("0h")):
        raise click.UsageError("-recursive takes no state, -all or -older-than", ctx)
    if has_root_option and (every or is_named):
        raise click.UsageError("-root takes no state and no -all", ctx)
    if every and is_named:
        raise click.UsageError("give either -all or the name of a state", ctx)
    if every and flags_of(ctx):
        raise click.UsageError("-all uses stored configurations, and takes no variables", ctx)
    if options["listing_regions"] and not unmanaged:
        raise click.UsageError("-unmanaged-region needs -unmanaged", ctx)
    if unmanaged and options["dry_run"]:
        raise click.UsageError("-unmanaged stores what it finds, so it has no -dry-run", ctx)

    # A generated file with a relative path exists only where it was applied. It would look deleted
    # outside its root module, in a job's checkout, and in Terragrunt's copy of a module.
    is_elsewhere = every or is_recursive(ctx) or ".terragrunt-cache" in Path.cwd().parts
    listing_id = uuid.uuid4() if unmanaged else None
    chosen = Options(**options, skip_relative_paths=is_elsewhere, listing_id=listing_id)
    reporter = invocation_of(ctx).reporter
    with Job(reporter, webhook, chosen.dry_run, partial(settings_of, ctx), unmanaged) as job:
        if is_recursive(ctx):
            return _report(ctx, job, _refresh_roots(ctx, search_path, chosen, jobs))
        if every:
            return _report(ctx, job, _refresh_all(ctx, search_path, chosen, older_than, jobs))
        return _refresh_one(ctx, job, name, search_path, chosen)


def _refresh_roots(
    ctx: click.Context, search_path: tuple[Path, ...], options: Options, jobs: int
) -> list["RefreshOutcome"]:
    """Refresh each selected root module in a process of its own."""
    from pyengine.client.refreshing.every_root import refresh_every_root, summarize_root
    from pyengine.client.refreshing.mirrored import MirroredRoots

    with opened_repository(ctx, flags_of(ctx), with_unswitched=True) as repository:
        mirrored = MirroredRoots(
            repository,
            partial(settings_of, ctx),
            partial(use, ctx, pool=True),
            partial(use_delegated, ctx),
        )
        found = refresh_every_root(repository, mirrored, options, search_path, jobs)
    return [summarize_root(repository, mirrored, *item) for item in found.items()]


def _refresh_all(
    ctx: click.Context, search_path: tuple[Path, ...], options: Options, older_than: str, jobs: int
) -> list["RefreshOutcome"]:
    """Refresh all states, or those that -only selects, without their root modules."""
    from pyengine.client.refreshing.every_state import refresh_every_state

    search = SearchPath.from_environment(search_path)
    return refresh_every_state(
        invocation_of(ctx).reporter,
        partial(use, ctx, pool=True),
        options,
        search,
        older_than=older_than,
        only=only_patterns(ctx),
        jobs=jobs,
    )


def _report(ctx: click.Context, job: "Job", outcomes: list["RefreshOutcome"]) -> int:
    """Print a table of the outcomes, and return the exit status."""
    from cli.commands.refresh_report import print_summaries

    job.outcomes = outcomes
    summaries = [outcome.summary for outcome in outcomes]
    print_summaries(ctx, summaries, dry_run=job.dry_run)
    return EXIT_FAILED if any(summary.error for summary in summaries) else 0


def _refresh_one(
    ctx: click.Context,
    job: "Job",
    name: str | None,
    search_path: tuple[Path, ...],
    options: Options,
) -> int:
    """Refresh one state, print the report, and return the exit status."""
    from cli.commands.refresh_report import print_report, progress_bar
    from pyengine.client.refreshing import one_state

    def connect(work: Work[Any]) -> Any:  # noqa: ANN401 - the result of `work`
        async def reporting_cancellation(client: ServerClient) -> Any:  # noqa: ANN401
            try:
                return await work(client)
            except asyncio.CancelledError:
                print_notice("cancelled: the refresh was interrupted and wrote nothing")
                raise

        return use(ctx, reporting_cancellation, pool=True)

    request = one_state.StateRequest(
        options,
        flags_of(ctx),
        search_path,
        started_in(ctx),
        backend_options(ctx),
        has_root=SELECTED in ctx.meta,
        unswitched=ctx.meta.get(UNSWITCHED),
        named_state=partial(state_or_all, ctx, name),
        required_state=partial(slice_of, ctx, name),
    )
    try:
        with progress_bar() as progress:
            result = one_state.refresh_one_state(
                invocation_of(ctx), job, request, progress, use=partial(use, ctx), use_pool=connect
            )
    except one_state.OutsideRootModuleError as exc:
        raise click.UsageError(str(exc), ctx) from exc
    print_report(ctx, result)
    job.add_result(result)
    return EXIT_FAILED if result.has_failed else 0


COMMANDS: Final[tuple[click.Command, ...]] = (refresh,)
