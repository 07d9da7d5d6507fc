"""kld views: one view with typed columns for each resource type."""

import asyncio
from collections import Counter

import click

from pyengine.errors import EXIT_FAILED
from pyengine.install.typed_views import Renewal, renew_views
from pyengine.settings import Settings
from server.commands.help import KldCommand, examples
from server.commands.options import administrator, database_options, settings_of
from server.commands.output import print_line


@click.command(cls=KldCommand, epilog=examples("kld views", "kld views 'aws_*'"))
@database_options
@click.argument("patterns", metavar="[PATTERN]...", nargs=-1)
@click.pass_context
def views(context: click.Context, patterns: tuple[str, ...]) -> int:
    """Create or extend a typed view for each resource type.

    A view such as types.aws_instance has a column for each attribute. Without a PATTERN, the
    command covers the types that the states have, and all existing views. With one, it covers every
    known type that matches, even an unused one; * stands for any characters.

    Every role of the database can see the names of the views and of their columns. The exit status
    is 1 if a view was skipped, for example because a query was using it.
    """
    renewals = asyncio.run(_renew(settings_of(context), patterns))
    for renewal in renewals:
        for warning in renewal.warnings:
            print_line(f"Warning: {renewal.type}: {warning}.")
    if unknown := [each.type for each in renewals if each.outcome == "no schema"]:
        print_line(
            f"Warning: no view for {', '.join(unknown)}, because no schema with types is known."
            " Run this in a root module that uses the provider, even if its schema was imported"
            " before, and repeat kld views: terraform providers schema -json | kl provider import -"
        )
    counts = Counter(renewal.outcome for renewal in renewals)
    print_line(
        f"Views in schema types: {counts['created']} created, {counts['extended']} extended,"
        f" {counts['unchanged']} unchanged, {counts['skipped']} skipped."
    )
    _warn_of_missing_columns(renewals)
    return EXIT_FAILED if counts["skipped"] else 0


def _warn_of_missing_columns(renewals: list[Renewal]) -> None:
    incomplete = [renewal for renewal in renewals if renewal.missing_columns]
    for renewal in incomplete:
        print_line(
            f"Warning: {renewal.type}: its objects have attributes without a column:"
            f" {renewal.missing_columns}."
        )
    if incomplete:
        print_line(
            "To add these columns, run this in a root module that has such objects, and repeat"
            " kld views: terraform providers schema -json | kl provider import -"
        )


async def _renew(settings: Settings, patterns: tuple[str, ...]) -> list[Renewal]:
    async with administrator(settings) as conninfo:
        return await renew_views(conninfo, patterns)
