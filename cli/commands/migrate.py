"""The group kl migrate, and its commands `from` (import) and `to` (export).

Both open a *store*, the bucket or directory with the state files, and pass it with their options to
client/migration. `migrate_report` prints the results. `migrate_switch` has the third command.
"""

from typing import Any, Final

import click

from cli.calls import call, invocation_of, use
from cli.commands.migrate_options import (
    batch_of,
    import_options,
    store_options,
)
from cli.commands.migrate_report import print_import, print_totals
from cli.commands.migrate_switch import switch
from cli.options import TEXT, Group, shared_options
from pyengine.client.migration.copies import read_copies
from pyengine.client.migration.exporting import export_states
from pyengine.client.migration.importing import Importer
from pyengine.client.migration.sources.opening import open_source, open_store


@click.group(cls=Group)
def migrate() -> None:
    """Import states from another backend, or export them.

    To move in, import the states, switch the backend blocks, and then check that
    kl plan -recursive shows no changes.

    Examples:
      kl migrate from s3://acme-states/live    # import the states
      kl migrate switch .                      # rewrite the backend blocks
      kl migrate to ./exported                 # export the states again
    """


@migrate.command("from")
@click.argument("source", type=TEXT)
@import_options
@shared_options
@click.pass_context
def migrate_from(
    ctx: click.Context,
    /,
    source: str,
    *,
    no_history: bool,
    delete_missing: bool,
    **options: Any,  # noqa: ANN401
) -> int:
    """Import all states from a bucket, HCP Terraform, GitLab or a directory, before a switch.

    SOURCE is s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, the URL of an Azure container,
    tfe://HOST/ORGANIZATION, gitlab://HOST/PROJECT or a directory, and is only read. Object versions
    become history, and the Terraform workspace prod of app becomes the state app@prod. Repeat the
    command to import later changes; it never overwrites a state that has advanced in Kilolock. The
    exit status is 1 if anything was skipped. On a schedule, use kl mirror instead.

    Examples:
      kl migrate from s3://acme-states/live -dry-run
      kl migrate from s3://acme-states/live -dynamodb-table terraform-locks
      kl migrate from gs://acme-states
      kl migrate from tfe://tfe.example.com/acme
      kl migrate from . -prefix team    # local state files below this directory
    """
    reporter = invocation_of(ctx).reporter
    batch = batch_of(reporter, open_source(source, options, reporter), options)
    importer = Importer(batch, history=not no_history, delete_missing=delete_missing)
    results = use(ctx, importer.run, create=not batch.dry_run, pool=True)
    reads = call(ctx, "external_state_reads")
    # The search for duplicate states reads all imported resources. Only a new version can add one.
    has_written = not batch.dry_run and any(result.versions for result in results)
    copies = use(ctx, read_copies) if has_written else []
    return print_import(ctx, importer, results, reads, copies)


@migrate.command("to")
@click.argument("destination", type=TEXT)
@click.option("-force", is_flag=True, help="Replace files that differ or are locked.")
@store_options
@shared_options
@click.pass_context
def migrate_to(ctx: click.Context, /, destination: str, *, force: bool, **options: Any) -> int:  # noqa: ANN401
    """Export the current version of all states to S3 or a directory.

    DESTINATION is s3://BUCKET/PREFIX or a directory. The .tfstate files contain all secrets, so
    local ones get mode 0600. Nothing changes in Kilolock. The exit status is 1 if anything was
    skipped.

    Examples:
      kl migrate to ./exported
      kl migrate to s3://acme-states/live -only 'network*' -dry-run
    """
    reporter = invocation_of(ctx).reporter
    store = open_store(destination, options, reporter)
    batch = batch_of(reporter, store, options)
    results = use(ctx, lambda client: export_states(batch, store, client, force=force), pool=True)
    return print_totals(ctx, batch, results)


migrate.add_command(switch)

COMMANDS: Final[tuple[click.Command, ...]] = (migrate,)
