"""List the resources of one state, or search those of all states."""

from typing import Final

from psycopg.sql import SQL

from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import ROOT, natural_key, read_number

PAGE_ROWS: Final = 100

# The first row also has the most frequent states, types and modules among all matches.
_MATCHES: Final = """
    with chosen as materialized (
        select f.*
        from kl.locate_resources(%(q)s, %(state)s, %(partial)s) as f
        where (%(type)s::text is null or f.type = %(type)s)
            and (%(module)s::text is null or coalesce(f.module, %(root)s) = %(module)s)
    ),
    groups as materialized (
        select c.state, c.type, coalesce(c.module, %(root)s) as module, count(*) as resources
        from chosen as c
        group by 1, 2, 3
    ),
    facets as (
        select f.key, f.value, sum(g.resources) as resources, row_number() over (
            partition by f.key order by sum(g.resources) desc, f.value collate "C"
        ) as place
        from groups as g
        cross join lateral (
            values ('state', g.state), ('type', g.type), ('module', g.module)
        ) as f (key, value)
        group by f.key, f.value
    ),
    page as (
        select c.*
        from chosen as c
        order by c.changed_at desc, c.state collate "C", c.path collate "C"
        limit %(rows)s offset %(skip)s
    ),
    bypasses as materialized (
        select e.state_id, (e.detail ->> 'version_no')::bigint as version_no, e.detail
        from kl.events as e
        where e.state_id = any (array(select distinct p.state_id from page as p))
            and e.kind = 'bypass_policy'
    )
    select
        p.*, d.address is not null as drifted, b.detail -> 'policies' as bypassed_policies,
        (select sum(g.resources)::bigint from groups as g) as total,
        case when row_number() over page_order = 1 then (
            select json_agg(f order by f.place) from facets as f where f.place <= 9
        ) end as facets
    from page as p
    left join (
        select distinct d.state_id, d.address
        from kl.drift as d
        where d.state_id = any (array(select distinct p.state_id from page as p))
            and d.drift_kind in ('changed', 'deleted')
    ) as d on d.state_id = p.state_id and d.address = p.address
    left join bypasses as b on b.state_id = p.state_id and b.version_no = p.version_no
    window page_order as (
        order by p.changed_at desc, p.state collate "C", p.path collate "C"
    )
    order by row_number() over page_order
"""
_NAMED_STATES: Final = """
    select s.short_name as name, count(*) over () as total
    from kl.states as s
    where s.short_name ilike all (kl.like_patterns(%(terms)s))
    order by s.short_name collate "C"
    limit 8
"""
# An empty result offers this query.
_WIDER: Final = SQL("""\
-- valid_to is null if an object still has these attributes. Masked values are not searched.
select state_name, address, valid_from, valid_to, state_id
from inventory_history
where address || ' ' || attributes::text ilike all (like_patterns({terms})){of_state}
order by valid_from desc""")


async def show_search(reader: Reader, arguments: Arguments) -> Page:
    """Show the matching resources, most recently changed first."""
    chosen = {key: arguments.get(key) or None for key in ("state", "type", "module")}
    terms = (arguments.get("q") or "").strip()
    skipped = read_number(arguments.get("skip"))
    state = await reader.state(chosen["state"]) if chosen["state"] else None
    partial = bool(arguments.get("partial"))
    given = chosen | {"q": terms, "root": ROOT, "partial": partial}
    rows = await reader.rows(_MATCHES, rows=PAGE_ROWS, skip=skipped, **given)
    if skipped and not rows and not arguments.get("append"):
        return await show_search(reader, arguments | {"skip": ""})
    named = []
    if terms and not state:
        named = await reader.rows(_NAMED_STATES, terms=terms)
    total, facets = (rows[0].total, rows[0].facets) if rows else (0, [])
    facets.sort(key=lambda facet: (-facet["resources"], natural_key(facet["value"])))
    of_state = SQL("\n    and state_id = {}").format(str(state.state_id)) if state else SQL("")
    return "search.html" if state is None else "resources.html", {
        "state": state,
        "terms": terms,
        "chosen": {"q": terms, "partial": int(partial)} | chosen,
        "named": named,
        "wider_query": _WIDER.format(terms=terms, of_state=of_state).as_string(),
        "warnings": await reader.find_gaps() if terms and not rows and not state else [],
        "total": total,
        "rows": rows,
        "next": skipped + PAGE_ROWS if total > skipped + PAGE_ROWS else None,
        "facets": {
            key: [(f["value"], f["resources"]) for f in facets if f["key"] == key]
            for key in chosen
            if not (state and key == "state")
        },
    }
