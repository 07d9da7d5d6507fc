"""kld token, kld workspace, kld environment: who may do what, and where.

Each command calls one function of schema kl on the database itself, as its administrator.
"""

import asyncio
import itertools
import shlex
from collections.abc import Mapping, Sequence
from typing import Any, Final

import click
import msgspec

from pyengine import calls, db, times
from pyengine.places import Places
from server.commands.options import (
    Command,
    administrator,
    as_json,
    database_options,
    print_json,
    settings_of,
)

_PERMISSIONS: Final = click.Choice(
    ["state:view", "state:read", "state:write", "outputs:read", "metrics:read", "admin"]
)
_LIMITS: Final = ("environment", "state_prefix", "slice")


def call(context: click.Context, function: str, **arguments: object) -> Any:  # noqa: ANN401
    """Call a function of schema kl as the administrator."""
    settings = settings_of(context)

    async def run() -> bytes:
        async with (
            administrator(settings) as conninfo,
            db.SingleSession(conninfo, "kld") as database,
        ):
            caller = db.Caller(actor=settings.actor)
            return await calls.call(
                Places(database), caller, function, msgspec.json.encode(arguments)
            )

    return msgspec.json.decode(asyncio.run(run()))


def print_line(line: str) -> None:
    """Print a line that contains users' text. Control characters could steer the terminal."""
    click.echo("".join(char if char.isprintable() else "?" for char in line))


def parse_lifetime(_: click.Context, parameter: click.Parameter, value: str | None) -> str | None:
    """Return --expires as a PostgreSQL interval."""
    if value is None:
        return None
    try:
        interval = times.parse_interval(value)
    except ValueError as exc:
        raise click.BadParameter(str(exc), param=parameter) from exc
    if times.parse_seconds(value) == 0:
        raise click.BadParameter("the lifetime must be longer than 0; use 90d", param=parameter)
    return interval


def grant_options(command: Command) -> Command:
    """Add the options that say what a token may do, and where. See `with_grants`."""
    command = click.option(
        "--grant",
        "grants",
        metavar="'PERMISSIONS LIMITS'",
        multiple=True,
        callback=_parse_grants,
        help="Permissions with limits of their own, instead of the four options above, such as"
        " 'state:read,state:write state-prefix=apps/'. Can be repeated.",
    )(command)
    for name, metavar, text in (
        ("--slice", "NAME", "Only the slice of this name."),
        ("--state-prefix", "TEXT", "Only states whose name starts with this."),
        ("--environment", "ENV", "Only states of this environment, ws_.../env_... or by name."),
    ):
        option = click.option(name, metavar=metavar, multiple=True, help=f"{text} Can be repeated.")
        command = option(command)
    return click.option(
        "--permission",
        "permissions",
        type=_PERMISSIONS,
        multiple=True,
        help="A permission of the token. Can be repeated.",
    )(command)


