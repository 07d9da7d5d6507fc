"""The list of states: filtered, sorted and paginated by the database."""

from datetime import UTC, datetime, timedelta
from typing import Any, Final

from server.web.locks import watch
from server.web.overview import SHOWN_DAYS
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import read_number
from server.web.versions import VERSION_KEY

_PAGE_STATES: Final = 50
_SHOWN_DIRECTORIES: Final = 30
_SHOWN_CHANGES: Final = 40

# The value by which each column sorts a state `s`. Other views are read once, into a JSON object:
# a join could become a nested loop that reads a view with a security barrier once for each state.
_SORT_KEYS: Final = {
    "name": "null::integer",  # every order ends with the name
    "objects": "case when not s.encrypted then s.object_count end",
    "applied": """coalesce(
        (
            (select jsonb_object_agg(f.state_id, f.last_apply_at) from kl.freshness as f)
                ->> s.state_id::text
        )::timestamptz,
        s.updated_at
    )""",
    "actor": """lower(coalesce(
        (select jsonb_object_agg(f.state_id, f.last_apply_author) from kl.freshness as f)
            ->> s.state_id::text,
        s.author
    )) collate "C" """,
    "drift": """coalesce(
        (
            (
                select jsonb_object_agg(c.state_id, c.objects)
                from (
                    select d.state_id, count(*) as objects
                    from kl.drift as d
                    where d.drift_kind in ('changed', 'deleted')
                    group by d.state_id
                ) as c
            ) ->> s.state_id::text
        )::bigint,
        0
    )""",
    "refreshed": """coalesce(
        (
            (select jsonb_object_agg(f.state_id, f.last_refresh_at) from kl.freshness as f)
                ->> s.state_id::text
        )::timestamptz,
        case when s.object_count > 0 and not s.encrypted then timestamptz '-infinity' end
    )""",
    "terraform": VERSION_KEY,
}
# A directory is listed only if it has several states.
_MATCHES: Final = """
    with matches as materialized (
        select s.state_id, s.short_name collate "C" as name, s.object_count, {key} as key
        from kl.states as s
        where starts_with(s.short_name, %(prefix)s)
            and s.short_name ilike all (kl.like_patterns(%(terms)s))
            and %(version)s in ('', coalesce(nullif(s.terraform_version, ''), 'unknown'))
    )
    select
        count(*) as total, coalesce(sum(m.object_count), 0)::bigint as objects,
        array(
            select p.state_id from matches as p order by {order} limit %(rows)s offset %(skip)s
        ) as page,
        array(
            select json_build_array(d.name, count(*))
            from matches as g
            cross join lateral (select substr(g.name, length(%(prefix)s) + 1)) as r (rest)
            cross join lateral (select left(r.rest, strpos(r.rest, '/'))) as d (name)
            group by d.name
            having count(*) > 1 and d.name <> ''
            order by d.name
        ) as directories
    from matches as m
"""
# A write without a lock does not count as an apply, so a bypass may be later than the last apply.
_STATES: Final = """
    with bypasses as materialized (
        select distinct on (e.state_id) e.state_id, e.detail
        from kl.events as e
        where e.state_id = any (%(ids)s) and e.kind = 'bypass_policy'
        order by e.state_id, e.event_id desc
    )
    select
        s.short_name as name, s.state_id, s.object_count as objects, s.encrypted,
        coalesce(f.last_apply_at, s.updated_at) as at,
        coalesce(f.last_apply_author, s.author) as actor, f.last_refresh_at, s.terraform_version,
        (
            select count(*)
            from kl.drift as d
            where d.state_id = s.state_id and d.drift_kind in ('changed', 'deleted')
        ) as drift,
        (select count(*) from kl.failed_applies as a where a.state_id = s.state_id) > 0 as failed,
        (
            select count(*) from kl.check_results as c where c.state_id = s.state_id and c.failing
        ) as failing_checks,
        b.detail as bypass
    from kl.states as s
    join kl.freshness as f on f.state_id = s.state_id
    left join bypasses as b on b.state_id = s.state_id
        and (b.detail ->> 'version_no')::bigint >= coalesce(f.last_apply_version_no, s.version_no)
    where s.state_id = any (%(ids)s) and f.state_id = any (%(ids)s)
    order by array_position(%(ids)s::uuid[], s.state_id)
"""
_STOPPED_MIRRORS: Final = """
    select source.mirror, count(*) as states, max(source.compared_at) as compared_at
    from kl.state_sources as source
    where source.has_stopped
    group by source.mirror
    order by source.mirror
"""
_SOURCE_LOCKS: Final = """
    select gap.short_name as name
    from kl.incomplete_states as gap
    where gap.cause = 'locked in the source' and not gap.affects_history
    order by gap.short_name
"""
_SET_LOCAL: Final = "select set_config('kl.local', %(value)s, true)"
# A state without such a change has one row of nulls. A state in another database has none.
_CHANGES: Final = """
    select
        s.state_id, h.source, h.created_at,
        coalesce(h.added + h.changed + h.removed, 1) as objects
    from kl.states as s
    left join lateral (
        select h.*
        from kl.state_history(s.state, %(most)s) as h
        where s.version_no > 1 and s.updated_at > %(since)s
            and h.version_no > 1 and h.created_at > %(since)s
        offset 0  -- so that the conditions on the state can save the call
    ) as h on true
    where s.state_id = any (%(ids)s)
"""


