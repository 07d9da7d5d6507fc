"""The options that set the permissions, limits and lifetime of a token or a rule."""

import itertools
import shlex
from collections.abc import Mapping, Sequence
from typing import Any, Final

import click

from pyengine.settings.state_url import name_with_slice
from pyengine.text import times
from server.commands.options import Command

GRANTS_HEADING: Final = "GRANTS (ENVIRONMENT, PERMISSIONS, STATES)"
_PERMISSIONS: Final = click.Choice(
    [
        "state:view",
        "state:read",
        "state:write",
        "outputs:read",
        "metrics:read",
        "policy:override",
        "admin",
    ]
)
_LIMITS: Final = ("environment", "state_prefix", "slice")


def parse_lifetime(_: click.Context, parameter: click.Parameter, value: str | None) -> str | None:
    """Return --expires as a PostgreSQL interval."""
    if value is None:
        return None
    try:
        interval = times.parse_interval(value)
    except ValueError as exc:
        raise click.BadParameter(str(exc), param=parameter) from exc
    if times.parse_seconds(value) == 0:
        raise click.BadParameter("the lifetime must be longer than 0, such as 90d", param=parameter)
    return interval


def grant_options(command: Command) -> Command:
    """Add the options for the permissions and limits of a token. See `with_grants`."""
    command = click.option(
        "--grant",
        "grants",
        metavar="'PERMISSIONS LIMITS'",
        multiple=True,
        callback=_parse_grants,
        help="Permissions with their own limits, such as 'state:read,state:write"
        " state-prefix=apps/'. In a rule, claim=NAME=VALUE gives the grant only to identities"
        " with that claim. Replaces the four options above. Can be repeated.",
    )(command)
    for name, metavar, text in (
        ("--slice", "NAME", "Limit access to the slice with this name."),
        ("--state-prefix", "NAME", "Limit access to the state NAME and the states below NAME/."),
        ("--environment", "ENV", "Limit access to an environment: WORKSPACE/NAME, or its ID."),
    ):
        option = click.option(name, metavar=metavar, multiple=True, help=f"{text} Can be repeated.")
        command = option(command)
    return click.option(
        "--permission",
        "permissions",
        type=_PERMISSIONS,
        multiple=True,
        help="A permission to grant. An apply needs state:read and state:write; so does a plan,"
        " unless it runs with -lock=false. Can be repeated.",
    )(command)


def with_grants(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Turn the values of a command with `grant_options` into the arguments of its function."""
    given = {key: value for key, value in arguments.items() if value not in (None, (), [])}
    permissions = given.pop("permissions", ())
    limits: dict[str, Any] = {name: given.pop(name) for name in _LIMITS if name in given}
    if "grants" in given:
        if permissions or limits:  # a limit beside a grant would seem to restrict it
            raise click.UsageError(
                "--grant cannot be combined with --permission, --environment, --state-prefix or"
                " --slice; put all permissions and limits into the grants"
            )
        return given
    if not permissions:
        raise click.UsageError("Missing option '--permission' or '--grant'.")
    grants = _combinations(permissions, limits)
    return given | (grants[0] if len(grants) == 1 else {"grants": grants})


def _parse_grants(
    context: click.Context, parameter: click.Parameter, values: Sequence[str]
) -> list[dict[str, Any]]:
    grants = []
    for text in values:
        permissions: list[str] = []
        limits: dict[str, list[str]] = {}
        conditions: list[str] = []
        try:
            terms = shlex.split(text)
        except ValueError as exc:
            raise click.BadParameter(f"{text!r}: {exc}") from exc
        for term in terms:
            key, is_limit, value = term.partition("=")
            if not is_limit:
                names = filter(None, term.split(","))
                permissions += [_PERMISSIONS.convert(name, parameter, context) for name in names]
            elif key == "claim":
                conditions.append(value)
            elif (name := key.replace("-", "_")) in _LIMITS:
                limits.setdefault(name, []).append(value)
            else:
                raise click.BadParameter(
                    f"{key!r} is not environment, state-prefix or slice, nor claim"
                )
        claims = {"claims": _parse_conditions(conditions)} if conditions else {}
        grants += [grant | claims for grant in _combinations(permissions, limits)]
    return grants


def _parse_conditions(conditions: Sequence[str]) -> dict[str, str | list[str]]:
    """Return the claims of a grant. Unlike a limit, a repeated claim needs all of its values."""
    claims: dict[str, list[str]] = {}
    for condition in conditions:
        name, _, value = condition.partition("=")
        if not (name and value):
            raise click.BadParameter("use claim=NAME=VALUE, such as claim=groups=shop")
        claims.setdefault(name, []).append(value)
    return {name: values if len(values) > 1 else values[0] for name, values in claims.items()}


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
        f"  {name_with_slice(_describe_prefix(grant), grant['slice'])}"
        f"{_describe_conditions(grant.get('claims', {}))}"
        for grant in grants
    )


def _describe_prefix(grant: Mapping[str, Any]) -> str:
    prefix: str = grant["state_prefix"] or ""
    return f"{prefix}*" if grant.get("is_open") or not prefix else prefix


def _describe_conditions(claims: Mapping[str, str | list[str]]) -> str:
    text = ""
    for name, given in claims.items():
        values = [given] if isinstance(given, str) else given
        text += "".join(f"  claim={name}={value}" for value in values)
    return text
