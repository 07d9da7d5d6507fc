"""Changes made outside Terraform, in all states or in one."""

from datetime import UTC, datetime, timedelta
from itertools import chain
from typing import Any, Final
from uuid import UUID

from server.web.drift_coverage import read_coverage
from server.web.hidden_values import label_hidden
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import read_number
from server.web.unmanaged import read_unmanaged

_PAGE_OBJECTS: Final = 50
_ACCEPTED: Final = 10

# Comparing attributes is the costly part, so _DETAILS does it for one page only.
_PAGE: Final = """
    select
        d.state_id, d.path, d.is_tolerated, d.is_older, s.short_name as state,
        count(*) over () as listed, count(*) filter (where not d.is_tolerated) over () as total,
        count(*) over (partition by d.is_tolerated, d.is_older, d.state_id) as in_group
    from (
        select state_id, path, false, is_older
        from kl.drift
        where drift_kind in ('changed', 'deleted')
        union all
        select distinct state_id, path, true, false from kl.findings where drift_kind = 'tolerated'
    ) as d (state_id, path, is_tolerated, is_older)
    join kl.states as s on s.state_id = d.state_id
    where s.short_name ilike all (kl.like_patterns(%(terms)s))
        and (%(id)s::uuid is null or d.state_id = %(id)s)
    order by d.is_tolerated, d.is_older, s.short_name collate "C", d.path collate "C"
    limit %(rows)s offset %(skip)s
"""
_DETAILS: Final = """
    select
        f.state_id, f.path, f.address, f.deposed_key, f.drift_kind, f.argument, f.element,
        f.changes, f.detected_at, f.is_hidden_from_plan, f.plan_problem
    from kl.findings as f
    where f.state_id = any (%(ids)s) and f.path = any (%(paths)s)
        and f.drift_kind in ('changed', 'deleted', 'tolerated')
    order by f.argument collate "C" nulls first, f.finding_id
"""
_ACCEPTED_DRIFT: Final = """
    select
        h.address, h.reason, h.settled_actor, h.settled_at,
        (select s.short_name from kl.states as s where s.state_id = h.state_id) as state
    from kl.drift_history as h
    where h.settled_by = 'accepted' and (%(id)s::uuid is null or h.state_id = %(id)s)
        and h.settled_at > %(since)s
    order by h.settled_at desc
    limit %(most)s
"""
_IGNORED: Final = """
    select count(*) as total
    from kl.drift as d
    join kl.states as s on s.state_id = d.state_id
    where d.drift_kind = 'ignored' and s.short_name ilike all (kl.like_patterns(%(terms)s))
        and (%(id)s::uuid is null or d.state_id = %(id)s)
"""


async def show_drift(reader: Reader, arguments: Arguments) -> Page:
    """Show one page of the drift of `state`, or of all states whose names match `q`."""
    name = arguments.get("state")
    state = await reader.state(name) if name else None
    terms = "" if state else arguments.get("q", "").strip()
    skipped = read_number(arguments.get("skip"))
    selected = {"id": state and state.state_id, "terms": terms}
    page = await reader.rows(_PAGE, rows=_PAGE_OBJECTS, skip=skipped, **selected)
    if skipped and not page:  # an outdated link must not suggest that no drift is left
        return await show_drift(reader, arguments | {"skip": ""})
    ids, paths = [row.state_id for row in page], [row.path for row in page]
    details: dict[tuple[object, str, bool], list[Any]] = {}
    for finding in await reader.rows(_DETAILS, ids=ids, paths=paths):
        is_tolerated = finding.drift_kind == "tolerated"
        details.setdefault((finding.state_id, finding.path, is_tolerated), []).append(finding)
    # Each group has the findings of each of its objects.
    groups: dict[tuple[bool, str, int], list[list[Any]]] = {}
    tolerated: dict[tuple[bool, str, int], list[list[Any]]] = {}
    for row in page:
        # It has none if it was just settled.
        if findings := details.get((row.state_id, row.path, row.is_tolerated)):
            section = tolerated if row.is_tolerated else groups
            section.setdefault((row.is_older, row.state, row.in_group), []).append(findings)
    for objects in (*groups.values(), *tolerated.values()):
        await label_hidden(reader, objects[0][0].state_id, list(chain.from_iterable(objects)))
    return "drift.html" if state is None else "state_drift.html", {
        "state": state,
        "groups": groups,
        "tolerated": tolerated,
        "total": page[0].total if page else 0,
        "listed": page[0].listed if page else 0,
        "q": terms,
        "skipped": skipped,
        "page_size": _PAGE_OBJECTS,
        "accepted": await _read_accepted(reader, state.state_id if state else None),
        "ignored": (await reader.rows(_IGNORED, **selected))[0].total,
        "coverage": await read_coverage(reader, name or None, terms),
        # These objects belong to no state, so no name of a state selects them.
        "unmanaged": None if state or terms else await read_unmanaged(reader),
    }


async def _read_accepted(reader: Reader, state_id: UUID | None) -> list[Any]:
    """Return the drift that was accepted last, in one state or in all."""
    # The view reads every row of the period before the limit applies, so start with a short one.
    now = datetime.now(UTC)
    for since in (*(now - timedelta(days=days) for days in (1, 10, 100)), "-infinity"):
        rows = await reader.rows(_ACCEPTED_DRIFT, id=state_id, since=since, most=_ACCEPTED)
        if len(rows) == _ACCEPTED:
            break
    return rows
