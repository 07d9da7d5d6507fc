"""The revoke statements of docs/operate/security.md."""

from pyengine import install
from tests.support.project.pages import PAGES, blocks

REVOKED = "select oid from pg_proc where not has_function_privilege('kl_query', oid, 'execute')"


def test_a_superuser_revokes_what_the_embedded_database_does(newest_cluster):
    def revoked_after(statements):
        with database.rolled_back("postgres") as conn:
            conn.execute(statements)
            return set(conn.execute(REVOKED))

    page = blocks(PAGES["docs/operate/security.md"])
    (documented,) = (block.text for block in page if block.section == "default-privileges")
    with newest_cluster.clone() as database:
        default = revoked_after("select")
        assert revoked_after(documented) == revoked_after(install._HARDEN) > default
        assert revoked_after(f"set local role kl_owner; {documented}") == default
