"""The outputs of a state, and the dependencies between states through outputs."""

from typing import Final

from server.web.overview import first_readers, unlinked_readers
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import natural_key, read_number

_ROW: Final = 34  # px
_PAGE_READS: Final = 100

# Many states read few others, so this groups them first, and looks up only the names that it shows.
_READS: Final = """
    with urls as materialized (
        select r.reads_state, array_agg(r.state_id) as ids, array_agg(r.state_name) as names
        from kl.remote_state_sources as r
        group by r.reads_state
    ),
    sources as materialized (
        select
            s.state_id, s.short_name collate "C" as name, s.output_count,
            unnest(array[s.state, s.short_name]) as url_name
        from kl.states as s
        where %(source)s in ('', s.short_name) and s.state_name = any (array(
            select kl.unqualified_name(u.reads_state) from urls as u
        ))
    ),
    reads as materialized (
        select distinct s.name as source, s.output_count, r.name collate "C", r.state_id
        from sources as s
        join urls as u on u.reads_state = s.url_name
        cross join unnest(u.ids, u.names) as r (state_id, name)
        where r.state_id <> s.state_id and (
            %(terms)s = '' or s.name || ' ' || (
                (select jsonb_object_agg(n.state_id, n.short_name) from kl.states as n)
                    ->> r.state_id::text
            ) ilike all (kl.like_patterns(%(terms)s))
        )
    )
    select
        r.source, r.output_count, r.state_id, (select count(*) from reads) as total,
        (select count(distinct a.source) from reads as a) as sources
    from reads as r
    order by r.source, r.name, r.state_id
    limit %(rows)s offset %(skip)s
"""
_NAMES: Final = (
    "select s.state_id, s.short_name from kl.states as s where s.state_id = any (%(ids)s)"
)


async def show_outputs(reader: Reader, arguments: Arguments) -> Page:
    """Show which states read each state's outputs, or the outputs of one state."""
    if name := arguments.get("state"):
        state = await reader.state(name)
        return "state_outputs.html", {
            "state": state,
            "outputs": await reader.rows(
                "select * from kl.outputs as o where o.state_id = %(id)s",
                id=state.state_id,
            ),
            "readers": await first_readers(reader, name),
        }
    terms, skipped = arguments.get("q", "").strip(), read_number(arguments.get("skip"))
    only = arguments.get("source", "")
    page = await reader.rows(_READS, source=only, terms=terms, rows=_PAGE_READS, skip=skipped)
    if skipped and not page:
        return await show_outputs(reader, arguments | {"skip": ""})
    names = dict(await reader.rows(_NAMES, ids=[read.state_id for read in page]))
    reads = [(read.source, names[read.state_id]) for read in page if read.state_id in names]
    reads.sort(key=lambda read: [natural_key(name) for name in read])
    counts = {read.source: read.output_count for read in page}
    order = _order(reads)
    place = {name: number for number, name in enumerate(order)}
    return "outputs.html", {
        "order": order,
        "lines": [(place[source], place[name]) for source, name in reads],
        "readers": {n: [r for source, r in reads if source == n] for n in order},
        "outputs": counts,
        "row": _ROW,
        "unlinked": await unlinked_readers(reader),
        "total": page[0].total if page else 0,
        "sources": page[0].sources if page else 0,
        "q": terms,
        "source": only,
        "skipped": skipped,
        "page_size": _PAGE_READS,
    }


def _order(reads: list[tuple[str, str]]) -> list[str]:
    """Return the states, each below the last one that it reads, so that lines are short."""
    waiting: dict[str, set[str]] = {name: set() for pair in reads for name in pair}
    for source, reader in reads:
        waiting[reader].add(source)
    descending = sorted(waiting, key=natural_key, reverse=True)  # the stack reverses it
    order: list[str] = []
    while waiting:
        # Start with a state whose sources are all placed, or else with a member of a cycle.
        start, visited = min(waiting, key=lambda name: bool(waiting[name])), set()
        while waiting[start] and start not in visited:
            visited.add(start)
            start = min(waiting[start])
        stack = [start]
        while stack:
            order.append(source := stack.pop())
            del waiting[source]
            for name in (name for name in descending if name in waiting):
                if waiting[name] == {source}:
                    stack.append(name)
                waiting[name].discard(source)
    return order
