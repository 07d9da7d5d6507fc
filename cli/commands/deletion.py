"""kl delete and kl undelete."""

from typing import Final
from uuid import UUID

import click

from cli.client import call
from cli.options import TEXT, Command, format_of, shared_options
from cli.output import cell, kl_command, print_json
from cli.state_options import STATE


@click.command(cls=Command)
@click.argument("name", metavar="STATE", type=STATE)
@click.option("-yes", is_flag=True, help="Confirm the deletion.")
@shared_options
@click.pass_context
def delete(ctx: click.Context, name: str, *, yes: bool) -> None:
    """Delete a state. Its name can be used again; its history is kept."""
    if not yes:
        raise click.UsageError(f"this deletes state {name}; add -yes", ctx)
    call(ctx, "delete_state", state=name)
    if format_of(ctx) == "json":
        print_json({"state": name, "deleted": True})
    else:
        click.echo(f"{cell(name)}: deleted; to restore it: {kl_command('undelete', name)}")


@click.command(cls=Command)
@click.argument("name", metavar="STATE", type=TEXT)
@click.option(
    "-id",
    "state_id",
    metavar="ID",
    type=click.UUID,
    help="Which one, if several of this name were deleted [the last]. kl list -deleted shows IDs.",
)
@shared_options
@click.pass_context
def undelete(ctx: click.Context, name: str, state_id: UUID | None) -> None:
    """Restore a deleted state with its history."""
    found = call(ctx, "undelete_state", state=name, state_id=state_id and str(state_id))
    if format_of(ctx) == "json":
        print_json({"state": name, "state_id": found})
    else:
        click.echo(f"{cell(name)}: restored")


COMMANDS: Final[tuple[click.Command, ...]] = (delete, undelete)
