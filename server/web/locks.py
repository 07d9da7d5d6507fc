"""Active locks and reservations, and the poll by which an open page follows an apply.

A page carries a digest of the write locks and the latest writes. If a poll finds another digest,
live.js reloads the page's content. The locks alone would miss an apply between two polls.
"""

import hashlib
from typing import Any, Final

from server.web.reader import Reader
from server.web.routing import Arguments, Page

_HOLDERS: Final = """
    select
        h.*, (select s.short_name from kl.states as s where s.state_id = h.state_id) as name,
        extract(epoch from h.expires_at - clock_timestamp())::integer as seconds_left,
        ceil(extract(epoch from h.expires_at - h.since))::integer as seconds
    from kl.holders as h
    where %(state_id)s::uuid is null or h.state_id = %(state_id)s
    order by h.waits, h.since
"""
_WRITES_OF_STATE: Final = """
    select %(version_no)s as version_no, array(
        select failed.apply_id from kl.failed_applies as failed where failed.state_id = %(state_id)s
    ) as failures
"""
_LATEST_WRITES: Final = "select kl.latest_writes() as writes"


async def show_locks(reader: Reader, arguments: Arguments) -> Page:
    """Show only the section that open pages poll. With `quiet`, it has nothing but the digest."""
    name = arguments.get("name")
    state = await reader.state(name) if name else None
    watched = await watch(reader, state)
    return "locks.html", watched | {"state": state, "quiet": "quiet" in arguments}


async def watch(reader: Reader, state: Any = None) -> dict[str, Any]:  # noqa: ANN401 - a row
    """Return the variables of polled_locks.html, for one state or for all.

    Call this before reading the page's content, so that the next poll notices a write in between.
    """
    holders = await reader.rows(_HOLDERS, state_id=state and state.state_id)
    if state:
        writes = await reader.row(_WRITES_OF_STATE, **state._asdict())
    else:
        writes = await reader.row(_LATEST_WRITES)
    writers = [(each.lock_id, each.writes) for each in holders if each.writes and not each.waits]
    digest = hashlib.sha256(repr((writers, writes)).encode()).hexdigest()[:16]
    return {"holders": holders, "digest": digest}
