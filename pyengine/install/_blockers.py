"""Wait for the sessions that keep an installation from getting its locks, and name them.

An installer that waits for a lock stops Terraform, too: it already has the lock that stops writers,
and readers queue behind its request. So it first waits for open transactions without any lock.

Once the installer has given up, PostgreSQL no longer says whom it waited for. But a transaction
that had a lock on Kilolock's tables or views both before and after the attempt was in its way.
"""

import asyncio
import time
from collections.abc import Collection
from typing import Final

from pyengine import db
from pyengine.wording import listed

_POLL_SECONDS: Final = 0.1
_LOCKS: Final = """
    select held.virtualtransaction, held.pid, relation.relkind = 'v' as is_on_view
    from pg_locks as held
    join pg_database as database on database.oid = held.database
    join pg_class as relation on relation.oid = held.relation
    where held.granted and database.datname = current_database()
        and relation.relnamespace in (to_regnamespace('kl'), to_regnamespace('kl_internal'))
        and held.pid is distinct from pg_backend_pid()
"""
# Never the session's query, which can contain values. Without pg_read_all_stats, the state and the
# times of another role's session are null. A prepared transaction has no session.
_HOLDERS: Final = f"""
    select
        held.virtualtransaction,
        coalesce('process ' || session.pid || ' (' || concat_ws(
            ', ', 'role ' || session.usename,
            'application ' || nullif(session.application_name, ''),
            'from ' || host(session.client_addr), session.state,
            'open for ' || extract(epoch from now() - session.xact_start)::bigint || ' s'
        ) || ')', 'a transaction in pg_prepared_xacts')
    from (select distinct held.virtualtransaction, held.pid from ({_LOCKS}) as held) as held
    left join pg_stat_activity as session on session.pid = held.pid
    order by session.xact_start, session.pid
"""  # noqa: S608


async def outwait(conn: db.Connection, suspects: Collection[str], seconds: float) -> bool:
    """Wait until the transactions that are in the way now have ended. Return False after `seconds`.

    A reader of a view is always in the way, because each installation replaces all views. A reader
    of tables, such as a backup, may not be. It counts only if its ID is among the `suspects`.
    """
    deadline = time.monotonic() + seconds
    locks = await (await conn.execute(_LOCKS)).fetchall()
    blockers = {holder for holder, _, is_on_view in locks if is_on_view or holder in suspects}
    while blockers:
        if time.monotonic() >= deadline:
            return False
        await asyncio.sleep(_POLL_SECONDS)
        blockers &= (await find_holders(conn)).keys()
    return True


async def find_holders(conn: db.Connection) -> dict[str, str]:
    """Describe the transactions that have such a lock, by their IDs, oldest first."""
    cursor = await conn.execute(_HOLDERS)
    return dict(await cursor.fetchall())


async def advise(conn: db.Connection, earlier: dict[str, str]) -> str:
    """Return the next step after a failed attempt. `earlier` has the holders from before it."""
    holders = await find_holders(conn)
    blockers = [holders[transaction] for transaction in holders if transaction in earlier]
    if not blockers:
        return "Try again, or find these sessions in pg_stat_activity"
    return (
        f"Blocked by {listed(blockers)}; see pg_stat_activity. Wait, or end a session with"
        " pg_terminate_backend(PROCESS), and try again"
    )
