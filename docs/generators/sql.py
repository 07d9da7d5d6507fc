"""Write the list of views and functions in docs/sql.md from the comments in sql/ (`make docs`)."""

from pathlib import Path

from tests.support.clusters import Database, running_cluster

PAGE = Path(__file__).parents[1] / "sql.md"
BEGIN = "<!-- The rest of this page is written by `make docs`, from the comments in sql/. -->\n"

_VIEWS = """
    select c.relname, obj_description(c.oid, 'pg_class'), (
        select string_agg('`' || a.attname || '`', ', ' order by a.attnum)
        from pg_attribute as a
        where a.attrelid = c.oid and a.attnum > 0
    )
    from pg_class as c
    where c.relnamespace = 'kl'::regnamespace and c.relkind = 'v'
    order by c.relname <> 'resources', c.relname collate "C"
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
        views = conn.execute(_VIEWS).fetchall()
        for_analysts = conn.execute(_FUNCTIONS, (True,)).fetchall()
        others = conn.execute(_FUNCTIONS, (False,)).fetchall()
    sections = [
        _section("All views", views, "Columns"),
        _section("All functions for analysts", for_analysts),
        _section("All functions for the server and the command line", others),
    ]
    return before + mark + "\n" + "\n".join(sections)


def _section(title: str, rows: list[tuple[str, ...]], *more_headings: str) -> str:
    headings = ["Name", "Description", *more_headings]
    cells = [headings, *([f"`{name}`", _sentence(text), *more] for name, text, *more in rows)]
    header, *lines = (f"| {' | '.join(row)} |" for row in cells)
    return "\n".join([f"## {title}", "", header, "|---" * len(headings) + "|", *lines, ""])


def _sentence(comment: str) -> str:
    """Return the first paragraph of a comment in one line."""
    return " ".join(comment.split("\n\n", 1)[0].split()).replace("|", "\\|")


if __name__ == "__main__":
    with running_cluster() as cluster, cluster.clone() as migrated:
        PAGE.write_text(page_with_objects(migrated), encoding="utf-8")
