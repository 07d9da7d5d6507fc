"""kld rule: which OpenID Connect identities get a token, and with which permissions."""

from pathlib import Path
from typing import Any, Final

import click
import msgspec

from pyengine.text.textfile import read_text
from server.commands.grants import (
    GRANTS_HEADING,
    describe_grants,
    grant_options,
    parse_lifetime,
    with_grants,
)
from server.commands.help import KldGroup, examples
from server.commands.options import call_as_administrator, database_options
from server.commands.output import as_json, print_json, print_line, print_table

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


@click.group(cls=KldGroup, epilog=examples("kld rule create --help", "kld rule list"))
def rule() -> None:
    """Create, list and delete OpenID Connect sign-in rules.

    A rule gives short-lived tokens to CI jobs or to people, so that they need no stored token.
    """


@rule.command(
    "create",
    epilog=examples(
        "kld rule create plan --issuer https://token.actions.githubusercontent.com \\",
        "  --audience https://kilolock.example.com --claim repository_id=74 \\",
        "  --permission state:read --state-prefix app/",
    ),
)
@database_options
@click.argument("name")
@click.option("--issuer", metavar="URL", required=True, help="The URL of the identity provider.")
@click.option(
    "--audience",
    metavar="URL",
    help="For CI jobs: the audience of their ID tokens, which is this server's URL.",
)
@click.option(
    "--client-id",
    metavar="ID",
    help="For people: this server's client ID at the identity provider.",
)
@click.option(
    "--client-secret-file",
    "client_secret",
    type=_FILE,
    callback=_secret,
    help="For people: a file with the client secret. Omit it for a public client.",
)
@click.option(
    "--scopes",
    metavar="TEXT",
    multiple=True,
    callback=_scopes,
    help=f"For people: the OAuth scopes to request [{_SCOPES}]. Can be repeated.",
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
    "--keys",
    type=_FILE,
    callback=_keys,
    help="A file with the issuer's JSON Web Key Set, if the server cannot download it.",
)
@click.pass_context
def create_rule(context: click.Context, /, client_id: str | None, **arguments: object) -> None:
    """Create a rule called NAME. It gives a short-lived token to each matching identity."""
    given = with_grants(arguments)
    if (client_id is None) != ("audience" in given):
        raise click.UsageError("use either --audience (for jobs) or --client-id (for people)")
    if client_id is not None:
        given = {"audience": client_id, "scopes": _SCOPES} | given
    elif given.keys() & {"scopes", "client_secret"}:
        raise click.UsageError("--scopes and --client-secret-file need --client-id")
    call_as_administrator(context, "create_rule", **given)
    print_line(f"created rule {given['name']}")


@rule.command("list", epilog=examples("kld rule list --json"))
@database_options
@as_json
@click.pass_context
def list_rules(context: click.Context, *, as_json: bool) -> None:
    """List all rules."""
    rules = call_as_administrator(context, "list_rules")
    if as_json:
        print_json(rules)
        return
    rows = [
        (
            item["name"],
            "people" if item["scopes"] else "jobs",
            item["issuer"],
            ",".join(f"{name}={value}" for name, value in item["claims"].items()),
            describe_grants(item["grants"]),
        )
        for item in rules
    ]
    print_table(("NAME", "FOR", "ISSUER", "CLAIMS", GRANTS_HEADING), rows)


@rule.command("delete", epilog=examples("kld rule delete plan --keep-tokens"))
@database_options
@click.argument("name")
@click.option(
    "--keep-tokens",
    is_flag=True,
    help="Keep the rule's tokens until they expire, so that running applies can finish.",
)
@click.pass_context
def delete_rule(context: click.Context, name: str, *, keep_tokens: bool) -> None:
    """Delete the rule NAME, and revoke its tokens."""
    call_as_administrator(context, "delete_rule", name=name, keep_tokens=keep_tokens)
    print_line(f"deleted rule {name}")
