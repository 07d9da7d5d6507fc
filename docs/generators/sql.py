"""Write the list of views and functions in docs/sql.md from the comments in sql/ (`make docs`)."""

from pathlib import Path

from tests.support.clusters import Database, running_cluster

PAGE = Path(__file__).parents[1] / "sql.md"
BEGIN = "<!-- The rest of this page is written by `make docs`, from the comments in sql/. -->\n"

_VIEWS = """
    select c.relname, obj_description(c.oid, 'pg_class')
    from pg_class as c
    where c.relnamespace = 'kl'::regnamespace and c.relkind = 'v'
    order by c.relname collate "C"
"""
_FUNCTIONS = """
    select
        p.proname || '('
            || array_to_string(coalesce(p.proargnames[:p.pronargs], '{}'), ', ') || ')',
        obj_description(p.oid, 'pg_proc')
    from pg_proc as p
    where p.pronamespace = 'kl'::regnamespace
        and has_function_privilege('kl_analyst', p.oid, 'execute') = %s
    order by p.proname collate "C"
"""


def page_with_objects(database: Database) -> str:
    """Return docs/sql.md with the list as it should be."""
    before, mark, _ = PAGE.read_text(encoding="utf-8").partition(BEGIN)
    assert mark, "docs/sql.md has lost the comment before the list"
    with database.connect("postgres") as conn:
        sections = [
            _section(title, conn.execute(query.encode(), values).fetchall())
            for title, query, values in (
                ("All views", _VIEWS, ()),
                ("All functions for analysts", _FUNCTIONS, (True,)),
                ("All functions for the server and the command line", _FUNCTIONS, (False,)),
            )
        ]
    return before + mark + "\n" + "\n".join(sections)


def _section(title: str, rows: list[tuple[str, str]]) -> str:
    lines = [f"| `{name}` | {_sentence(comment)} |" for name, comment in rows]
    return "\n".join([f"## {title}", "", "| Name | Description |", "|---|---|", *lines, ""])


def _sentence(comment: str) -> str:
    """Return the first paragraph of a comment in one line."""
    return " ".join(comment.split("\n\n", 1)[0].split()).replace("|", "\\|")


if __name__ == "__main__":
    with running_cluster() as cluster, cluster.clone() as migrated:
        PAGE.write_text(page_with_objects(migrated), encoding="utf-8")
