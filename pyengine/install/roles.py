"""Set up roles and database privileges, which may need an administrator."""

from contextlib import suppress

import psycopg

from pyengine.db import Connection
from pyengine.errors import KilolockError
from pyengine.facts.postgresql import SUPPORTED


async def prepare(conn: Connection, query: str) -> tuple[str, ...]:
    """Run the statements that `query` (roles.sql) lists as missing.

    Returns the optional ones that this user may not run. Raises `not_permitted_to_install` with all
    statements if a required one is among them.
    """
    encoding = conn.info.parameter_status("server_encoding")
    if conn.info.server_version < SUPPORTED[0] * 10000 or encoding != "UTF8":
        raise KilolockError(
            "unsupported_capability",
            f"Kilolock needs PostgreSQL {SUPPORTED[0]} or later, and a database with encoding UTF8",
        )
    missing = await missing_statements(conn, query)
    for statement in missing:
        # Without the privilege, some statements fail and others only warn. An installer in another
        # database may also have just created the same role. So the check is repeated at the end.
        with suppress(
            psycopg.errors.InsufficientPrivilege,
            psycopg.errors.UndefinedObject,
            psycopg.errors.DuplicateObject,
            psycopg.errors.UniqueViolation,
        ):
            async with conn.transaction():
                await conn.execute(statement.encode())
    left = await missing_statements(conn, query)
    if any(left.values()):
        raise KilolockError(
            "not_permitted_to_install",
            f"role {conn.info.user} lacks the privileges to install Kilolock in database"
            f" {conn.info.dbname}. Nothing was changed. Use another role, or have an administrator"
            " run this first:\n" + "".join(f"    {statement};\n" for statement in missing),
            {"statements": [f"{statement};" for statement in missing]},
        )
    return tuple(f"{statement};" for statement in left)


async def missing_statements(conn: Connection, query: str) -> dict[str, bool]:
    """Return the missing statements, each with whether it is required."""
    return dict(await (await conn.execute(query.encode())).fetchall())