async def show_states(reader: Reader, arguments: Arguments) -> Page:
    """Show the active locks, and one page of the states that match the filters, sorted."""
    prefix, terms = arguments.get("prefix", ""), arguments.get("q", "").strip()
    version, skipped = arguments.get("version", ""), read_number(arguments.get("skip"))
    filters = {"prefix": prefix, "terms": terms, "version": version}
    sort = arguments.get("sort", "")
    invalid = None
    if sort and sort.removeprefix("-") not in _SORT_KEYS:
        invalid = (
            f'cannot sort by "{sort}": use one of {", ".join(_SORT_KEYS)};'
            " put - before it for descending order"
        )
        sort = ""
    watched = await watch(reader)
    query = _matches_query(sort or "name")
    matches = await reader.row(query, rows=_PAGE_STATES, skip=skipped, **filters)
    if skipped and not matches.page:
        return await show_states(reader, arguments | {"skip": ""})
    since = datetime.now(UTC) - timedelta(days=SHOWN_DAYS)
    changes: dict[object, list[Any]] = {}
    await reader.rows(_SET_LOCAL, value="on")  # kl.state_history reads this database only
    for change in await reader.rows(_CHANGES, ids=matches.page, most=_SHOWN_CHANGES, since=since):
        known = changes.setdefault(change.state_id, [])
        if change.created_at:
            known.append(change)
    await reader.rows(_SET_LOCAL, value="")
    return "states.html", watched | {
        "status": 400 if invalid else 200,
        "invalid": invalid,
        "states": await reader.rows(_STATES, ids=matches.page),
        "stopped_mirrors": await reader.rows(_STOPPED_MIRRORS),
        "source_locks": [lock.name for lock in await reader.rows(_SOURCE_LOCKS)],
        "matches": matches,
        "directories": matches.directories[: None if arguments.get("all") else _SHOWN_DIRECTORIES],
        "prefix": prefix,
        "q": terms,
        "version": version,
        "sort": sort,
        "skipped": skipped,
        "page_size": _PAGE_STATES,
        "state": None,
        "changes": changes,
        "since": since,
    }


def _matches_query(sort: str) -> str:
    """Return _MATCHES for a column name. A leading `-` means descending order."""
    column = sort.removeprefix("-")
    direction = "asc" if column == sort else "desc"
    order = f"p.name {direction}" if column == "name" else f"p.key {direction} nulls last, p.name"
    return _MATCHES.format(key=_SORT_KEYS[column], order=order)
