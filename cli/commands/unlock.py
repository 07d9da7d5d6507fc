"""kl unlock: release a Terraform lock by force.

Terraform's locks never expire, because its `http` backend sends no heartbeat. The lock of a crashed
client therefore stays until a user releases it.
"""

from typing import Final
from uuid import UUID

import click

from cli.calls import call
from cli.options import Command, format_of, shared_options
from cli.output import print_json
from cli.state_options import STATE, has_state_option, slice_of, state_option
from pyengine._workflows.text import cell


@click.command(cls=Command)
@click.argument("args", metavar="[STATE] [LOCK_ID]", nargs=-1, type=STATE)
@state_option
@shared_options
@click.pass_context
def unlock(ctx: click.Context, args: tuple[str, ...]) -> None:
    """Force-release the lock that Terraform holds on a state.

    Release a lock only if its holder has stopped: otherwise the holder's next save is rejected.
    With LOCK_ID, only that lock is released, even if it is on a slice. kl status shows the IDs.

    A single argument that is a UUID is read as LOCK_ID, not as STATE. For a state with such a name,
    use -state.

    Examples:
      kl status prod    # shows each lock's holder and ID
      kl unlock prod 0a9d7c9e-1111-2222-3333-444444444444
    """
    name, lock_id = _state_and_lock_id(ctx, args)
    state, slice_name = slice_of(ctx, name)
    released = call(ctx, "force_unlock", state=state, lock_id=lock_id, slice=slice_name)
    if format_of(ctx) == "json":
        print_json(released)
        return
    for lock in released:
        holder = f"{lock['who'] or 'an unknown client'} had lock {lock['lock_id']}"
        click.echo(cell(f"{state}: unlocked; {holder} since {cell(lock['acquired_at'])}"))
    if not released:
        click.echo(f"{cell(state)}: not locked")


def _state_and_lock_id(ctx: click.Context, args: tuple[str, ...]) -> tuple[str | None, str | None]:
    """Return the state and the lock ID from the positional arguments."""
    match args:
        case ():
            return None, None
        case (arg,) if has_state_option(ctx) or _is_uuid(arg):
            return None, arg
        case (name,):
            return name, None
        case (name, lock_id):
            return name, lock_id
    raise click.UsageError("too many arguments; give at most a state and one lock ID", ctx)


def _is_uuid(text: str) -> bool:
    try:
        return str(UUID(text)) == text.lower()
    except ValueError:
        return False


COMMANDS: Final[tuple[click.Command, ...]] = (unlock,)
