"""Which changes replaced an object. A diff compares addresses, so it cannot tell."""

from typing import Final
from uuid import UUID

from server.web.reader import Reader

_BETWEEN: Final = """
    select change.path
    from kl.resource_changes as change
    where change.state_id = %(state_id)s and change.action = 'replaced'
        and change.version_no > %(low)s and change.version_no <= %(high)s
        and (%(run_id)s::text is null or change.run_id = %(run_id)s)
"""
_OF_ADDRESS: Final = """
    select coalesce(change.run_id, change.version_no::text) as run
    from kl.resource_changes as change
    where change.state_id = %(state_id)s and change.address = %(address)s
        and change.action = 'replaced'
"""


async def replaced_paths(
    reader: Reader, state_id: UUID, low: int, high: int, run_id: str | None
) -> set[str]:
    """Return the paths of the objects that were replaced between two versions, or by one run."""
    rows = await reader.rows(_BETWEEN, state_id=state_id, low=low, high=high, run_id=run_id)
    return {row.path for row in rows}


async def replacing_runs(reader: Reader, state_id: UUID, address: str) -> set[str]:
    """Return the ID of each run that replaced an object, or its version number without a run."""
    return {row.run for row in await reader.rows(_OF_ADDRESS, state_id=state_id, address=address)}
