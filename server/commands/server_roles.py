"""Check that the servers can use a database, before an environment moves there.

A server connects to every database with its one role. The roles of the running servers are in
pg_stat_activity. If none runs, as during a recovery, any member of kl_server may be theirs.
Passwords and pg_hba.conf cannot be checked without the server's credentials.
"""

from typing import Final

from pyengine import db
from pyengine.errors import KilolockError

_RUNNING: Final = """
    select distinct session.usename
    from pg_stat_activity as session
    where session.datname = current_database() and session.application_name = 'kld'
"""
# A superuser and the installing role count as members of kl_server, whether or not they serve.
_POSSIBLE: Final = """
    select login.rolname
    from pg_roles as login
    where login.rolcanlogin and not login.rolsuper and login.rolname <> session_user
        and pg_has_role(login.oid, 'kl_server', 'usage')
        and has_database_privilege(login.oid, current_database(), 'connect')
"""
_MISSING: Final = """
    select wanted.name, login.oid is not null, array_remove(array[
        case
            when login.oid is null
                then format('create role %%I login password %%L', wanted.name, '...')
            when not login.rolcanlogin then format('alter role %%I login', wanted.name)
        end,
        case when pg_has_role(login.oid, 'kl_server', 'usage') is not true
            then format('grant kl_server to %%I', wanted.name)
        end,
        case when not has_database_privilege(login.oid, current_database(), 'connect')
            then format('grant connect on database %%I to %%I', current_database(), wanted.name)
        end
    ], null)
    from unnest(%s::text[]) as wanted (name)
    left join pg_roles as login on login.rolname = wanted.name
    order by wanted.name
"""


async def require_server_roles(main: db.Connection, other: db.Connection) -> None:
    """Raise `invalid_request` with the statements that the servers' roles need in `other`."""
    running = await _names(main, _RUNNING)
    cursor = await other.execute(_MISSING, (running or await _names(main, _POSSIBLE),))
    roles = await cursor.fetchall()
    if not running:
        # A role that only the main database has probably belongs to a user, and not to a server.
        roles = [(name, exists, missing) for name, exists, missing in roles if exists] or roles
    names = [name for name, _, missing in roles if missing]
    if names:
        statements = "; ".join(statement for _, _, missing in roles for statement in missing)
        raise KilolockError(
            "invalid_request",
            f"the servers' role {', '.join(names)} cannot use the other database, so nothing was"
            f" moved. Have an administrator run this there, and try again: {statements}",
        )


async def _names(conn: db.Connection, query: str) -> list[str]:
    return [name for (name,) in await (await conn.execute(query.encode())).fetchall()]
