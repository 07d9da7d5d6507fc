"""Commands that remove something for good: prune, scrub."""

import sys
from typing import Any, Final

import click

from cli.client import Client, decode, use
from cli.options import Command, Time, format_of, shared_options
from cli.output import cell, count, print_json, print_table
from cli.state_options import STATE
from pyengine import textfile
from pyengine.errors import EXIT_FAILED


@click.command(cls=Command)
@click.argument("name", metavar="STATE", type=STATE)
@click.option(
    "-keep",
    required=True,
    metavar="TIME",
    type=Time(),
    help="The retention period, such as 90d or '6 months'.",
)
@click.option("-yes", is_flag=True, help="Confirm the removal.")
@shared_options
@click.pass_context
def prune(ctx: click.Context, name: str, keep: str, *, yes: bool) -> None:
    """Remove the contents of old versions of a state. Without -yes, only count them.

    The current version and those with a tag stay, and so does the list of who changed what. A
    deleted state of this name loses everything if it was deleted longer ago than -keep, and has no
    tag. This needs the permission admin.
    """
    found = _call(ctx, "prune_state", state=name, keep=keep, apply=yes)
    if format_of(ctx) == "json":
        print_json(found)
        return
    for done in found:
        _tell_pruned(name, done, yes=yes)
    if not any(done["versions"] or done["objects"] for done in found):
        click.echo(f"{cell(name)}: nothing to remove")
    elif not yes:
        click.echo("add -yes to remove it")


def _tell_pruned(name: str, done: dict[str, Any], *, yes: bool) -> None:
    """Say what was removed of a state, or would be, and what stays."""
    if done["deleted_at"]:
        name += f" (deleted {cell(done['deleted_at'])})"
    what = f"{count(done['versions'], 'version')} with {count(done['objects'], 'object')}"
    verb = "removed" if yes else "would remove"
    click.echo(cell(f"{name}: {verb} {what}, {done['bytes'] / 2**20:,.1f} MiB"))
    if done["first_kept_no"] is None:
        click.echo("nothing of it stays, and kl undelete cannot restore it")
    else:
        click.echo(f"v{done['first_kept_no']} of {cell(done['first_kept_at'])} and later ones stay")
    if done["tags"]:
        click.echo(cell(f"kept with a tag: {', '.join(done['tags'])}"))


@click.command(cls=Command)
@click.argument("name", metavar="STATE", type=STATE)
@click.option("-yes", is_flag=True, help="Confirm the replacement.")
@shared_options
@click.pass_context
def scrub(ctx: click.Context, name: str, *, yes: bool) -> int:
    """Replace a leaked password in the old versions of a state. Without -yes, only look for it.

    kl prompts for the string, or reads it from standard input. The current version never changes:
    change the password there first. Exits with status 1 if the string remains anywhere. This
    needs the permission admin.
    """
    text = _read_secret()
    found = left = _call(ctx, "scrub_state", state=name, text=text)
    if yes and found:
        left = _call(ctx, "scrub_state", state=name, text=text, apply=True)
    if format_of(ctx) == "json":
        print_json(left)
        return EXIT_FAILED if left else 0
    if yes and found:
        click.echo(f"{cell(name)}: replaced in {count(len(found) - len(left), 'place')}")
    elif not found:
        click.echo(f"{cell(name)}: nothing of this state has it")
    if not left:
        return 0
    print_table(
        ("table", "address", "from version", "to"),
        [
            (
                place["place"] + (" (deleted state)" if place["deleted_at"] else ""),
                place["address"],
                place["from_no"],
                (place["to_no"] or "current") if place["address"] else None,
            )
            for place in left
        ],
    )
    if any(place["place"] == "objects" and place["to_no"] is None for place in left):
        click.echo("the current version has it: change it with Terraform")
    if any(place["place"] == "names" for place in left):
        click.echo("names (addresses, keys, types) are never replaced; kl prune removes old ones")
    if not yes:
        click.echo("add -yes to replace it in all that only old versions have")
    return EXIT_FAILED


def _read_secret() -> str:
    if sys.stdin.isatty():
        return str(click.prompt("Text to look for", hide_input=True, err=True))
    binary = getattr(sys.stdin, "buffer", None)
    text = textfile.decode(binary.read(), "standard input") if binary else sys.stdin.read()
    return text.removesuffix("\n").removesuffix("\r")


def _call(ctx: click.Context, function: str, **arguments: Any) -> Any:  # noqa: ANN401 - any JSON
    async def work(client: Client) -> Any:  # noqa: ANN401 - any JSON
        return decode(await client.call(function, arguments))

    return use(ctx, work, admin=True)


COMMANDS: Final[tuple[click.Command, ...]] = (prune, scrub)
