"""Active locks and reservations."""

import hashlib
from typing import Any, Final
from uuid import UUID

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


async def show_locks(reader: Reader, arguments: Arguments) -> Page:
    """Show only the section with the active locks. Open pages poll it."""
    name = arguments.get("name")
    state = await reader.state(name) if name else None
    holders = await list_holders(reader, state.state_id if state else None)
    return "locks.html", {"holders": holders, "locks_digest": digest_of(holders), "state": state}


async def list_holders(reader: Reader, state_id: UUID | None = None) -> list[Any]:
    """Return the lock holders of one state, or of all states, followed by the waiting clients."""
    return await reader.rows(_HOLDERS, state_id=state_id)


def digest_of(holders: list[Any]) -> str:
    """Return a digest of the write locks. If a poll finds another, live.js reloads the content."""
    writers = [(each.lock_id, each.writes) for each in holders if each.writes and not each.waits]
    return hashlib.sha256(repr(writers).encode()).hexdigest()[:16]