def with_grants(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Turn the values of a command with `grant_options` into the arguments of its function."""
    given = {key: value for key, value in arguments.items() if value not in (None, (), [])}
    permissions = given.pop("permissions", ())
    limits: dict[str, Any] = {name: given.pop(name) for name in _LIMITS if name in given}
    if "grants" in given:
        if permissions or limits:  # a limit beside a grant would seem to restrict it
            raise click.UsageError("with --grant, put all permissions and limits into the grants")
        return given
    if not permissions:
        raise click.UsageError("Missing option '--permission' or '--grant'.")
    grants = _combinations(permissions, limits)
    return given | (grants[0] if len(grants) == 1 else {"grants": grants})


def _parse_grants(
    context: click.Context, parameter: click.Parameter, texts: Sequence[str]
) -> list[dict[str, Any]]:
    grants = []
    for text in texts:
        permissions: list[str] = []
        limits: dict[str, list[str]] = {}
        try:
            words = shlex.split(text)
        except ValueError as exc:
            raise click.BadParameter(f"{text!r}: {exc}") from exc
        for word in words:
            key, is_limit, value = word.partition("=")
            if not is_limit:
                names = filter(None, word.split(","))
                permissions += [_PERMISSIONS.convert(name, parameter, context) for name in names]
            elif (name := key.replace("-", "_")) in _LIMITS:
                limits.setdefault(name, []).append(value)
            else:
                raise click.BadParameter(f"{key!r} is not environment, state-prefix or slice")
        grants += _combinations(permissions, limits)
    return grants


def _combinations(
    permissions: Sequence[str], limits: Mapping[str, Sequence[str]]
) -> list[dict[str, Any]]:
    """Return a grant for each combination of the values of the limits."""
    return [
        {"permissions": permissions, **dict(zip(limits, values, strict=True))}
        for values in itertools.product(*limits.values())
    ]


def describe_grants(grants: Sequence[Mapping[str, Any]]) -> str:
    """Return the grants of a token or rule for a listing."""
    return "  +  ".join(
        f"{grant['environment'] or 'all environments'}  {','.join(grant['permissions'])}"
        f"  {grant['state_prefix'] or '*'}{'?slice=' + grant['slice'] if grant['slice'] else ''}"
        for grant in grants
    )


@click.group()
def token() -> None:
    """Create, list and revoke the tokens of `kld serve --auth database`."""


# --scope is an older spelling of --permission.
@token.command(
    "create",
    context_settings={"token_normalize_func": lambda word: {"scope": "permission"}.get(word, word)},
)
@database_options
@click.argument("name")
@grant_options
@click.option(
    "--expires",
    "lifetime",
    metavar="TIME",
    callback=parse_lifetime,
    help="Such as '90 days' [never].",
)
@as_json
@click.pass_context
def create_token(context: click.Context, /, *, as_json: bool, **arguments: object) -> None:
    """Create a token called NAME and print it. It is shown only once."""
    (made,) = call(context, "create_token", **with_grants(arguments))
    if as_json:
        print_json(made)
    else:
        click.echo(made["token"])


@token.command("list")
@database_options
@as_json
@click.pass_context
def list_tokens(context: click.Context, *, as_json: bool) -> None:
    """List all tokens. Their secrets are not shown."""
    tokens = call(context, "list_tokens")
    if as_json:
        print_json(tokens)
        return
    for item in tokens:
        status = "revoked" if item["revoked_at"] else f"last used {item['last_used_at'] or 'never'}"
        if item["expires_at"] and not item["revoked_at"]:
            status += f", expires {item['expires_at']}"
        if identity := item["identity"]:
            status += f", for {identity['person']}"
            if "username" in identity:
                status += f" (unproven: {identity['username']})"
        print_line(
            f"{item['token_id']}  {item['hint']}...  {item['name']}"
            f"  {describe_grants(item['grants'])}  {status}"
        )


@token.command("revoke")
@database_options
@click.argument("which", metavar="TOKEN")
@click.pass_context
def revoke_token(context: click.Context, which: str) -> None:
    """Revoke TOKEN: its ID, its name, or the token itself."""
    click.echo(f"revoked {call(context, 'revoke_token', token=which)}")


@click.group()
def workspace() -> None:
    """Create and list workspaces."""


@workspace.command("create")
@database_options
@click.argument("name")
@click.pass_context
def create_workspace(context: click.Context, name: str) -> None:
    """Create a workspace and print its public ID."""
    click.echo(call(context, "create_workspace", name=name))


@click.group()
def environment() -> None:
    """Create and list environments."""


@environment.command("create")
@database_options
@click.argument("workspace_name", metavar="WORKSPACE")
@click.argument("name")
@click.pass_context
def create_environment(context: click.Context, workspace_name: str, name: str) -> None:
    """Create an environment in WORKSPACE and print ws_.../env_..., the prefix of its states."""
    click.echo(call(context, "create_environment", workspace=workspace_name, name=name))


@click.command("list")
@database_options
@as_json
@click.pass_context
def list_environments(context: click.Context, *, as_json: bool) -> None:
    """List workspaces and their environments."""
    environments = call(context, "list_environments")
    if as_json:
        print_json(environments)
        return
    for item in environments:
        name = f"{item['workspace_name']}/{item['environment_name'] or ''}"
        states = f"{item['state_count']} states" if not item["database"] else item["database"]
        print_line(f"{item['environment']}  {name}  {states}")


workspace.add_command(list_environments)
environment.add_command(list_environments)
