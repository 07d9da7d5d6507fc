"""kl lock and kl unlock: lock states by hand, and release a lock by force.

Terraform's locks never expire, because its `http` backend sends no heartbeat. The lock of a crashed
client therefore stays until a user releases it. So does the lock of `kl lock`.
"""

import time
from collections.abc import Callable, Sequence
from typing import Any, Final
from uuid import UUID

import click

from cli.calls import call
from cli.options import TEXT, Command, Seconds, format_of, shared_options
from cli.output import print_json, print_notice
from cli.state_options import STATE, has_state_option, slice_of, state_option
from pyengine.client.text import cell, local_time
from pyengine.errors import EXIT_FAILED, KilolockError

# A row of kl.lock_manually, or of the functions for all states.
Outcome = dict[str, Any]

_POLL_SECONDS: Final = 1
# The outcomes of a call that has taken a lock.
_TAKEN: Final = ("locked", "no state")


@click.command(cls=Command)
@click.argument("names", metavar="[STATE]...", nargs=-1, type=STATE)
@click.option("-all", "all_states", is_flag=True, help="Lock every state, in all databases.")
@click.option("-new", is_flag=True, help="Also accept a name that has no state yet.")
@click.option(
    "-lock-timeout",
    type=Seconds(min=0),
    metavar="DURATION",
    default="0s",
    help="Wait this long for the locks of runs, such as 5m.",
)
@click.option(
    "-reason",
    metavar="TEXT",
    type=TEXT,
    required=True,
    help="Why the states are locked. Every client that the lock stops shows this.",
)
@shared_options
@click.pass_context
def lock(
    ctx: click.Context,
    names: tuple[str, ...],
    reason: str,
    lock_timeout: int,
    *,
    all_states: bool,
    new: bool,
) -> int:
    """Lock whole states until kl unlock releases them.

    The lock stops every plan, apply and repair, including yours, and no refresh can change an
    object. To plan anyway, use -lock=false. With that flag, kl apply still stops, but a plain
    terraform apply only fails when it saves.

    Exits with status 1 if a state does not exist or could not be locked, for example because a run
    holds its lock. None of the named states is then locked. With -all, the others stay locked, and
    you can repeat the command.

    Examples:
      kl lock prod -reason "database maintenance until 14:00"
      kl lock -all -lock-timeout 10m -reason "cloud provider outage"
      kl lock -new team/app -reason "restored from a backup"
    """
    if bool(names) == all_states:
        raise click.UsageError("give either the names of states, or -all", ctx)
    if new and all_states:
        raise click.UsageError("-new needs the names of states, not -all", ctx)
    if any("?slice=" in name for name in names):
        raise click.UsageError("kl lock locks whole states; remove ?slice= from the name", ctx)
    if all_states:
        outcomes = _wait(lambda: call(ctx, "lock_all_manually", reason=reason), lock_timeout)
    else:
        outcomes = _lock_all_or_none(ctx, names, reason, lock_timeout, new=new)
    return _report(ctx, outcomes, failure="not locked", if_empty="there is no state to lock")


def _lock_all_or_none(
    ctx: click.Context, names: Sequence[str], reason: str, seconds: int, *, new: bool
) -> list[Outcome]:
    """Lock the named states, and release the new locks again if one is missing.

    The states may be in different databases, so no transaction can cover them all.
    """
    taken: dict[str, Outcome] = {}

    def attempt() -> list[Outcome]:
        outcomes = []
        for name in dict.fromkeys(names):
            outcome = _lock_one(ctx, name, reason, new=new)
            if outcome["outcome"] in _TAKEN:
                taken[name] = outcome
            outcomes.append(outcome)
        return outcomes

    is_complete = False
    try:
        outcomes = _wait(attempt, seconds, is_all_or_none=True)
        is_complete = all(row["outcome"] != "failed" for row in outcomes)
    finally:
        if not is_complete:
            for name, row in taken.items():
                call(ctx, "unlock_state", state=name, lock_id=row["lock_id"])
                row.update(outcome="failed", message="another state has failed", lock_id=None)
    return outcomes


