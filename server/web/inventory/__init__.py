"""The Inventory page: the managed objects of all states, counted and listed, for any date."""

from typing import Any, Final, NamedTuple

from pyengine.errors import KilolockError
from server.web.download import Download
from server.web.inventory.growth import read_growth
from server.web.inventory.selection import (
    ANY,
    COLUMNS,
    NONE,
    TAG,
    Selection,
    filter_value,
    valid_filters,
)
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import read_number

_PAGE_ROWS: Final = 100
_MOST_VALUES: Final = 200  # of one facet
_EXPORTED: Final = (
    *("state_name", "address", "deposed_key", "type", "resource_id"),
    *("account", "region", "tags", "first_seen_at", "changed_at", "age_known", "short_name"),
)
# States of two environments can have the same state_name. A past date also has deleted states.
_SHORT_NAMES: Final = """
left join (
    select state_id, short_name from kl.states
    union
    select state_id, short_name from kl.events where kind = 'delete'
) as names using (state_id)"""
_ORDER: Final = "order by state_name, address, deposed_key nulls first"
_READ: Final = (
    "state_id, state_name, address, deposed_key, path, type, account, region, tags, tags_status"
)
# One pass over the objects, because those of a past date are not cached.
_SUMMARY: Final = """
    with chosen as materialized ({objects}),
    groups as materialized (
        select chosen.type, chosen.account, chosen.region, count(*) as objects
        from chosen
        group by 1, 2, 3
    ),
    tags as materialized (
        select
            tag.key,
            -- Only the values of a chosen tag are listed. Others, such as Name, can be unique.
            case when tag.key = any (%(tag_keys)s) then tag.value end as value,
            sum(tagged.objects) as objects
        from (select chosen.tags, count(*) as objects from chosen group by 1) as tagged
        cross join lateral jsonb_each_text(tagged.tags) as tag
        group by 1, 2
    ),
    counts as (
        select facet.name, facet.value, sum(groups.objects) as objects
        from groups
        cross join lateral (
            values ('type', groups.type), ('account', groups.account), ('region', groups.region)
        ) as facet (name, value)
        group by 1, 2
        union all
        select 'tag', tags.key, sum(tags.objects) from tags group by 2
        union all
        select 'tag.' || tags.key, tags.value, tags.objects
        from tags
        where tags.value is not null
    ),
    ranked as (
        select
            counts.*, count(*) over (partition by counts.name) as value_count,
            row_number() over (
                partition by counts.name order by counts.objects desc, counts.value collate "C"
            ) as place
        from counts
    ),
    page as (
        select chosen.*
        from chosen
        order by chosen.state_name collate "C", chosen.state_id, chosen.path collate "C"
        limit %(rows)s offset %(skip)s
    )
    select
        count(*) as total, count(distinct chosen.state_id) as states,
        count(*) filter (where chosen.tags_status = 'masked') as masked_tags,
        (
            select coalesce(json_agg(ranked order by ranked.place), '[]')
            from ranked
            where ranked.place <= %(most_values)s
        ) as counts,
        (select coalesce(json_agg(page), '[]') from page) as objects
    from chosen
"""
_STATE_NAMES: Final = """
    select state.state_id::text, state.short_name
    from kl.states as state
    where state.state_id = any (%(ids)s::uuid[])
"""
_DELETED_NAMES: Final = """
    select event.state_id::text, event.short_name
    from kl.events as event
    where event.state_id = any (%(ids)s::uuid[]) and event.kind = 'delete'
"""


class Choice(NamedTuple):
    """A value, the number of selected objects that have it, and the page that lists them."""

    value: str | None
    objects: int
    url: str


class Facet(NamedTuple):
    """The counts by one column, by the keys of the tags, or by the values of one tag."""

    title: str
    choices: list[Choice]
    # The number of rarer values that are not listed.
    omitted: int
    # For a tag's values: the page of the objects that lack the tag.
    lacking_url: str | None


async def show_inventory(reader: Reader, arguments: Arguments) -> Page | Download:
    """Count and list the selected objects, or return all of them as CSV."""
    try:
        selection = Selection.read(arguments)
    except KilolockError as exc:
        return "inventory.html", {
            "status": exc.http_status,
            "invalid": exc.message,
            "selection": Selection(valid_filters(arguments)),
        }
    if arguments.get("format") == "csv":
        return await _export(reader, selection)

    skipped = read_number(arguments.get("skip"))
    with reader.collecting_warnings() as warnings:
        summary = await reader.row(
            _SUMMARY.format(objects=selection.subquery(_READ)),
            tag_keys=selection.tag_keys,
            rows=_PAGE_ROWS,
            skip=skipped,
            most_values=_MOST_VALUES,
        )
    if skipped and not summary.objects:
        return await show_inventory(reader, arguments | {"skip": ""})
    warnings += await reader.find_gaps(history=selection.day is not None)
    state_ids = list({row["state_id"] for row in summary.objects})
    state_names = dict(await reader.rows(_STATE_NAMES, ids=state_ids))
    deleted = [state_id for state_id in state_ids if state_id not in state_names]
    names = (*COLUMNS, "tag", *(TAG + key for key in selection.tag_keys))
    charted = selection.without(*(TAG + key for key in selection.tag_keys))
    return "inventory.html", {
        "selection": selection,
        "summary": summary,
        "warnings": warnings,
        "facets": [_facet(selection, name, summary.counts) for name in names],
        "state_names": state_names,
        "deleted_names": dict(await reader.rows(_DELETED_NAMES, ids=deleted)) if deleted else {},
        "charted": charted,
        "growth": await read_growth(reader, charted),
        "sql": _sql_of(selection),
        "skipped": skipped,
        "page_rows": _PAGE_ROWS,
    }


def _facet(selection: Selection, name: str, counts: list[dict[str, Any]]) -> Facet:
    rows = [row for row in counts if row["name"] == name]
    choices = []
    for row in rows:
        if name == "tag":
            narrowed = selection.where(TAG + row["value"], ANY)
        else:
            narrowed = selection.where(name, filter_value(row["value"]))
        choices.append(Choice(row["value"], row["objects"], narrowed.url()))
    omitted = rows[0]["value_count"] - len(rows) if rows else 0
    if name.startswith(TAG):
        lacking = selection.where(name, NONE)
        return Facet(f"Tag {name.removeprefix(TAG)}", choices, omitted, lacking.url())
    return Facet(name.capitalize(), choices, omitted, None)


def _sql_of(selection: Selection) -> str:
    return f"{selection.select(', '.join(_EXPORTED), join=_SHORT_NAMES)}\n{_ORDER}"


async def _export(reader: Reader, selection: Selection) -> Download:
    """Return the rows of the page's SQL."""
    result = await reader.export(_sql_of(selection))
    gaps = await reader.find_gaps(history=selection.day is not None)
    name = f"inventory-{selection.day}" if selection.day else "inventory"
    # CSV has no comments, and a spreadsheet would count a row with the warning as an object.
    if gaps or result.read_summary().incomplete:
        name += "-incomplete"
    return Download(f"{name}.csv", _EXPORTED, result)
