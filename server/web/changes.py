"""The diff between two versions of a state."""

from typing import Any, Final

from server.web.differences import fold
from server.web.hidden_values import label_hidden
from server.web.reader import Reader
from server.web.replacements import replaced_paths
from server.web.routing import Arguments, Page
from server.web.text import natural_key

_MOST_OBJECTS: Final = 500
_LISTED_VERSIONS: Final = 200
_HISTORY: Final = """
    select change.*
    from kl.state_history(%(name)s, %(most)s) as change
    where change.added is not null or not exists (
        select
        from kl.state_versions as v
        where v.state_id = (select kl.state_id(%(name)s)) and v.version_no = change.version_no
            and v.pruned
        offset 0  -- by index
    )
"""
_VERSION: Final = """
    select v.*, a.*, adjacent.*
    from kl.state_versions as v
    cross join kl.adjacent_changes(%(name)s, kl.version_no(%(name)s, %(to)s)) as adjacent
    cross join kl.version_author(%(name)s, %(to)s) as a
    where v.state_id = kl.state_id(%(name)s) and v.version_no = kl.version_no(%(name)s, %(to)s)
"""
# For a change that is older than the listed ones.
_SAVES: Final = """
    select min(v.version_no) as first_no, max(v.version_no) as last_no, count(*) as saves
    from kl.state_versions as v
    where v.state_id = %(state_id)s and v.run_id = %(run_id)s
"""
_IS_PRUNED: Final = """
    select
    from kl.state_versions as v
    where v.state_id = kl.state_id(%(name)s) and v.version_no = %(before)s and v.pruned
"""
_FROM_NO: Final = "select kl.version_no(%(name)s, %(from)s) as no"
# A change is listed under its last save, which is after the range if its run was still going on.
_AUTHORS: Final = """
    select
        change.author, count(*) as changes,
        case when bool_and('person' = any (change.proven)) then '{person}' else '{}'::text[] end
            as proven
    from kl.activity as change
    where change.state_id = %(state_id)s and change.version_no > %(low)s and (
        change.version_no <= %(high)s or change.run_id = any (array(
            select distinct save.run_id
            from kl.state_versions as save
            where save.state_id = %(state_id)s
                and save.version_no > %(low)s and save.version_no <= %(high)s
        ))
    )
    group by change.author
    order by min(change.version_no)
"""


async def show_changes(reader: Reader, arguments: Arguments) -> Page:
    """Show the diff between two versions, by default the state's last change."""
    state = await reader.state(arguments.get("name"))
    history = await reader.rows(_HISTORY, name=state.name, most=_LISTED_VERSIONS)
    version, run = await _find_version(
        reader, state, arguments.get("to", _last(history)), is_whole_run="from" not in arguments
    )
    to = version.version_no
    place = next((i for i, change in enumerate(history) if change.version_no <= to), None)
    before, interleaved, pruned = to - 1, False, False
    if place is not None:
        change = history[place]
        before = change.version_no
        if change.version_no == to:
            before = change.from_version_no
            interleaved = to - before > change.versions
            pruned = interleaved and change.added is None and not change.encrypted
    elif run.last_no == to:
        before = run.first_no - 1
        interleaved = to - before > run.saves
    own = "@run" if interleaved else f"v{before}"
    given = {"name": state.name, "from": arguments.get("from", own), "to": f"v{to}"}
    pruned = "from" not in arguments and (
        pruned or bool(await reader.rows(_IS_PRUNED, before=before, **given))
    )
    modules = []
    if not pruned:
        modules = await reader.rows(
            "select * from kl.changed_modules(%(name)s, %(from)s, %(to)s)", **given
        )
    modules.sort(key=lambda m: (-(m.added + m.changed + m.removed), natural_key(m.module or "")))
    objects = sum(module.added + module.changed + module.removed for module in modules)
    rows = []
    if objects <= _MOST_OBJECTS and not pruned:
        rows = await reader.rows(
            "select * from kl.diff_versions(%(name)s, %(from)s, %(to)s)", **given
        )
    await label_hidden(reader, state.state_id, rows)

    is_one_run = given["from"] in ("@run", "previous")
    from_no = before
    if given["from"] == "v0":
        from_no = 0
    elif given["from"] != own and not is_one_run:
        from_no = (await reader.row(_FROM_NO, **given)).no
    low, high = sorted((from_no, to))
    replaced: set[str] = set()
    if any(row.change == "changed" for row in rows):
        run_id = version.run_id if is_one_run else None
        replaced = await replaced_paths(reader, state.state_id, low, high, run_id)
    authors = []
    if given["from"] != own and not is_one_run:
        authors = await reader.rows(_AUTHORS, state_id=state.state_id, low=low, high=high)

    repeated, groups = fold(rows, replaced)
    return "changes.html", {
        "state": state,
        "version": version,
        "authors": authors,
        "from": given["from"],
        "base": f"v{from_no}",
        "history": history,
        "modules": modules,
        "objects": objects,
        "most_objects": _MOST_OBJECTS,
        "pruned": pruned,
        "encrypted": any(row.change == "encrypted" for row in rows),
        "repeated": repeated,
        "groups": groups,
    }


async def _find_version(
    reader: Reader,
    state: Any,  # noqa: ANN401 - a row
    reference: str,
    *,
    is_whole_run: bool,
) -> tuple[Any, Any]:
    """Return a version and the saves of its run. A whole run ends at its last save."""
    version = await reader.row(_VERSION, name=state.name, to=reference)
    run = await reader.row(_SAVES, state_id=state.state_id, run_id=version.run_id)
    if is_whole_run and run.saves and run.last_no > version.version_no:
        version = await reader.row(_VERSION, name=state.name, to=f"v{run.last_no}")
    return version, run


def _last(history: list[Any]) -> str:
    """Return the version of the last change. A refresh that found nothing is not a change."""
    for change in history:
        if change.source != "refresh" or change.added or change.changed or change.removed:
            return f"v{change.version_no}"
    return "current"
