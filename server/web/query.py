"""SQL queries, saved or ad hoc, for tokens that may view the whole installation."""

import re
import time
from functools import cache, partial
from typing import Any, Final

from pyengine.errors import KilolockError
from pyengine.install import tree
from server.web.reader import Reader, load_json
from server.web.result_states import STATE_COLUMNS, find_states
from server.web.routing import Arguments, DeferredPage, Page
from server.web.view_list import VIEWS, group_views

_SHOWN_ROWS: Final = 200
_NUMBERS: Final = ("smallint", "integer", "bigint", "numeric", "real", "double precision")
_GROUPS: Final = {
    "Inventory": (
        "inventory_by_account_and_region",
        "inventory_by_tag",
        "inventory_by_type_and_module",
        "untagged_resources",
    ),
    "Risk": (
        "public_ingress",
        "unencrypted_buckets",
        "duplicated_arns",
        "tainted_and_deposed",
    ),
    "Change": (
        "recent_writes",
        "changed_between",
        "busiest_resources",
        "states_by_writer",
        "drift_by_state",
    ),
    "Housekeeping": ("stale_locks", "stale_states"),
}
_TYPE: Final = re.compile(r"[\w-]+")
_OTHERS: Final = "Contents"
_ATTRIBUTES: Final = """\
select
    typed_view, typed_column, sql_type,
    path, json_type, objects, objects_set, objects_masked, expression
from type_attributes
where type = '{}'
order by path"""


async def show_query(reader: Reader, arguments: Arguments) -> Page | DeferredPage:
    """List the saved queries and run the chosen one. SQL from a link is shown, never run."""
    await reader.rows("select kl.require_query()")
    views = await reader.rows(VIEWS)
    if resource_type := arguments.get("type", "").strip():
        if not _TYPE.fullmatch(resource_type):
            error = KilolockError("invalid_request", "give a resource type, such as aws_instance")
            return _page(views, "", status=400, error=error, resource_type=resource_type)
        return partial(_run, reader, views, _ATTRIBUTES.format(resource_type))
    chosen = arguments.get("question", "")
    sql = _saved_queries().get(chosen)
    if sql is None:
        return _page(views, arguments.get("sql", ""))
    return partial(_run, reader, views, sql, chosen)


async def run_query(reader: Reader, arguments: Arguments) -> DeferredPage:
    """Run the query from the form, and show its result."""
    await reader.rows("select kl.require_query()")
    views = await reader.rows(VIEWS)
    return partial(_run, reader, views, arguments.get("sql", ""))


async def _run(reader: Reader, views: list[Any], sql: str, chosen: str = "") -> Page:
    started = time.monotonic()
    try:
        result = await reader.query_runner.ask(sql)
    except KilolockError as exc:
        return _page(views, sql, chosen, status=400, error=exc)
    milliseconds = round(1000 * (time.monotonic() - started))
    names = [column.name for column in result.columns]
    rows = [load_json(bytes(row)) for row in result.rows[:_SHOWN_ROWS]]
    numeric = [column.type in _NUMBERS for column in result.columns]
    bars = numeric.index(True) if True in numeric else None  # this column gets bars
    sizes = [row[bars] for row in rows if isinstance(row[bars], int)] if bars is not None else []
    return _page(
        views,
        sql,
        chosen,
        result=result,
        rows=rows,
        numeric=numeric,
        bars=bars,
        largest=max(sizes, default=0),
        names=names,
        states=await find_states(reader, names, rows),
        milliseconds=milliseconds,
    )


def _page(views: list[Any], sql: str, chosen: str = "", **values: Any) -> Page:  # noqa: ANN401 - passed on
    grouped = {name for names in _GROUPS.values() for name in names}
    others = tuple(name for name in _saved_queries() if name not in grouped)
    titles = {name: text.partition("\n")[0].strip("- ") for name, text in _saved_queries().items()}
    return "query.html", {
        "sql": sql.rstrip(),
        "chosen": chosen,
        "groups": {**_GROUPS, _OTHERS: others},
        "views": group_views(views),
        "titles": titles,
        "is_type": _TYPE.fullmatch,
        "state_columns": STATE_COLUMNS,
        "resource_type": "",
        "result": None,
        "error": None,
    } | values


@cache
def _saved_queries() -> dict[str, str]:
    """Return the saved queries. The first line of each is its title."""
    files = sorted((tree.directory() / "queries").glob("*.sql"))
    return {path.stem: path.read_text(encoding="utf-8") for path in files}
