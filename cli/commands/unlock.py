"""kl unlock: release a Terraform lock by force."""

from typing import Final
from uuid import UUID

import click

from cli.client import call
from cli.options import Command, format_of, shared_options
from cli.output import cell, print_json
from cli.state_options import STATE, slice_of, state_option


@click.command(cls=Command)
@click.argument("words", metavar="[STATE] [LOCK_ID]", nargs=-1, type=STATE)
@state_option
@shared_options
@click.pass_context
def unlock(ctx: click.Context, words: tuple[str, ...]) -> None:
    """Force-release the lock that Terraform holds on a state.

    With LOCK_ID: only this lock, also if it is on a slice of the state. kl status shows the IDs.

    One word that looks like the ID of a Terraform lock (a UUID) is a LOCK_ID. The state is then
    the root module's. If a state has such a name, use -state.
    """
    name, lock_id = _lock_words(ctx, words)
    state, slice_name = slice_of(ctx, name)
    freed = call(ctx, "force_unlock", state=state, lock_id=lock_id, slice=slice_name)
    if format_of(ctx) == "json":
        print_json(freed)
        return
    for lock in freed:
        holder = f"{lock['who'] or 'an unknown client'} held lock {lock['lock_id']}"
        click.echo(cell(f"{state}: unlocked; {holder} since {cell(lock['acquired_at'])}"))
    if not freed:
        click.echo(f"{cell(state)}: not locked")


def _lock_words(ctx: click.Context, words: tuple[str, ...]) -> tuple[str | None, str | None]:
    """Return the state and the ID that are given by position."""
    match words:
        case ():
            return None, None
        case (word,) if "state" in ctx.ensure_object(dict) or _is_uuid(word):
            return None, word
        case (name,):
            return name, None
        case (name, lock_id):
            return name, lock_id
    raise click.UsageError("give a state and the ID of one lock", ctx)


def _is_uuid(text: str) -> bool:
    try:
        return str(UUID(text)) == text.lower()
    except ValueError:
        return False


COMMANDS: Final[tuple[click.Command, ...]] = (unlock,)
