"""Take the locks of an installation, and name the sessions that are in its way.

An installer that waits for a lock stops Terraform, too: it already has the lock that stops writers,
and readers queue behind its request. So it first waits for open transactions without any lock.

It then takes all locks before it does any work. Otherwise a reader could lock one relation and wait
for another that a migration has altered. The installer would run into that deadlock late, and would
have to repeat every migration.

Once the installer has given up, PostgreSQL no longer says whom it waited for. But a transaction
that had a lock on Kilolock's tables or views both before and after the attempt was in its way.
"""

import asyncio
import time
from typing import Final

from pyengine import db
from pyengine.errors import KilolockError

LOCK_TIMEOUT: Final = "55P03"

_POLL_SECONDS: Final = 0.1
_LOCKS: Final = """
    select held.virtualtransaction, held.pid, held.mode, relation.relkind
    from pg_locks as held
    join pg_database as database on database.oid = held.database
    join pg_class as relation on relation.oid = held.relation
    where held.granted and database.datname = current_database()
        and relation.relnamespace in (to_regnamespace('kl'), to_regnamespace('kl_internal'))
        and held.pid is distinct from pg_backend_pid()
"""
# Autovacuum gives way to a request for its lock, but may run for hours if nobody asks. It has that
# mode on a table, and other modes on the table's indexes.
_READERS: Final = f"""
    select held.virtualtransaction
    from ({_LOCKS}) as held
    where (held.relkind = 'v' or held.relkind = 'r' and %s)
        and held.mode <> 'ShareUpdateExclusiveLock'
"""  # noqa: S608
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
# LOCK TABLE on a view would also lock all that it reads, including catalogs. Giving a relation to
# its present owner changes nothing, and locks only that relation.
_STATEMENTS: Final = """
    select string_agg(format('alter table %%s owner to kl_owner', relation.oid::regclass), '; ')
    from pg_class as relation
    where relation.relnamespace in (to_regnamespace('kl'), to_regnamespace('kl_internal'))
        and relation.relowner = 'kl_owner'::regrole
        and (relation.relkind = 'v' or relation.relkind = 'r' and %s)
"""


async def take_locks(conn: db.Connection, *, with_tables: bool) -> None:
    """Lock out all writers, the readers of views and, `with_tables`, the readers of tables.

    Every installation replaces the views, but only migrations alter tables. Without one, a backup
    can go on. No single wait is longer than the transaction's lock_timeout.
    """
    await outwait_readers(conn, with_tables=with_tables)
    # Writers of the old release and other installers finish first.
    await conn.execute("lock table kl_internal.states in exclusive mode")
    if statements := await db.fetch_value(conn, _STATEMENTS, (with_tables,)):
        await conn.execute(statements.encode())


async def outwait_readers(conn: db.Connection, *, with_tables: bool) -> None:
    """Wait until the transactions that are in the way now have ended."""
    timeout = "select extract(epoch from current_setting('lock_timeout')::interval)::float8"
    deadline = time.monotonic() + await db.fetch_value(conn, timeout)
    readers = await conn.execute(_READERS, (with_tables,))
    blockers = {transaction for (transaction,) in await readers.fetchall()}
    while blockers:
        if time.monotonic() >= deadline:
            message = "another transaction is still open"
            raise KilolockError("script_failed", message, sqlstate=LOCK_TIMEOUT)
        await asyncio.sleep(_POLL_SECONDS)
        blockers &= (await find_holders(conn)).keys()


async def find_holders(conn: db.Connection) -> dict[str, str]:
    """Describe the transactions that have such a lock, by their IDs, oldest first."""
    cursor = await conn.execute(_HOLDERS)
    return dict(await cursor.fetchall())


async def find_blockers(conn: db.Connection, earlier: dict[str, str]) -> list[str]:
    """Describe who has blocked a failed attempt. `earlier` has the holders from before it."""
    holders = await find_holders(conn)
    return [holders[transaction] for transaction in holders if transaction in earlier]
