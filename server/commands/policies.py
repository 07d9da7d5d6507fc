"""kld policy: the SQL policies that kl plan, kl apply and kl check run."""

import asyncio
from contextlib import aclosing
from typing import BinaryIO

import click
from psycopg.conninfo import make_conninfo

from pyengine import db
from pyengine.errors import KilolockError
from pyengine.policies.messages import CheckRequest, Policy, PolicyResult
from pyengine.settings import Settings
from pyengine.store.places import Places
from pyengine.text import textfile
from pyengine.text.wording import count
from server.commands.help import KldGroup, examples
from server.commands.options import (
    administrator,
    call_as_administrator,
    database_options,
    settings_of,
)
from server.commands.output import as_json, print_json, print_line, print_table


def _one_environment(_ctx: click.Context, _option: click.Parameter, names: tuple[str, ...]) -> str:
    """Click would keep only the last value, and leave the other environment without its policy."""
    if len(names) > 1:
        raise click.BadParameter("a policy has one environment; repeat the command for each")
    return names[0] if names else ""


_environment_option = click.option(
    "--environment",
    metavar="WORKSPACE/ENVIRONMENT",
    multiple=True,
    callback=_one_environment,
    help="The policy's environment, if it is not the default one.",
)


@click.group(
    cls=KldGroup,
    epilog=examples("kld policy add public-ingress public_ingress.sql", "kld policy list"),
)
def policy() -> None:
    """Add, list and delete the SQL policies that plans must pass."""


@policy.command(
    "add",
    epilog=examples(
        "kld policy add public-ingress public_ingress.sql",
        "kld policy add tags tags.sql --advisory --environment acme/production",
    ),
)
@database_options
@click.argument("name")
@click.argument("file", type=click.File("rb"))
@click.option("--advisory", is_flag=True, help="Report violations, but stop no plan or apply.")
@click.option(
    "--enforce",
    is_flag=True,
    help="Refuse plain terraform apply in the policy's environment. An apply with -ignore-policy"
    " then needs the permission policy:override.",
)
@_environment_option
@click.option(
    "--query-url",
    metavar="URL",
    help="The server's URL for queries. The embedded database needs none [KL_QUERY_URL].",
)
@click.pass_context
def add_policy(
    context: click.Context,
    name: str,
    file: BinaryIO,
    environment: str,
    query_url: str | None,
    *,
    advisory: bool,
    enforce: bool,
) -> None:
    """Store a policy, or replace the one of that name.

    FILE has one SELECT that returns state_name, address and message for each violation. It first
    runs on the current states, and is refused if it fails, or has a type or an attribute that no
    object and no known schema has.
    """
    settings = settings_of(context, query_url=query_url)
    given = Policy(name, textfile.read_stream(file, code="query_refused"), advisory, enforce)
    result, replaces, warnings = asyncio.run(_add(settings, given, environment))
    level = _level(is_advisory=advisory, is_enforced=enforce)
    print_line(
        f"{'Replaced' if replaces else 'Added'} the {level} policy {name}."
        f" It finds {count(result.violation_count, 'existing violation')}."
    )
    for warning in warnings:
        print_line(f"Warning: {warning}.")


async def _add(
    settings: Settings, given: Policy, environment: str
) -> tuple[PolicyResult, bool, list[str]]:
    """Try a policy and store it. Return its outcome, whether it replaces one, and warnings."""
    from pyengine.policies.evaluation import check, find_gaps
    from pyengine.policies.unknown_names import refuse_unknown_names
    from pyengine.queries.query import Limits, QueryDoor

    if not (settings.embedded or settings.query_url):
        raise KilolockError(
            "query_door_closed",
            "policies run as the query role, but queries are disabled; set KL_QUERY_URL for this"
            " command and for kld serve",
        )
    caller = db.Caller(actor=settings.actor)
    async with (
        administrator(settings) as conninfo,
        db.SingleSession(conninfo, "kld") as database,
        aclosing(Places(database)) as places,
    ):
        if settings.embedded:
            query_url: str | None = make_conninfo(conninfo, user="kl_query")
        else:
            query_url = settings.query_conninfo
        door = QueryDoor(query_url, Limits(seconds=settings.query_seconds))
        request = CheckRequest(environment=environment, policies=[given])
        (result,) = (await check(places, caller, door, request)).policies
        if result.error:
            raise KilolockError("query_refused", f"the policy was not stored: {result.error}")
        warnings = await find_gaps(door, given.statement, environment)
        refuse_unknown_names(warnings)
        async with database.transaction(caller) as conn:
            replaces = await db.call(
                conn,
                "add_policy",
                name=given.name,
                statement=given.statement,
                advisory=given.is_advisory,
                enforce=given.is_enforced,
                environment=environment,
            )
    return result, replaces, warnings


@policy.command("list", epilog=examples("kld policy list --json"))
@database_options
@as_json
@click.pass_context
def list_policies(context: click.Context, *, as_json: bool) -> None:
    """List the policies of all environments. --json includes their statements."""
    policies = call_as_administrator(context, "list_policies")
    if as_json:
        print_json(policies)
        return
    rows = [
        (
            item["name"],
            item["environment"],
            _level(is_advisory=item["is_advisory"], is_enforced=item["is_enforced"]),
        )
        for item in policies
    ]
    print_table(("NAME", "ENVIRONMENT", "LEVEL"), rows)


@policy.command("delete", epilog=examples("kld policy delete public-ingress"))
@database_options
@click.argument("name")
@_environment_option
@click.pass_context
def delete_policy(context: click.Context, name: str, environment: str) -> None:
    """Delete a policy."""
    call_as_administrator(context, "delete_policy", name=name, environment=environment)
    print_line(f"Deleted the policy {name}.")


def _level(*, is_advisory: bool, is_enforced: bool) -> str:
    if is_enforced:
        return "enforced"
    return "advisory" if is_advisory else "mandatory"
