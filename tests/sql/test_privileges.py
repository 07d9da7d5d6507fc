"""Who may touch what. The database itself refuses everything else."""

import psycopg
import pytest

from tests.support.servers.clusters import Connection, Database

_RIGHTS = """
    select r.rolname, n.nspname, c.relname, p.privilege
    from pg_class as c
    join pg_namespace as n on n.oid = c.relnamespace and n.nspname in ('kl', 'kl_internal')
    cross join (values ('kl_server'), ('kl_analyst'), ('kl_secrets'), ('kl_query')) as r (rolname)
    cross join (values ('select'), ('insert'), ('update'), ('delete')) as p (privilege)
    where c.relkind in ('r', 'v') and has_table_privilege(r.rolname, c.oid, p.privilege)
"""


def test_tables_can_be_reached_through_functions_only(owner_conn: Connection) -> None:
    rights = set(owner_conn.execute(_RIGHTS).fetchall())
    for role, schema, table, privilege in rights:
        if schema == "kl":
            assert privilege == "select"
            assert role != "kl_secrets"
        else:
            assert (role, privilege) == ("kl_server", "insert")
            assert table.startswith("staged_")
    views = {table for role, schema, table, _ in rights if (role, schema) == ("kl_analyst", "kl")}
    assert {"states", "resources", "resource_history", "events"} <= views


def test_analysts_call_only_functions_that_read(owner_conn: Connection) -> None:
    query = """
        select p.proname
        from pg_proc as p
        where p.pronamespace = 'kl'::regnamespace and p.provolatile = 'v' and p.proname <> 'call'
            and has_function_privilege('kl_analyst', p.oid, 'execute')
    """
    assert owner_conn.execute(query).fetchall() == []


def test_public_may_do_nothing(owner_conn: Connection) -> None:
    query = """
        select p.proname
        from pg_proc as p
        where p.pronamespace = 'kl'::regnamespace
            and exists (select from aclexplode(p.proacl) as a where a.grantee = 0)
    """
    assert owner_conn.execute(query).fetchall() == []


@pytest.mark.parametrize("user", ["kl_server", "kl_query"])
def test_nobody_creates_objects(database: Database, user: str) -> None:
    with database.connect(user) as conn:
        conn.execute("set default_transaction_read_only = off")
        for statement in (
            "create table kl.x (a int)",
            "create temporary table x (a int)",
            "set role kl_owner",
        ):
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                conn.execute(statement.encode())
