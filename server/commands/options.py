"""The options that select the database of a kld command, and the connection to it."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, TypeVar

import click
import msgspec

from pyengine import db
from pyengine.embedded import SUPERUSER, embedded, exists
from pyengine.errors import KilolockError
from pyengine.install import format_1
from pyengine.settings import Settings, load
from pyengine.store import calls
from pyengine.store.places import Places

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
        help="Use this PostgreSQL database instead of the embedded one [KL_DATABASE_URL].",
        expose_value=False,
        callback=_remember,
    )(data_dir_option(command))


def settings_of(context: click.Context, **flags: Any) -> Settings:  # noqa: ANN401
    """Return the settings from `database_options`, other flags, environment and files."""
    return load(flags | (context.find_object(dict) or {}))


def require_embedded(settings: Settings) -> None:
    """Raise `invalid_configuration` unless kld serve has created the embedded database."""
    if not exists(settings.data_dir):
        raise KilolockError(
            "invalid_configuration",
            f"there is no database in {settings.data_dir}; set KL_DATABASE_URL, or start kld serve",
        )


@asynccontextmanager
async def administrator(settings: Settings) -> AsyncIterator[str]:
    """Yield the connection string of the database's administrator."""
    if not settings.embedded:
        async with format_1.named_in_errors(settings.database_conninfo):
            yield settings.database_conninfo
        return
    require_embedded(settings)
    async with embedded(settings.data_dir) as server:
        yield server.conninfo(SUPERUSER)


def call_as_administrator(context: click.Context, function: str, **arguments: object) -> Any:  # noqa: ANN401
    """Connect to the command's database, and return the decoded result of `calls.call`."""
    settings = settings_of(context)

    async def run() -> bytes:
        async with (
            administrator(settings) as conninfo,
            db.SingleSession(conninfo, "kld") as database,
        ):
            caller = db.Caller(actor=settings.actor)
            return await calls.call(Places(database), caller, function, arguments)

    return msgspec.json.decode(asyncio.run(run()))
