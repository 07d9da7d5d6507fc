"""The list of states, and the overview of one."""

from datetime import UTC, datetime, timedelta
from typing import Any, Final

from server.web import pictures
from server.web.frame import Arguments, Page, Reader
from server.web.text import read_number

_SHOWN_DAYS: Final = 45
_SHOWN_CHANGES: Final = 40
_LISTED_CHANGES: Final = 12
_ALL_CHANGES: Final = 200
_PAGE_CHANGES: Final = 100

_STATES: Final = """
    select
        l.name, l.state_id, l.objects, l.encrypted, coalesce(f.last_apply_at, l.written_at) as at,
        coalesce(f.last_apply_actor, l.actor) as actor, f.last_refresh_at, s.terraform_version,
        (
            select count(*) from kl.current_resource_drift as d where d.state_id = l.state_id
        ) as drift
    from kl.list_states() as l
    join kl.states as s on s.state_id = l.state_id
    join kl.freshness as f on f.state_id = l.state_id
    order by l.name collate "C"
"""
_SET_LOCAL: Final = "select set_config('kl.local', %(value)s, true)"
_CHANGES: Final = """
    select
        s.state_id, h.source, h.created_at,
        coalesce(h.added + h.changed + h.removed, 1) as objects
    from kl.states as s
    cross join lateral kl.state_history(s.state, %(most)s) as h
    where h.version_no > 1 and h.created_at > %(since)s and s.updated_at > %(since)s
"""
_HOLDERS: Final = """
    select
        h.*, l.name, extract(epoch from h.expires_at - clock_timestamp())::integer as seconds_left,
        ceil(extract(epoch from h.expires_at - h.since))::integer as seconds
    from kl.holders as h
    left join kl.list_states() as l on l.state_id = h.state_id
    where %(state_id)s::uuid is null or h.state_id = %(state_id)s
    order by h.waits, h.since
"""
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
    ) as modules
    from (
        select h.*, row_number() over (order by h.version_no desc) as place
        from kl.state_history(%(name)s, %(most)s) as h
    ) as h
    where h.place > %(first)s
    order by h.version_no desc
"""
_READERS: Final = """
    select l.name, min(c.read_since) as since
    from kl.output_consumers(%(name)s) as c
    join kl.list_states() as l on l.state_id = c.state_id
    group by l.name
    order by l.name
"""
_READS: Final = """
    select distinct coalesce(l.name, r.reads_state) as name, l.name is not null as known
    from kl.remote_state_reads as r
    left join kl.list_states() as l on l.state_id = r.reads_state_id
    where r.state_id = %(state_id)s and r.reads_state is not null
    order by name
"""


async def show_states(reader: Reader, _: Arguments) -> Page:
    """Show who holds what now, and all states."""
    since = datetime.now(UTC) - timedelta(days=_SHOWN_DAYS)
    changes: dict[object, list[Any]] = {}
    await reader.rows(_SET_LOCAL, value="on")  # kl.state_history reads this database only
    for change in await reader.rows(_CHANGES, most=_SHOWN_CHANGES, since=since):
        changes.setdefault(change.state_id, []).append(change)
    await reader.rows(_SET_LOCAL, value="")
    return "states.html", {
        "holders": await reader.rows(_HOLDERS, state_id=None),
        "states": await reader.rows(_STATES),
        "state": None,
        "changes": changes,
        "since": since,
    }


async def show_held(reader: Reader, arguments: Arguments) -> Page:
    """Show only who holds what now. An open page asks for this again and again."""
    name = arguments.get("name")
    state = await reader.state(name) if name else None
    holders = await reader.rows(_HOLDERS, state_id=state and state.state_id)
    return "held.html", {"holders": holders, "state": state}


async def show_state(reader: Reader, arguments: Arguments) -> Page:
    """Show what a state has, who changed it, and who reads it."""
    state = await reader.state(arguments.get("name"))
    since = datetime.now(UTC) - timedelta(days=_SHOWN_DAYS)
    history = await reader.rows(
        _HISTORY, name=state.name, most=_ALL_CHANGES, first=0, detailed=_LISTED_CHANGES
    )
    groups = []
    if not state.encrypted:
        groups = await reader.rows("select * from kl.count_resources(%(name)s)", name=state.name)
    shown = {"state_id": state.state_id}
    return "state.html", {
        "state": state,
        "holders": await reader.rows(_HOLDERS, **shown),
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
            "select * from kl.outputs as o where o.state_id = %(state_id)s order by o.name", **shown
        ),
        "readers": await reader.rows(_READERS, name=state.name),
        "reads": await reader.rows(_READS, **shown),
    }


async def show_history(reader: Reader, arguments: Arguments) -> Page:
    """Show all changes of a state, some on each page."""
    state = await reader.state(arguments.get("name"))
    skipped = read_number(arguments.get("skip"))
    end = skipped + _PAGE_CHANGES
    history = await reader.rows(
        _HISTORY, name=state.name, most=end + 1, first=skipped, detailed=end
    )
    return "history.html", {
        "state": state,
        "changes": history[:_PAGE_CHANGES],
        "next": end if len(history) > _PAGE_CHANGES else None,
    }