def _lock_one(ctx: click.Context, name: str, reason: str, *, new: bool) -> Outcome:
    """Lock a state. An error becomes its outcome, so that all wrong names are reported."""
    try:
        (outcome,) = call(ctx, "lock_manually", state=name, reason=reason, new=new)
    except KilolockError as exc:
        if exc.code in ("invalid_configuration", "server_unavailable"):  # it concerns all states
            raise
        return {"name": name, "outcome": "failed", "message": exc.message, "lock_id": None}
    return dict(outcome)


def _wait(
    attempt: Callable[[], list[Outcome]], seconds: int, *, is_all_or_none: bool = False
) -> list[Outcome]:
    """Repeat an attempt while runs block it, for at most `seconds`. Return its last outcomes.

    The locks that it has taken stay, so that it waits for each state only once.
    """
    deadline = time.monotonic() + seconds
    taken: dict[tuple[str, str], Outcome] = {}
    reported: set[str] = set()
    while True:
        # A later attempt reports the locks of an earlier one as "already locked".
        outcomes = [taken.get((row["name"], row.get("lock_id", "")), row) for row in attempt()]
        taken = {(row["name"], row["lock_id"]): row for row in outcomes if row["outcome"] in _TAKEN}
        failed = [row for row in outcomes if row["outcome"] == "failed"]
        blocked = [row for row in failed if row.get("lock_id")]
        is_hopeless = is_all_or_none and blocked != failed
        if not blocked or is_hopeless or time.monotonic() >= deadline:
            return outcomes
        for row in blocked:
            if row["lock_id"] not in reported:
                reported.add(row["lock_id"])
                print_notice(f"{row['name']}: waiting: {row['message']}")
        time.sleep(_POLL_SECONDS)


def _report(ctx: click.Context, outcomes: Sequence[Outcome], failure: str, if_empty: str) -> int:
    """Print a line for each state, with the problems last. Return the exit status."""
    failed = [row for row in outcomes if row["outcome"] == "failed"]
    if format_of(ctx) == "json":
        print_json(outcomes)
    elif not outcomes:
        click.echo(if_empty)
    else:
        for row in outcomes:
            if row["outcome"] != "failed":
                outcome = "locked" if row["outcome"] == "no state" else row["outcome"]
                click.echo(cell(": ".join(filter(None, (row["name"], outcome, row["message"])))))
    for row in failed:
        print_notice(f"{row['name'] or 'some states'}: {failure}: {row['message']}")
    return EXIT_FAILED if failed else 0


@click.command(cls=Command)
@click.argument("args", metavar="[STATE] [LOCK_ID]", nargs=-1, type=STATE)
@state_option
@click.option(
    "-all",
    "all_states",
    is_flag=True,
    help="Release all locks of kl lock and kld restore, whoever took them. Those of runs stay.",
)
@shared_options
@click.pass_context
def unlock(ctx: click.Context, args: tuple[str, ...], *, all_states: bool) -> int:
    """Force-release the lock that Terraform or kl lock holds on a state.

    Release a lock only if its holder has stopped: otherwise the holder's next save is rejected.
    With LOCK_ID, only that lock is released, even if it is on a slice. kl status shows the IDs.

    A single argument that is a UUID is read as LOCK_ID, not as STATE. For a state with such a name,
    use -state.

    Examples:
      kl status prod    # shows each lock's holder and ID
      kl unlock prod 0a9d7c9e-1111-2222-3333-444444444444
      kl unlock -all
    """
    if all_states:
        if args or has_state_option(ctx):
            raise click.UsageError("-all takes no state and no lock ID", ctx)
        outcomes = call(ctx, "release_manual_locks")
        return _report(ctx, outcomes, failure="not unlocked", if_empty="no state has such a lock")

    name, lock_id = _state_and_lock_id(ctx, args)
    state, slice_name = slice_of(ctx, name)
    released = call(ctx, "force_unlock", state=state, lock_id=lock_id, slice=slice_name)
    if format_of(ctx) == "json":
        print_json(released)
        return 0
    for row in released:
        holder = f"{row['who'] or 'an unknown client'} had lock {row['lock_id']}"
        click.echo(cell(f"{state}: unlocked; {holder} since {local_time(row['acquired_at'])}"))
    if not released:
        click.echo(f"{cell(state)}: not locked")
    return 0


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


COMMANDS: Final[tuple[click.Command, ...]] = (lock, unlock)
