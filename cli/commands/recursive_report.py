"""Print a review file for kl show, and the root modules for -recursive -list."""

from collections.abc import Mapping, Sequence
from typing import Any

import click

from cli.output import print_notice, print_table
from cli.terminal import Terminal
from pyengine.client.planning.reporting import summary
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.reviewing.report import (
    DESTROYS,
    IGNORES,
    listed_roots,
    table_of,
)
from pyengine.client.roots.reviewing.review_file import Review
from pyengine.client.text import escaped
from pyengine.settings.state_url import name_with_slice
from pyengine.text.wording import listed


def print_review(review: Review) -> None:
    """Print a review file as the plan did, with each root's changes."""
    outcomes = {
        root.name: RootOutcome(Status(root.result), root.detail, changes=root.changes)
        for root in review.roots
    }
    for name, outcome in listed_roots(outcomes):
        if outcome.changes:
            click.echo(f"\n=== {escaped(name)}")
            rows = [
                (change.action, change.address, change.details() or None)
                for change in outcome.changes
            ]
            print_table(("action", "address", "details"), rows, optional=())
            for diff in summary.diffs_of(outcome.changes, review.by_name[name].values or [], {}):
                click.echo("\n".join(["", *diff.lines]))
    Terminal().roots_ended(table_of("plan", outcomes, explain=False))
    if review.destroy:
        print_notice(DESTROYS)
    for name in review.ignored_policies or ():
        print_notice(IGNORES.format(name))
    for root in review.roots:
        for notice in root.notices:
            print_notice(f"{root.name}: {notice}")


def print_roots(rows: Sequence[Mapping[str, Any]]) -> None:
    """Print the rows of -list as a table."""
    table = []
    for row in rows:
        state = name_with_slice(row["state"], row["slice"]) if row["state"] else None
        after = row["after"] if row["order_known"] else [*row["after"], "(unknown)"]
        table.append((row["name"], state, listed(after, 4) or None, row["action"], row["reason"]))
    print_table(("root", "state", "after", "action", "reason"), table, optional=())
