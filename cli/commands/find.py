"""kl find: find the state that contains a resource, and the resources that use it.

A user of a resource is another resource, in any state, that has its ID or ARN in an attribute.
Users are looked up only for exact matches that are not data sources.
"""

from itertools import groupby
from typing import Any, Final

import click

from cli.calls import call, read_incomplete_notices
from cli.options import TEXT, Command, format_of, shared_options
from cli.output import print_json, print_notice, print_table
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.text import escaped
from pyengine.errors import KilolockError


@click.command(cls=Command)
@click.argument("text", type=TEXT)
@click.option(
    "-partial", is_flag=True, help="Also list partial matches when TEXT is a complete ID or ARN."
)
@shared_options
@click.pass_context
def find(ctx: click.Context, text: str, *, partial: bool) -> None:
    """Find the resources whose ID or ARN is TEXT, in all states, and their users.

    Without an exact match, kl searches addresses and parts of IDs and ARNs, and lists no users.
    Masked values are not searched. Exits with status 1 if nothing matches.

    Examples:
      kl find i-0abc123def4567890    # this instance's state and users
      kl find aws_vpc                # addresses that contain aws_vpc
    """
    if not text.strip():
        raise click.UsageError("TEXT is empty", ctx)
    found = call(ctx, "locate_resources", text=text, partial=partial)
    notices = read_incomplete_notices(ctx)
    if not found:
        raise click.ClickException(
            "no resource matches; check the spelling, or try a part of the ID. Masked values are"
            " not searched" + "".join(f"\nwarning: {escaped(line)}" for line in notices)
        )

    for notice in notices:
        print_notice(f"warning: {notice}")
    found.sort(key=lambda row: (row["state"], row["path"]))
    exact = (row for row in found if row["exact"])
    _add_users(ctx, [row for row in exact if node_of(row["address"]).kind != "data"])
    if format_of(ctx) == "json":
        print_json(found)
        return
    print_table(
        ("state", "address"), [(row["state"], row["address"]) for row in found], optional=()
    )
    users = set()
    for row in found:
        for user in row.get("users", ()):
            users.add((user["state"], user["address"], user["attribute"]))
    if users:
        click.echo()
        print_table(("used in state", "address", "attribute"), sorted(users), optional=())


def _add_users(ctx: click.Context, found: list[dict[str, Any]]) -> None:
    """Add the field `users` to rows that are sorted by state, unless the search fails."""
    for state, rows in groupby(found, lambda row: row["state"]):
        objects = {row["address"]: row for row in rows}
        try:
            links = call(ctx, "object_users", state=state, addresses=list(objects), same_state=True)
        except (KilolockError, click.ClickException) as exc:
            print_notice(f"warning: could not list the users of objects in {state}: {exc.message}")
            continue
        users = {address: row.setdefault("users", []) for address, row in objects.items()}
        for link in links:
            if link["relation"] == "uses":
                users[link["used_address"]].append(
                    {
                        "state": link["state_name"],
                        "address": link["address"],
                        "attribute": link["attribute"],
                    }
                )


COMMANDS: Final[tuple[click.Command, ...]] = (find,)
