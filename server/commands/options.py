"""What the kld commands share: which database they work on, and JSON."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, TypeVar

import click
import msgspec

from pyengine.embedded import SUPERUSER, embedded, exists
from pyengine.errors import KilolockError
from pyengine.install import format_1
from pyengine.settings import Settings, load

Command = TypeVar("Command", bound=Callable[..., Any])


def _remember(context: click.Context, parameter: click.Parameter, value: str | None) -> None:
    if value is not None and parameter.name:
        context.ensure_object(dict)[parameter.name] = value


data_dir_option = click.option(
    "--data-dir",
    metavar="DIR",
    help="Data directory of the embedded PostgreSQL [KL_DATA_DIR].",
    expose_value=False,
    callback=_remember,
)


def database_options(command: Command) -> Command:
    """Add --data-dir and --database-url. The command gets them with `settings_of`."""
    return click.option(
        "--database-url",
        metavar="URL",
        help="Use this PostgreSQL instead of the embedded one [KL_DATABASE_URL].",
        expose_value=False,
        callback=_remember,
    )(data_dir_option(command))


def settings_of(context: click.Context, **flags: Any) -> Settings:  # noqa: ANN401
    """Return the settings from `database_options`, other flags, environment and files."""
    return load(flags | (context.find_object(dict) or {}))


def require_embedded(settings: Settings) -> None:
    """Raise `invalid_configuration` if there is no embedded database. Only kld serve makes one."""
    if not exists(settings.data_dir):
        raise KilolockError(
            "invalid_configuration",
            f"there is no database in {settings.data_dir}; set KL_DATABASE_URL, or start kld serve",
        )


@asynccontextmanager
async def administrator(settings: Settings) -> AsyncIterator[str]:
    """Yield how the administrator connects to the database."""
    if not settings.embedded:
        async with format_1.named_in_errors(settings.database_conninfo):
            yield settings.database_conninfo
        return
    require_embedded(settings)
    async with embedded(settings.data_dir) as server:
        yield server.conninfo(SUPERUSER)


def as_json(command: Command) -> Command:
    """Add --json, and its hidden older spelling --format json."""

    def set_default(context: click.Context, _: click.Parameter, value: str | None) -> None:
        if value == "json":
            context.default_map = {"as_json": True}

    older = click.option(
        "--format",
        type=click.Choice(["table", "json"]),
        hidden=True,
        is_eager=True,
        expose_value=False,
        callback=set_default,
    )
    return older(click.option("--json", "as_json", is_flag=True, help="Print JSON.")(command))


def print_json(value: object) -> None:
    """Print a value as JSON, for `as_json`."""
    click.echo(msgspec.json.format(msgspec.json.encode(value), indent=2))
