"""The revoke statements of docs/security.md."""

from tests.support.pages import PAGES, blocks

GRANTED = """
    select count(distinct proname) from pg_proc
    where has_function_privilege('public', oid, 'execute') and proname in (
        'lo_creat', 'lo_create', 'lo_from_bytea', 'pg_cancel_backend', 'pg_terminate_backend',
        'pg_logical_emit_message'
    )
"""


def test_the_documented_statements_revoke_everything_but_only_for_a_superuser(newest_cluster):
    page = blocks(PAGES["docs/security.md"])
    (statements,) = (block.text for block in page if block.section == "default-privileges")
    with newest_cluster.empty_database() as database, database.connect("postgres") as conn:
        if conn.info.server_version < 170000:
            statements = statements.replace(", boolean)", ")")
        conn.execute("set role pg_database_owner")
        conn.execute(statements)
        assert conn.execute(GRANTED).fetchone() == (6,)
        conn.execute("reset role")
        conn.execute(statements)
        assert conn.execute(GRANTED).fetchone() == (0,)
