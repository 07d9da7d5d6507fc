"""Commands that get a token: login for people, token for jobs. logout undoes login.

With a rule, login and token exchange a proof of identity for a short-lived token. A rule is
stored on the server, and maps OpenID Connect identities to permissions. `trust` is the user's local
record of saved tokens, and of the servers to which kl may send a token.
"""

import os
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click

from cli.calls import invocation_of
from cli.options import TEXT, Command
from cli.output import print_notice
from pyengine.client.connections import decode, identity, sign_in_expiry
from pyengine.client.text import cell, local_time
from pyengine.errors import KilolockError
from pyengine.settings import Settings, load, trust
from pyengine.settings.values import parse_server_url

# How the database refuses a token. A proxy's status 401 has the same error code.
_REFUSAL: Final = "the token is unknown, expired or revoked"


@click.command(cls=Command)
@click.argument("url", type=TEXT)
@click.option(
    "-rule",
    metavar="NAME",
    type=TEXT,
    help="Sign in with a browser, using this OpenID Connect rule of the server.",
)
@click.pass_context
def login(ctx: click.Context, url: str, rule: str | None) -> None:
    """Trust the server at URL with your token, or sign in to it.

    kl takes the token from KL_TOKEN, from TF_HTTP_PASSWORD, or from your last sign-in. A cloned
    repository can name any server in a backend block or in .kl.toml, so kl sends your token to such
    a server only after you have run this command for it.

    Examples:
      kl login https://kilolock.example.com
      kl login https://kilolock.example.com -rule staff
    """
    server = parse_server_url(url)
    if rule is not None:
        settings = _settings_without_token(server)
        proof = identity.authorize(invocation_of(ctx).reporter, server, rule)
        issued = _exchange(ctx, settings, rule=rule, **proof)
        trust.save_token(server, issued["token"])
        sign_in_expiry.remember(server, issued["token"], issued["expires_at"])
        click.echo(f"signed in until {local_time(issued['expires_at'])}")
    trust.approve(server)
    click.echo(f"kl sends your token to {cell(server)} from now on")


@click.command(cls=Command)
@click.argument("url", type=TEXT)
@click.pass_context
def logout(ctx: click.Context, url: str) -> None:
    """Sign out of the server at URL, and stop trusting it.

    The server revokes the token of your last kl login -rule, and kl removes it from this machine.
    If the server cannot revoke it, the command fails and keeps the token, so that you can try
    again. A token in KL_TOKEN or TF_HTTP_PASSWORD stays valid.

    Examples:
      kl logout https://kilolock.example.com
    """
    server = parse_server_url(url)
    if saved := trust.saved_token(server):
        click.echo(_revoke(ctx, server, saved))
    sign_in_expiry.forget(server)
    if not trust.forget(server):
        raise KilolockError(
            "invalid_configuration",
            f"you are not signed in to {server}, and do not trust it; use the URL of your kl login",
        )
    click.echo(f"kl has forgotten {cell(server)}")


def _revoke(ctx: click.Context, server: str, saved: str) -> str:
    """Revoke a saved token, and return what has become of it."""
    settings = replace(_settings_without_token(server), token=saved)
    try:
        is_revoked = invocation_of(ctx).connections.call_server(settings, "sign_out")
    except KilolockError as exc:
        if exc.code == "unauthenticated" and exc.message.startswith(_REFUSAL):
            return "your sign-in had already ended"
        raise KilolockError(
            exc.code,
            f"you are still signed in, because your token could not be revoked: {exc.message}",
        ) from exc
    if is_revoked:
        return "signed out; your token is revoked"
    return "the server did not revoke the saved token, because it does not know it as a sign-in"


@click.command(cls=Command)
@click.argument("url", type=TEXT)
@click.argument("rule", type=TEXT, required=False)
@click.option(
    "-id-token-file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A file with the job's identity token [KL_ID_TOKEN, or the GitHub Actions token].",
)
@click.pass_context
def token(ctx: click.Context, url: str, rule: str | None, id_token_file: Path | None) -> None:
    """Print a token for the server at URL, to put into TF_HTTP_PASSWORD.

    With RULE, an OpenID Connect rule of the server, kl exchanges the identity token of this CI job,
    and trusts the server as kl login does. Without RULE, it prints the token of your last sign-in,
    unless that has expired or was revoked.

    Examples:
      kl token https://kilolock.example.com         # after kl login -rule
      kl token https://kilolock.example.com apply   # in CI, with the rule "apply"
    """
    server = parse_server_url(url)
    if rule is None:
        saved = trust.saved_token(server)
        if saved is None or id_token_file:
            raise click.UsageError(f"name a RULE, or first run: kl login {server} -rule NAME")
        _require_valid(ctx, server, saved)
        click.echo(saved)
        return
    id_token = identity.find_id_token(server, id_token_file, os.environ)
    issued = _exchange(ctx, _settings_without_token(server), rule=rule, id_token=id_token)
    try:
        trust.approve(server)
    except OSError as exc:  # many containers have a read-only home directory
        print_notice(f"cannot remember that you trust {server}: {exc}")
    click.echo(issued["token"])


def _require_valid(ctx: click.Context, server: str, saved: str) -> None:
    """Raise `unauthenticated` if the token of a sign-in is known to be expired or revoked."""
    settings = replace(_settings_without_token(server), token=saved, retry_max=0)
    try:
        invocation_of(ctx).connections.call_server(settings, "touch_token")
    except KilolockError as exc:
        if exc.code == "unauthenticated":
            raise
        if sign_in_expiry.has_passed(server, saved):
            advice = f"sign in again with: kl login {server} -rule NAME"
            raise KilolockError("unauthenticated", f"your sign-in has expired; {advice}") from exc
        print_notice(f"cannot check whether your sign-in is still valid: {exc.message}")


def _settings_without_token(server: str) -> Settings:
    return replace(load({"state_url": f"{server}/"}), token=None)


def _exchange(ctx: click.Context, settings: Settings, **proof: str) -> Any:  # noqa: ANN401 - any JSON
    connections = invocation_of(ctx).connections
    return decode(connections.use_server(settings, lambda server: server.exchange(proof)))


COMMANDS: Final[tuple[click.Command, ...]] = (login, logout, token)
