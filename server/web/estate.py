"""What concerns all states: drift, who reads whose outputs, and versions in use."""

from collections import Counter
from typing import Any, Final

from server.web.frame import Arguments, Page, Reader
from server.web.states import READERS
from server.web.text import like_patterns, read_number

_ROW: Final = 34  # px
_ACCEPTED: Final = 10
_PAGE_READS: Final = 100

_DRIFT: Final = """
    select d.*, (select s.short_name from kl.states as s where s.state_id = d.state_id) as state
    from kl.list_drift(%(state)s) as d
    order by d.is_older, state, d.path collate "C"
"""
_ACCEPTED_DRIFT: Final = """
    select h.*, (select s.short_name from kl.states as s where s.state_id = h.state_id) as state
    from kl.drift_history as h
    where h.settled_by = 'accepted' and (%(id)s::uuid is null or h.state_id = %(id)s)
    order by h.settled_at desc
    limit %(most)s
"""
_NEVER_REFRESHED: Final = """
    select s.short_name as name
    from kl.states as s
    where s.object_count > 0 and not s.encrypted and (%(id)s::uuid is null or s.state_id = %(id)s)
        and (select f.last_refresh_at from kl.freshness as f where f.state_id = s.state_id) is null
    order by name
"""
_READS: Final = """
    with states as materialized (
        select s.state_id, s.state, s.short_name collate "C" as name from kl.states as s
    ),
    reads as (
        select distinct t.name as source, s.name as reader, t.state_id as source_id
        from kl.remote_state_sources as r
        join states as s on s.state_id = r.state_id
        join (
            select t.state_id, t.name, unnest(array[t.state, t.name]) as url_name from states as t
        ) as t on t.url_name = r.reads_state and t.state_id <> r.state_id
        where t.name || ' ' || s.name ilike all (%(patterns)s)
    )
    select
        r.*, (select count(*) from reads) as total,
        (select count(distinct a.source) from reads as a) as sources
    from reads as r
    order by r.source, r.reader
    limit %(rows)s offset %(skip)s
"""
_OUTPUT_COUNTS: Final = """
    select s.short_name as name, s.output_count as outputs
    from kl.states as s
    where s.state_id = any (%(ids)s)
"""
_VERSIONS: Final = """
    select s.terraform_version as version, array_agg(s.short_name order by s.short_name) as states
    from kl.states as s
    group by s.terraform_version
    order by
        string_to_array(substring(s.terraform_version from '^[0-9.]+[0-9]'), '.')::numeric[]
            desc nulls last
"""
_PROVIDERS: Final = """
    select
        substring(r.provider from 'provider\\["([^"]+)"\\]') as provider,
        count(distinct r.state_id) as states, sum(r.objects)::bigint as objects
    from (
        select r.provider, r.state_id, count(*) as objects
        from kl.resources as r
        group by 1, 2
    ) as r
    group by 1
    order by objects desc, provider
"""


async def show_drift(reader: Reader, arguments: Arguments) -> Page:
    """Show what somebody changed outside Terraform, in all states or in one."""
    name = arguments.get("state") or None
    state = await reader.state(name) if name else None
    groups: dict[tuple[bool, str], list[Any]] = {}
    for row in await reader.rows(_DRIFT, state=name):
        groups.setdefault((row.is_older, row.state), []).append(row)
    return "drift.html" if state is None else "state_drift.html", {
        "state": state,
        "groups": groups,
        "found": sum(len(rows) for (older, _), rows in groups.items() if not older),
        "accepted": await reader.rows(_ACCEPTED_DRIFT, id=state and state.state_id, most=_ACCEPTED),
        "never_refreshed": await reader.rows(_NEVER_REFRESHED, id=state and state.state_id),
    }


async def show_outputs(reader: Reader, arguments: Arguments) -> Page:
    """Show which states read the outputs of which, or the outputs of one state."""
    if name := arguments.get("state"):
        state = await reader.state(name)
        return "state_outputs.html", {
            "state": state,
            "outputs": await reader.rows(
                "select * from kl.outputs as o where o.state_id = %(id)s order by o.name",
                id=state.state_id,
            ),
            "readers": [r.name for r in await reader.rows_everywhere(READERS, name=name)],
        }
    words, skipped = arguments.get("q", "").strip(), read_number(arguments.get("skip"))
    page = await reader.rows(_READS, patterns=like_patterns(words), rows=_PAGE_READS, skip=skipped)
    reads = [(read.source, read.reader) for read in page]
    sources = list({read.source_id for read in page})
    counts = {row.name: row.outputs for row in await reader.rows(_OUTPUT_COUNTS, ids=sources)}
    readers = Counter(source for source, _ in reads)
    levels = _levels(reads)
    order = sorted(levels, key=lambda name: (levels[name], -readers[name], name))
    place = {name: number for number, name in enumerate(order)}
    return "outputs.html", {
        "order": order,
        "lines": [(place[source], place[name]) for source, name in sorted(reads)],
        "readers": {n: sorted(r for source, r in reads if source == n) for n in order},
        "outputs": counts,
        "row": _ROW,
        "total": page[0].total if page else 0,
        "sources": page[0].sources if page else 0,
        "q": words,
        "skipped": skipped,
        "page_size": _PAGE_READS,
    }


def _levels(reads: list[tuple[str, str]]) -> dict[str, int]:
    """Return how many states lie above each one. States that read each other share a level."""
    levels = dict.fromkeys((name for pair in reads for name in pair), 0)
    for _ in levels:  # no way is longer than this
        for source, reader in reads:
            if levels[reader] <= levels[source] < len(levels):
                levels[reader] = levels[source] + 1
    return levels


async def show_versions(reader: Reader, _: Arguments) -> Page:
    """Show which versions of Terraform and which providers are in use."""
    return "versions.html", {
        "versions": await reader.rows(_VERSIONS),
        "providers": await reader.rows(_PROVIDERS),
    }
