"""Write the two reference pages of views and functions from the comments in sql/ (`make docs`)."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from psycopg.rows import namedtuple_row

from docs.generators.functions import Function, group_by_task, read_functions, signature
from server.web.view_list import VIEWS, group_views
from tests.support.servers.clusters import Database, running_cluster

_REFERENCE = Path(__file__).parents[1] / "reference"
ANALYSTS_PAGE = _REFERENCE / "views-and-functions.md"
SERVER_PAGE = _REFERENCE / "server-functions.md"
BEGIN = "<!-- The rest of this page is written by `make docs`, from the comments in sql/. -->\n"


def pages(database: Database) -> dict[Path, str]:
    """Return the text that each of the two pages should have."""
    with database.connect("postgres") as conn:
        views = conn.cursor(row_factory=namedtuple_row).execute(VIEWS).fetchall()
        functions = read_functions(conn)
    for_analysts = [function for function in functions if function.is_for_analysts]
    for_server = [function for function in functions if not function.is_for_analysts]
    main, *other_groups = group_views(views).items()
    analysts_sections = [
        *_explain_views(*main),
        *(_list_views(*group) for group in other_groups),
        *_explain_functions("All functions for analysts", for_analysts),
    ]
    return {
        ANALYSTS_PAGE: _after_introduction(ANALYSTS_PAGE, analysts_sections),
        SERVER_PAGE: _after_introduction(SERVER_PAGE, _list_functions(for_server)),
    }


def _after_introduction(page: Path, sections: list[str]) -> str:
    """Return a page's introduction, which is not generated, followed by the sections."""
    introduction, mark, _ = page.read_text(encoding="utf-8").partition(BEGIN)
    assert mark, f"docs/reference/{page.name} has lost the comment before the list"
    return introduction + mark + "\n" + "\n".join(sections)


def _explain_views(title: str, views: list[Any]) -> list[str]:
    """Return an overview, and a section for each view with the comments of its columns."""
    sections = [_section(title, [(view.name, view.summary) for view in views])]
    for view in views:
        columns = [(each["name"], each["comment"] or "", each["type"]) for each in view.columns]
        sections.append(f"### {view.name}\n\n{_table(columns, 'Type')}")
    return sections


def _list_views(title: str, views: list[Any]) -> str:
    rows = [
        (view.name, view.summary, ", ".join(f"`{column['name']}`" for column in view.columns))
        for view in views
    ]
    return _section(title, rows, "Columns")


def _explain_functions(title: str, functions: list[Function]) -> list[str]:
    """Return an index by task, and a section for each function with its whole comment."""
    index, sections = ["| Task | Functions |", "|---|---|"], []
    for task, members in group_by_task(functions).items():
        names = list(dict.fromkeys(function.name for function in members))
        index.append(f"| {task} | {', '.join(f'[`{name}`](#{name})' for name in names)} |")
        sections.append(f"### {task}\n")
        for name in names:
            sections.append(f"#### {name}\n")
            sections += [_describe(each, each.comment) for each in members if each.name == name]
    return [f"## {title}\n", "\n".join([*index, ""]), *sections]


def _list_functions(functions: list[Function]) -> list[str]:
    """Return a section for each task, with the first paragraph of each function's comment."""
    sections = []
    for task, members in group_by_task(functions).items():
        sections.append(f"## {task}\n")
        for function in members:
            summary = function.comment.split("\n\n", 1)[0]
            sections.append(_describe(function, summary))
    return sections


def _describe(function: Function, comment: str) -> str:
    """Return a signature, and a comment as Markdown. Its indented examples are code already."""
    lines = [
        line if line.startswith("    ") else line.replace("*", "\\*").replace("<", "&lt;")
        for line in comment.splitlines()
    ]
    return "\n".join(["```text", signature(function), "```", "", *lines, ""])


def _section(title: str, rows: Sequence[tuple[str, ...]], *more_headings: str) -> str:
    return f"## {title}\n\n{_table(rows, *more_headings)}"


def _table(rows: Sequence[tuple[str, ...]], *more_headings: str) -> str:
    headings = ["Name", "Description", *more_headings]
    cells = [headings, *([f"`{name}`", _sentence(text), *more] for name, text, *more in rows)]
    header, *lines = (f"| {' | '.join(row)} |" for row in cells)
    return "\n".join([header, "|---" * len(headings) + "|", *lines, ""])


def _sentence(comment: str) -> str:
    """Return the first paragraph of a comment in one line."""
    return " ".join(comment.split("\n\n", 1)[0].split()).replace("|", "\\|")


if __name__ == "__main__":
    with running_cluster() as cluster, cluster.clone() as migrated:
        for path, text in pages(migrated).items():
            path.write_text(text, encoding="utf-8")
