"""Find resources: all of one state, or by words in all states."""

from collections import Counter
from typing import Any, Final

from server.web.frame import Arguments, Page, Reader
from server.web.text import ROOT, like_patterns, read_number

PAGE_ROWS: Final = 100

# The first row also has the counts of all that was found.
_FOUND: Final = """
    with chosen as materialized (
        select f.*
        from kl.locate_resources(%(q)s, %(state)s, %(partial)s) as f
        where (%(type)s::text is null or f.type = %(type)s)
            and (%(module)s::text is null or coalesce(f.module, %(root)s) = %(module)s)
    ),
    counts as (
        select c.state, c.type, coalesce(c.module, %(root)s) as module, count(*) as resources
        from chosen as c
        group by 1, 2, 3
    ),
    page as (
        select c.*
        from chosen as c
        order by c.changed_at desc, c.state collate "C", c.path collate "C"
        limit %(rows)s offset %(skip)s
    )
    select
        p.*, d.address is not null as drifted,
        case when row_number() over page_order = 1 then (select json_agg(c) from counts as c) end
            as counts
    from page as p
    left join (
        select distinct d.state_id, d.address from kl.current_resource_drift as d
    ) as d on d.state_id = p.state_id and d.address = p.address
    window page_order as (
        order by p.changed_at desc, p.state collate "C", p.path collate "C"
    )
    order by row_number() over page_order
"""
_NAMED_STATES: Final = """
    select s.short_name as name, count(*) over () as total
    from kl.states as s
    where s.short_name ilike all (%(patterns)s)
    order by s.short_name collate "C"
    limit 8
"""


async def show_found(reader: Reader, arguments: Arguments) -> Page:
    """Show the resources that were found, the last changed first."""
    chosen = {key: arguments.get(key) or None for key in ("state", "type", "module")}
    words = (arguments.get("q") or "").strip()
    skipped = read_number(arguments.get("skip"))
    state = await reader.state(chosen["state"]) if chosen["state"] else None
    partial = bool(arguments.get("partial"))
    given = chosen | {"q": words, "root": ROOT, "partial": partial}
    rows = await reader.rows(_FOUND, rows=PAGE_ROWS, skip=skipped, **given)
    named = []
    if words and not state:
        named = await reader.rows(_NAMED_STATES, patterns=like_patterns(words))
    counts = rows[0].counts if rows else []
    total = sum(count["resources"] for count in counts)
    return "found.html" if state is None else "resources.html", {
        "state": state,
        "words": words,
        "chosen": {"q": words, "partial": int(partial)} | chosen,
        "named": named,
        "total": total,
        "rows": rows,
        "next": skipped + PAGE_ROWS if total > skipped + PAGE_ROWS else None,
        "facets": {key: _add_up(counts, key) for key in chosen if not (state and key == "state")},
    }


def _add_up(counts: list[dict[str, Any]], key: str) -> list[tuple[str, int]]:
    added: Counter[str] = Counter()
    for count in counts:
        added[count[key]] += count["resources"]
    return added.most_common(9)
