"""The *remarks* of an import: what it has to say about a file, such as a lock.

The server keeps the remarks of the last run (import_findings.sql). A run stores only the
differences, and a mirror prints only the new remarks.

SQL, JSON and the manual call them findings. In the code, that word means only drift.
"""

from collections.abc import Collection
from enum import StrEnum
from typing import Final

import msgspec

from pyengine.client.connections import ServerClient
from pyengine.errors import KilolockError


class Topic(StrEnum):
    """The kinds of remarks, as in kl_internal.finding_causes."""

    NOT_IMPORTED = "not imported"
    NOT_UPDATED = "not updated"
    NOT_LISTED = "not listed"
    MISSING_HISTORY = "missing history"
    LOCKED = "locked in the source"
    NOT_RECOGNIZED = "not recognized"
    EXCLUDED = "excluded"
    BACKUP = "backup"
    COPY = "copy"
    LEFT = "left the source"
    UNLINKED = "unlinked reader"


# The causes for which a file that may be a state was not imported.
LEFT_OUT: Final = (Topic.NOT_IMPORTED, Topic.NOT_RECOGNIZED)


class Remark(msgspec.Struct, frozen=True):
    """A row of kl.source_findings."""

    state: str
    origin: str
    cause: str
    detail: str
    # The location and -prefix of the import.
    source: str
    # The revision of a file that is no valid state.
    revision: str | None = None

    @property
    def key(self) -> tuple[str, str, str]:
        """Return what makes a remark new. Its detail may vary from run to run."""
        return self.state, self.origin, self.cause


async def read_remarks(client: ServerClient) -> list[Remark]:
    """Return the remarks of all sources."""
    return msgspec.json.decode(await client.call("import_findings", {}), type=list[Remark])


async def replace_remarks(
    client: ServerClient, earlier: Collection[Remark], current: Collection[Remark]
) -> list[str]:
    """Store the differences between two runs. Return an error for each that the server refuses."""
    keys = {remark.key for remark in current}
    changes = [msgspec.structs.asdict(remark) for remark in set(current) - set(earlier)]
    ended = [remark for remark in earlier if remark.key not in keys]
    changes += [msgspec.structs.asdict(remark) | {"detail": None} for remark in ended]
    errors = []
    for change in changes:
        try:
            await client.call("record_finding", change)
        except KilolockError as exc:
            if exc.code not in ("forbidden", "invalid_request"):
                raise
            errors.append(f"{change['origin']}: cannot record '{change['cause']}': {exc.message}")
    return errors
