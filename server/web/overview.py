"""The overview of one state, and its history."""

from datetime import UTC, datetime, timedelta
from typing import Any, Final

from server.web import pictures
from server.web.locks import watch
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import read_number

SHOWN_DAYS: Final = 45
_LISTED_CHANGES: Final = 12
_ALL_CHANGES: Final = 200
_PAGE_CHANGES: Final = 100
_SHOWN_READERS: Final = 10

_HISTORY: Final = """
    select h.*, array(
        select m.module
        from kl.changed_modules(
            %(name)s,
            case
                when h.version_no - h.versions > h.from_version_no then '@run'
                else 'v' || h.from_version_no
            end,
            'v' || h.version_no
        ) as m
        where h.place <= %(detailed)s and h.version_no > h.versions and h.added is not null
    ) as modules, h.place <= %(detailed)s and exists (
        select
        from kl.apply_runs as a
        where a.state_id = (select kl.state_id(%(name)s)) and a.status in ('failed', 'expired')
            -- The run ID of plain Terraform is that of its lock, which can be any string.
            and a.apply_id = case
                when h.run_id ~ '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' then h.run_id::uuid
            end
        offset 0  -- by index: the view computes its status, so it would read all runs
    ) as failed, h.added is null and exists (
        select
        from kl.state_versions as v
        where v.state_id = (select kl.state_id(%(name)s)) and v.version_no = h.version_no
            and v.pruned
        offset 0  -- by index
    ) as pruned
    from (
        select h.*, row_number() over (order by h.version_no desc) as place
        from kl.state_history(%(name)s, %(most)s) as h
    ) as h
    where h.place > %(first)s
    order by h.version_no desc
"""
_FAILING_CHECKS: Final = """
    select c.address from kl.check_results as c where c.state_id = %(state_id)s and c.failing
    order by c.address
"""
_READERS: Final = """
    select r.*, (select s.short_name from kl.states as s where s.state_id = r.state_id) as name
    from (
        select c.state_id, min(c.read_since) as since, count(*) over () as total
        from kl.output_consumers(%(name)s) as c
        group by c.state_id, c.state_name
        order by c.state_name, c.state_id
        limit %(most)s
    ) as r
    order by name
"""
_READS: Final = """
    select distinct coalesce(t.name, r.reads_state) as name, t.name is not null as known
    from kl.remote_state_sources as r
    cross join lateral kl.unqualified_name(r.reads_state) as n (name)
    left join lateral (
        select s.short_name as name
        from kl.states as s
        where s.state_name = n.name and r.reads_state in (s.state, s.short_name)
        offset 0  -- by index: a join would not pass the security barrier
    ) as t on true
    where r.state_id = %(state_id)s
    order by name
"""


async def show_state(reader: Reader, arguments: Arguments) -> Page:
    """Show a state's failures, locks, resources, recent changes, outputs and readers."""
    state = await reader.state(arguments.get("name"))
    watched = await watch(reader, state)
    since = datetime.now(UTC) - timedelta(days=SHOWN_DAYS)
    history = await reader.rows(
        _HISTORY, name=state.name, most=_ALL_CHANGES, first=0, detailed=_LISTED_CHANGES
    )
    groups = []
    if not state.encrypted:
        groups = await reader.rows("select * from kl.count_resources(%(name)s)", name=state.name)
    shown = {"state_id": state.state_id}
    return "state.html", watched | {
        "state": state,
        "failed_applies": await reader.rows(
            "select * from kl.failed_applies as a where a.state_id = %(state_id)s", **shown
        ),
        "sources": await reader.rows(
            "select * from kl.state_sources as s where s.state_id = %(state_id)s", **shown
        ),
        "failing_checks": await reader.rows(_FAILING_CHECKS, **shown),
        "maps": groups
        and [
            pictures.draw_map(groups, "wide", 1232, 430),
            pictures.draw_map(groups, "tall", 368, 880),
        ],
        "history": history,
        "listed": _LISTED_CHANGES,
        "recent": [change for change in history if change.created_at > since],
        "since": since,
        "lanes": pictures.lanes(history),
        "outputs": await reader.rows(
            "select * from kl.outputs as o where o.state_id = %(state_id)s", **shown
        ),
        "readers": await first_readers(reader, state.name),
        "reads": await reader.rows_everywhere(_READS, **shown),
    }


async def first_readers(reader: Reader, name: str) -> list[Any]:
    """Return a few of the states that read a state's outputs. `total` counts all of them."""
    return await reader.rows_everywhere(_READERS, name=name, most=_SHOWN_READERS)


async def unlinked_readers(reader: Reader) -> list[str]:
    """Return the states that read another backend, where no import shows which state that is."""
    rows = await reader.rows_everywhere(
        "select distinct r.short_name from kl.unlinked_reads as r order by r.short_name"
    )
    return [row.short_name for row in rows]


async def show_history(reader: Reader, arguments: Arguments) -> Page:
    """Show one page of a state's changes."""
    state = await reader.state(arguments.get("name"))
    skipped = read_number(arguments.get("skip"))
    end = skipped + _PAGE_CHANGES
    history = await reader.rows(
        _HISTORY, name=state.name, most=end + 1, first=skipped, detailed=end
    )
    if skipped and not history:
        return await show_history(reader, arguments | {"skip": ""})
    return "history.html", {
        "state": state,
        "changes": history[:_PAGE_CHANGES],
        "next": end if len(history) > _PAGE_CHANGES else None,
    }
