"""Print the progress and the result of one state's refresh, or a table of many.

Not every change that a refresh finds is drift: ignored and computed values, for example, are only
counted. An object that its provider does not find may merely be in another account or region. Such
a deletion is unconfirmed, and the object is kept in the state. An object is superseded if another
write replaced it during the refresh.
"""

import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import click
import msgspec

from cli.options import format_of
from cli.output import print_json, print_list, print_notice, print_pairs, print_table
from pyengine.client.refreshing.summary import (
    RefreshSummary,
    describe_superseded,
    merged,
)
from pyengine.client.text import cell
from pyengine.refresh.result import Progress, Result
from pyengine.text.wording import count, listed, one_line


def print_report(ctx: click.Context, result: Result) -> None:
    """Print the result, and a notice if unconfirmed deletions were kept."""
    if format_of(ctx) == "json":
        print_json(_as_json(result))
    else:
        _print_result(result)
        if result.slice:
            print_notice(f"this refresh covers only the slice {result.slice}")
    if result.status == "superseded":
        print_notice(f"{result.state}: {describe_superseded(result)}")
    if kept := sum(change.is_kept for change in result.changes):
        print_notice(
            f"{count(kept, 'deleted object')} stayed in the state, because nothing confirms"
            " the deletion; check the directory, region and account, then add -accept-deletions"
        )


def print_summaries(
    ctx: click.Context, outcomes: Sequence[RefreshSummary], *, dry_run: bool
) -> None:
    """Print a row for each state, with all its open drift."""
    if format_of(ctx) == "json":
        print_json(outcomes)
    else:
        print_table(
            ("state", "objects", "drift", "error"),
            [
                (
                    outcome.state,
                    outcome.checked,
                    listed(outcome.open_drift, 3) or None,
                    outcome.error,
                )
                for outcome in outcomes
            ],
        )
        if dry_run:
            click.echo("dry run: nothing is saved")
    for outcome in outcomes:
        for warning in outcome.warnings:
            print_notice(f"{outcome.state}: {warning}")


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
    not_drift = Counter(change.kind for change in result.changes if not change.is_drift)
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
            ("error", result.error_summary and one_line(result.error_summary)),
        )
    )

    elsewhere = "see the view current_resource_drift, or kl drift"
    if result.dry_run:
        elsewhere = "add -json; current_resource_drift has only saved refreshes"
    print_list("drift addresses", drifted, elsewhere)
    print_list("deleted", deleted, elsewhere)
    if not_drift:
        click.echo(
            "not drift: " + ", ".join(f"{not_drift[kind]} {kind}" for kind in sorted(not_drift))
        )
    print_list("failed", merged(result.failures), "-json")
    print_list("warnings", merged(result.warnings), "-json")

    for provider, output in result.outputs.items():
        print_notice(f"{provider} crashed. Its last output:")
        for line in output.splitlines():
            click.echo(f"  {cell(line.expandtabs(4))}", err=True)


def _version(version_no: int | None, serial: int | None) -> str | None:
    return None if version_no is None else f"v{version_no}, serial {serial}"


@contextmanager
def progress_bar() -> Iterator[Progress]:
    """Draw a progress bar if standard error is a terminal."""
    if not sys.stderr.isatty():
        yield lambda _done, _total: None
        return
    from rich.console import Console
    from rich.progress import Progress as Bars

    bars = Bars(console=Console(stderr=True), transient=True)
    bar = bars.add_task("refreshing", total=None)

    def update(done: int, total: int) -> None:
        bars.update(bar, completed=done, total=total)
        if done:  # before that, the bar could erase the prompt of a credential program
            bars.start()

    try:
        yield update
    finally:
        bars.stop()
