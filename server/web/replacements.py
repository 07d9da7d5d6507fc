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


async def replaced_paths(
    reader: Reader, state_id: UUID, low: int, high: int, run_id: str | None
) -> set[str]:
    """Return the paths of the objects that were replaced between two versions, or by one run."""
    rows = await reader.rows(_BETWEEN, state_id=state_id, low=low, high=high, run_id=run_id)
    return {row.path for row in rows}
