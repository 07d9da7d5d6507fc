"""Create and extend the typed views. sql/functions/typed_views decides what they contain."""

from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from typing import Any, Literal

import psycopg
from msgspec import Struct, structs

from pyengine import db, install
from pyengine.errors import KilolockError


class Renewal(Struct, frozen=True):
    """What happened to the view of one resource type."""

    type: str
    outcome: Literal["created", "extended", "unchanged", "no schema", "skipped"]
    warnings: list[str]
    # Names the attributes that the type's objects have, and that the view lacks.
    missing_columns: str | None = None


async def renew_views(conninfo: str, patterns: Sequence[str] = ()) -> list[Renewal]:
    """Renew the views of the types that match a pattern, or else of those in use."""
    async with await db.connect(conninfo, application_name="kld views", stateless=True) as conn:
        async with _owner_transaction(conn):
            if await install.status(conn) in ("absent", "older"):
                raise _not_installed()
        types: set[str] = set()
        for pattern in patterns or (None,):
            found = await _as_owner(conn, "select kl_internal.viewed_types(%s)", pattern)
            if pattern is not None and not found:
                raise KilolockError(
                    "invalid_request",
                    f"no state and no known schema has a resource type that matches {pattern!r};"
                    " correct the pattern, or add the provider's schema with kl provider import",
                )
            types.update(name for (name,) in found)
        renewals = await _renew_each(conn, types)
        renewed = [each.type for each in renewals if each.outcome != "skipped"]
        rows = await _as_owner(conn, "select * from kl_internal.missing_columns(%s)", renewed)
        missing = dict(rows)
        return [structs.replace(each, missing_columns=missing.get(each.type)) for each in renewals]


async def restore_views(conn: db.Connection) -> list[str]:
    """Create the views that a backup has recorded. A failure is only a warning: no data is lost."""
    try:
        recorded = await _as_owner(conn, "select view.type from kl_internal.typed_views as view")
        renewals = await _renew_each(conn, (name for (name,) in recorded))
    except KilolockError as exc:
        return [f"the typed views were not restored: {exc.message}"]
    return [
        f"the view of {each.type} was not restored; kld views says why"
        for each in renewals
        if each.outcome in ("no schema", "skipped")
    ]


async def _renew_each(conn: db.Connection, types: Iterable[str]) -> list[Renewal]:
    renewals = []
    for name in sorted(types):
        (result,) = await _as_owner(conn, "select * from kl_internal.renew_typed_view(%s)", name)
        renewals.append(Renewal(name, *result))
    return renewals


async def _as_owner(conn: db.Connection, query: str, *values: object) -> list[tuple[Any, ...]]:
    """Run a query in a transaction of its own."""
    async with _owner_transaction(conn):
        cursor = await conn.execute(query.encode(), values)
        return await cursor.fetchall()


@asynccontextmanager
async def _owner_transaction(conn: db.Connection) -> AsyncIterator[None]:
    with db.translated():
        async with conn.transaction():
            await db.apply_settings(conn)
            try:
                await conn.execute("set local role kl_owner")
            except psycopg.errors.InvalidParameterValue:  # there is no such role
                raise _not_installed() from None
            except psycopg.errors.InsufficientPrivilege:
                raise KilolockError(
                    "forbidden", "kld views needs the role that may run kld migrate"
                ) from None
            yield


def _not_installed() -> KilolockError:
    return KilolockError(
        "invalid_configuration", "the database lacks this release; first run: kld migrate"
    )
