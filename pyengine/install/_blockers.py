"""Name the sessions that keep an installation from getting its locks.

Once the installer has given up, PostgreSQL no longer says whom it waited for. But a transaction
that had a lock on Kilolock's tables or views both before and after the attempt was in its way.
"""

from typing import Final

from pyengine import db
from pyengine.wording import listed

# Never the session's query, which can contain values. Without pg_read_all_stats, the state and the
# times of another role's session are null. A prepared transaction has no session.
_HOLDERS: Final = """
    select
        held.virtualtransaction,
        coalesce('process ' || session.pid || ' (' || concat_ws(
            ', ', 'role ' || session.usename,
            'application ' || nullif(session.application_name, ''),
            'from ' || host(session.client_addr), session.state,
            'open for ' || extract(epoch from now() - session.xact_start)::bigint || ' s'
        ) || ')', 'a transaction in pg_prepared_xacts')
    from (
        select distinct held.virtualtransaction, held.pid
        from pg_locks as held
        join pg_database as database on database.oid = held.database
        join pg_class as relation on relation.oid = held.relation
        where held.granted and database.datname = current_database()
            and relation.relnamespace in (to_regnamespace('kl'), to_regnamespace('kl_internal'))
    ) as held
    left join pg_stat_activity as session on session.pid = held.pid
    order by session.xact_start, session.pid
"""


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
