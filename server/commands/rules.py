"""kld rule: which OpenID Connect identities get a token, and with which permissions."""

from pathlib import Path
from typing import Any, Final

import click
import msgspec

from pyengine.textfile import read_text
from server.commands.credentials import (
    call,
    describe_grants,
    grant_options,
    parse_lifetime,
    print_line,
    with_grants,
)
from server.commands.options import as_json, database_options, print_json

_FILE: Final = click.Path(exists=True, dir_okay=False, path_type=Path)
_SCOPES: Final = "openid profile email"


def _claims(_: click.Context, __: click.Parameter, values: tuple[str, ...]) -> dict[str, str]:
    claims = dict(value.partition("=")[::2] for value in values)
    if len(claims) < len(values) or not all(claims) or not all(claims.values()):
        raise click.BadParameter("use NAME=VALUE, once for each name")
    return claims


def _scopes(_: click.Context, __: click.Parameter, values: tuple[str, ...]) -> str | None:
    return " ".join(dict.fromkeys(" ".join(values).split())) if values else None


def _keys(_: click.Context, __: click.Parameter, path: Path | None) -> dict[str, Any] | None:
    try:
        return msgspec.json.decode(read_text(path), type=dict[str, Any]) if path else None
    except msgspec.DecodeError as exc:
        raise click.BadParameter(f"{path} is not a JSON Web Key Set: {exc}") from exc


def _secret(_: click.Context, __: click.Parameter, path: Path | None) -> str | None:
    secret = read_text(path).strip() if path else None
    if secret == "":
        raise click.BadParameter(f"{path} is empty")
    return secret


@click.group()
def rule() -> None:
    """Create, list and delete the rules for signing in with OpenID Connect."""


@rule.command("create")
@database_options
@click.argument("name")
@click.option("--issuer", metavar="URL", required=True, help="The identity provider.")
@click.option("--audience", metavar="URL", help="For jobs: the URL of this server.")
@click.option("--client-id", metavar="ID", help="For people: this server's ID at the issuer.")
@click.option(
    "--client-secret-file",
    "client_secret",
    type=_FILE,
    callback=_secret,
    help="For people: the client secret, unless the client is public.",
)
@click.option(
    "--scopes",
    metavar="TEXT",
    multiple=True,
    callback=_scopes,
    help=f"For people: the scopes to request [{_SCOPES}]. Can be repeated.",
)
@click.option(
    "--claim",
    "claims",
    metavar="NAME=VALUE",
    multiple=True,
    required=True,
    callback=_claims,
    help="A claim that the identity must have. Can be repeated; all must match.",
)
@grant_options
@click.option(
    "--expires", "lifetime", metavar="TIME", callback=parse_lifetime, help="Token lifetime [4h]."
)
@click.option(
    "--keys", type=_FILE, callback=_keys, help="The issuer's key set, if kld cannot fetch it."
)
@click.pass_context
def create_rule(context: click.Context, /, client_id: str | None, **arguments: object) -> None:
    """Create a rule called NAME, which gives a short-lived token to matching identities."""
    given = with_grants(arguments)
    if (client_id is None) != ("audience" in given):
        raise click.UsageError("use either --audience (for jobs) or --client-id (for people)")
    if client_id is not None:
        given = {"audience": client_id, "scopes": _SCOPES} | given
    elif given.keys() & {"scopes", "client_secret"}:
        raise click.UsageError("--scopes and --client-secret-file need --client-id")
    call(context, "create_rule", **given)
    print_line(f"created rule {given['name']}")


@rule.command("list")
@database_options
@as_json
@click.pass_context
def list_rules(context: click.Context, *, as_json: bool) -> None:
    """List all rules."""
    rules = call(context, "list_rules")
    if as_json:
        print_json(rules)
        return
    for item in rules:
        claims = ",".join(f"{name}={value}" for name, value in item["claims"].items())
        print_line(
            f"{item['name']}  {'people' if item['scopes'] else 'jobs'}  {item['issuer']}  {claims}"
            f"  {describe_grants(item['grants'])}"
        )


@rule.command("delete")
@database_options
@click.argument("name")
@click.option("--keep-tokens", is_flag=True, help="Let its tokens expire, so that applies finish.")
@click.pass_context
def delete_rule(context: click.Context, name: str, *, keep_tokens: bool) -> None:
    """Delete the rule NAME, and revoke the tokens that it has issued."""
    call(context, "delete_rule", name=name, keep_tokens=keep_tokens)
    print_line(f"deleted rule {name}")
