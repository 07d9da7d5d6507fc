"""The dependents of a resource in other states."""

from typing import Final

from server.web.overview import unlinked_readers
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import read_number

_PAGE_STATES: Final = 50
_NAMED_DEPENDENTS: Final = 10  # of each state, in the list of states
_PAGE_DEPENDENTS: Final = 200  # on the page of one state

# A reader that kl recorded from the configuration may not be in its state, and so has no page.
_DOWNSTREAM: Final = """
    with page as materialized (
        select
            b.dependent_state as name, min(b.hops) as hops, count(*) as resources,
            (array_agg(
                b.address
                order by
                    b.type <> 'terraform_remote_state', b.config_address collate "C",
                    length(b.address), b.address collate "C"  -- [2] before [10]
            ))[%(first)s + 1:%(last)s] as addresses,
            array_agg(b.address) filter (where b.type = 'terraform_remote_state') as sources,
            count(*) over () as total, sum(count(*)) over ()::bigint as all_resources
        from kl.blast_radius(%(state)s, %(address)s, p_across_states => true) as b
        where b.hops > 0 and %(within)s in ('', b.dependent_state)
        group by b.dependent_state
        order by 2, b.dependent_state collate "C"
        limit %(rows)s offset %(skip)s
    )
    select page.*, array(
        select unnest(page.sources)
        except
        select stored.address
        from kl.resources as stored
        where stored.type = 'terraform_remote_state' and stored.state_id = (
            select state.state_id
            from kl.states as state
            where state.state_name = kl.unqualified_name(page.name) and state.short_name = page.name
        )
    ) as unstored
    from page
    order by page.hops, page.name collate "C"
"""


async def show_downstream(reader: Reader, arguments: Arguments) -> Page:
    """Show a page of the states that a change can reach, or of the dependents `within` one."""
    state = await reader.state(arguments.get("state"))
    address, within = arguments.get("address", ""), arguments.get("within", "")
    skipped = read_number(arguments.get("skip"))
    window = {"skip": skipped, "first": 0, "last": _NAMED_DEPENDENTS}
    if within:
        window = {"skip": 0, "first": skipped, "last": skipped + _PAGE_DEPENDENTS}
    rows = await reader.rows_everywhere(
        _DOWNSTREAM,
        complete=True,
        state=state.name,
        address=address,
        within=within,
        rows=_PAGE_STATES,
        **window,
    )
    if skipped and not any(row.addresses for row in rows):
        return await show_downstream(reader, arguments | {"skip": ""})
    return "downstream.html", {
        "state": state,
        "address": address,
        "within": within,
        "rows": rows,
        "unlinked": await unlinked_readers(reader),
        "skipped": skipped,
        "page_size": _PAGE_DEPENDENTS if within else _PAGE_STATES,
    }
