"""Commands for whole states, and for the server that has them."""

from pathlib import Path
from typing import Final
from uuid import UUID

import click

from cli.client import call
from cli.options import (
    STATE,
    TEXT,
    Command,
    format_of,
    shared_options,
    slice_of,
    state_argument,
    state_option,
    state_or_all,
)
from cli.output import (
    age,
    ago,
    cell,
    count,
    kl_command,
    name_part,
    operation,
    print_json,
    print_list,
    print_pairs,
    print_table,
)


@click.command("list", cls=Command)
@click.argument("prefix", required=False, type=TEXT)
@click.option("-deleted", is_flag=True, help="List the deleted states instead.")
@shared_options
@click.pass_context
def list_(ctx: click.Context, prefix: str | None = None, *, deleted: bool = False) -> None:
    """List all states with their current version and who has locked them.

    With PREFIX, list only the names that start with it. A narrow terminal gets fewer columns.
    """
    states = call(ctx, "list_deleted_states" if deleted else "list_states")
    states = [item for item in states if item["name"].startswith(prefix or "")]
    if format_of(ctx) == "json":
        print_json(states)
        return
    if deleted:
        names = ("name", "state_id", "version_no", "objects", "deleted_at", "deleted_by")
        print_table(
            ("name", "id", "version", "objects", "deleted", "by"),
            [[item[name] for name in names] for item in states],
            optional=("version", "objects", "by"),
        )
        return
    print_table(
        ("name", "version", "serial", "objects", "written", "by", "source", "locked by"),
        [
            (
                item["name"],
                f"v{item['version_no']}",
                item["serial"],
                item["objects"],
                ago(item["written_at"]),
                item["actor"],
                item["source"],
                item["locked_by"],
            )
            for item in states
        ],
        optional=("source", "serial", "by", "version", "objects", "written"),
    )


@click.command(cls=Command)
@state_argument
@shared_options
@click.pass_context
def status(ctx: click.Context, name: str | None) -> None:
    """Show the version, locks and runs of a state. Without a state: all states in short."""
    state = state_or_all(ctx, name)
    if state is None:
        ctx.invoke(list_)
        return
    _tell_unfinished()
    found = call(ctx, "state_status", state=state)
    if format_of(ctx) == "json":
        print_json(found)
        return
    version, refresh = found["current_version"], found["last_refresh"]
    pairs = [("state", found["name"])]
    if version:
        content = "encrypted" if version["encrypted"] else count(version["objects"], "object")
        written = f"{cell(version['created_at'])} ({ago(version['created_at'])})"
        pairs += [
            ("version", f"v{version['version_no']}, serial {version['serial']}, {content}"),
            ("written", f"{written} by {version['actor']} ({version['source']})"),
        ]
    if refresh:
        change = f"from v{refresh['from_version_no']} to v{refresh['to_version_no']}"
        pairs.append(("refreshed", f"{cell(refresh['finished_at'])}, {change}"))
    print_pairs(pairs)
    locks = [
        f"{lock['who']} ({operation(lock['operation'])}, {age(lock['age_seconds'])}):"
        f" {lock['lock_id']}"
        + (f", {name_part(lock['addresses'], lock['slice'])}" if lock["slice"] else "")
        for lock in found["locks"]
    ]
    waiting = [
        f"{request['who']} ({operation(request['operation'])}) for"
        f" {name_part(request['addresses'], request['slice'])}; goes first for another"
        f" {age(request['seconds_left'])}"
        for request in found["waiting"]
    ]
    reserved = [
        f"{held['address_glob']} ({held['mode']}) by {held['holder']},"
        f" {age(held['seconds_left'])} left"
        for held in found["reservations"]
    ]
    running = [
        f"{kind} by {run['actor']} for {age(run['age_seconds'])}"
        + (f": run {run['apply_id']}" if kind == "apply" else "")
        for kind in ("apply", "refresh")
        for run in found[f"{kind}_runs"]
    ]
    for heading, lines in (
        ("locks", locks),
        ("waiting", waiting),
        ("reserved", reserved),
        ("running", running),
    ):
        print_list(heading, lines, "-json")
    unreadable = [f"{item['address']}: {item['problem']}" for item in found["unreadable"]]
    print_list("unreadable", unreadable, "kl verify")


def _tell_unfinished() -> None:
    """Say whether a `kl plan` or `kl apply` in this folder was cut off."""
    from cli.planning.hints import print_notice
    from cli.planning.runs import ERRORED, is_applying, unfinished_runs
    from cli.planning.terraform import data_folder

    folder, data = Path.cwd(), data_folder(Path.cwd())
    if not is_applying(data) and ((folder / ERRORED).exists() or unfinished_runs(data)):
        print_notice("an apply in this folder did not finish; run: kl recover")


@click.command(cls=Command)
@click.argument("words", metavar="[STATE] [LOCK_ID]", nargs=-1, type=STATE)
@state_option
@shared_options
@click.pass_context
def unlock(ctx: click.Context, words: tuple[str, ...]) -> None:
    """Free the lock that Terraform holds on a state, whoever took it.

    With LOCK_ID: only this lock, also if it is on a slice of the state. kl status shows the IDs.

    One word that looks like the ID of a Terraform lock (a UUID) is a LOCK_ID. The state is then
    that of the folder. If a state has such a name, use -state.
    """
    name, lock_id = _lock_words(ctx, words)
    state, slice_name = slice_of(ctx, name)
    freed = call(ctx, "force_unlock", state=state, lock_id=lock_id, slice=slice_name)
    if format_of(ctx) == "json":
        print_json(freed)
        return
    for lock in freed:
        holder = f"{lock['who'] or 'somebody'} held lock {lock['lock_id']}"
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


@click.command(cls=Command)
@click.argument("name", metavar="STATE", type=STATE)
@click.option("-yes", is_flag=True, help="Really delete it.")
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
        click.echo(f"{cell(name)}: deleted; to bring it back: {kl_command('undelete', name)}")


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
    """Bring back a deleted state with its history."""
    found = call(ctx, "undelete_state", state=name, state_id=state_id and str(state_id))
    if format_of(ctx) == "json":
        print_json({"state": name, "state_id": found})
    else:
        click.echo(f"{cell(name)}: brought back")


COMMANDS: Final[tuple[click.Command, ...]] = (
    list_,
    status,
    unlock,
    delete,
    undelete,
)
