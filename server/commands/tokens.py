"""kld token: create, list and revoke the tokens that clients authenticate with."""

from collections.abc import Mapping
from typing import Any

import click

from server.commands.grants import (
    GRANTS_HEADING,
    describe_grants,
    grant_options,
    parse_lifetime,
    with_grants,
)
from server.commands.help import KldGroup, examples
from server.commands.options import call_as_administrator, database_options
from server.commands.output import as_json, print_json, print_table


@click.group(
    cls=KldGroup,
    epilog=examples(
        "kld token create ci --permission state:read --permission state:write", "kld token list"
    ),
)
def token() -> None:
    """Create, list and revoke access tokens.

    Clients need a token if the server runs with `kld serve --auth database`.
    """


@token.command(
    "create",
    epilog=examples(
        "kld token create ci --permission state:read --permission state:write",
        "kld token create dns --permission outputs:read --state-prefix net/ \\",
        "  --expires '90 days'",
    ),
)
@database_options
@click.argument("name")
@grant_options
@click.option(
    "--expires",
    "lifetime",
    metavar="TIME",
    callback=parse_lifetime,
    help="The lifetime of the token, such as '90 days' [no expiry].",
)
@as_json
@click.pass_context
def create_token(context: click.Context, /, *, as_json: bool, **arguments: object) -> None:
    """Create a token called NAME, and print it.

    The token is shown only once. Terraform and kl read it from TF_HTTP_PASSWORD; Terraform also
    needs a TF_HTTP_USERNAME, which should be the person's own name.
    """
    given = with_grants(arguments)
    (created,) = call_as_administrator(context, "create_token", **given)
    if as_json:
        print_json(created)
    else:
        click.echo(created["token"])


@token.command("list", epilog=examples("kld token list --json"))
@database_options
@as_json
@click.pass_context
def list_tokens(context: click.Context, *, as_json: bool) -> None:
    """List all tokens. Only the first characters of each are shown."""
    tokens = call_as_administrator(context, "list_tokens")
    if as_json:
        print_json(tokens)
        return
    rows = [
        (
            item["token_id"],
            f"{item['hint']}...",
            item["name"],
            describe_grants(item["grants"]),
            _status(item),
        )
        for item in tokens
    ]
    print_table(("ID", "TOKEN", "NAME", GRANTS_HEADING, "STATUS"), rows)


@token.command("revoke", epilog=examples("kld token revoke ci", "kld token revoke ann@example.com"))
@database_options
@click.argument("identifier", metavar="TOKEN")
@click.pass_context
def revoke_token(context: click.Context, identifier: str) -> None:
    """Revoke a token, or all sign-ins of a person, at once.

    TOKEN is a token's ID or name, the token itself, or a person as kld token list shows them. The
    tokens of CI jobs that the person has started stay valid.
    """
    for token_id in call_as_administrator(context, "revoke_tokens", name=identifier):
        click.echo(f"revoked {token_id}")


def _status(item: Mapping[str, Any]) -> str:
    status = "revoked" if item["revoked_at"] else f"last used {item['last_used_at'] or 'never'}"
    if item["expires_at"] and not item["revoked_at"]:
        status += f", expires {item['expires_at']}"
    if identity := item["identity"]:
        status += f", for {identity['person']}"
        if "username" in identity:
            status += f" (unproven: {identity['username']})"
        if identity.get("is_job"):
            status += ", in a CI job"
    return status
