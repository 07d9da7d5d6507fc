"""One state and its file: the steps that `state_import` and `exporting` share.

A *revision* is one version of a file in the store. Kilolock need not return a state byte for byte,
so two documents are compared by their *fingerprints*, hashes that ignore white space and the order
of objects.
"""

from asyncio import to_thread
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from hashlib import sha256
from typing import ClassVar, NamedTuple

import msgspec
from msgspec import Struct

from pyengine import statefile
from pyengine.client.connections import ServerClient
from pyengine.client.migration.sources.store import Revision, StateSource, UnusableError
from pyengine.errors import KilolockError
from pyengine.text import textfile


class TransferResult(Struct):
    """The result for one state, also of a dry run. -json prints these fields."""

    state: str
    location: str
    # See docs/move-in/sources.md#results. "deleted" means that the file has left
    # the source, and "removed" that the state was therefore deleted in Kilolock.
    outcome: str = "skipped"
    # The number of versions that were copied.
    versions: int = 0
    # Any problem means exit status 1.
    problems: list[str] = msgspec.field(default_factory=list)
    # The revision of the source, once an import has compared the state with it.
    revision: str | None = None
    # The state was imported earlier, and the source no longer has it.
    is_missing: bool = False
    # Why -delete-missing has not deleted it.
    kept_because: str | None = None
    # The detail of each remark of an import, by its cause. The JSON output calls them findings.
    remarks: dict[str, str] = msgspec.field(default_factory=dict, name="findings")
    # The last problem is with the file itself, so another attempt would fail, too.
    is_unusable: bool = False
    # The source's current revision, if that is no valid state.
    invalid_revision: str | None = None
    # That revision has no resources and no outputs, so queries lack nothing.
    is_empty: bool = False
    # The file may come from `terraform state pull`, and name a newer release than its writer.
    may_be_restamped: bool = False
    # The source has a lock without a reason, which may be that of a running apply.
    may_be_locked: bool = False


class MigrationStatus(Struct):
    """A row of kl.migration_status. The defaults describe a state that does not exist."""

    # The last revision that was imported, and its date in the source.
    revision: str | None = None
    written_at: datetime | None = None
    # That revision was the source's latest one, so its import has finished.
    is_latest: bool = False
    # Why the server would refuse another revision: the state did not come from the given location,
    # or was written in Kilolock since.
    refusal: str | None = None
    # Nothing but refreshes has written since the import, so the refusal does not apply.
    only_refreshed: bool = False
    # The location that the state was imported from.
    origin: str | None = None
    # The state has no resources and no outputs.
    is_empty: bool | None = None
    # A root module has locked or planned the state in Kilolock.
    was_planned: bool = False
    # Only refreshes of a mirror have written since the import.
    is_restorable: bool = False


class StateFile(NamedTuple):
    """A document in UTF-8, with its fingerprint if it was parsed."""

    document: bytes
    fingerprint: bytes | None


class InvalidStateError(UnusableError):
    """A file was read, but is not a state that Kilolock can store."""


class EmptyStateError(InvalidStateError):
    """The file has no bytes, as after a first lock in Azure, or is an empty state of format 3."""


@dataclass(frozen=True)
class Transfer:
    """One state and its file."""

    client: ServerClient
    store: StateSource
    key: str
    result: TransferResult
    dry_run: bool
    # Whether `read` refuses a field of the wrong form. An export must read back whatever is stored.
    checks_forms: ClassVar[bool] = False

    async def pull(self, version: str) -> StateFile:
        """Read a version from Kilolock."""
        # With outputs:read alone, the server returns a valid state without resources.
        arguments = {"state": self.result.state, "permission": "state:read"}
        await self.client.call("require_access", arguments)
        pieces = self.client.read_state(self.result.state, {"version": version, "slice": ""})
        document = b"".join([piece async for piece in pieces])
        return StateFile(document, await to_thread(_fingerprint, document, checks_forms=False))

    def read(self, revision: Revision, *, parse: bool = True) -> StateFile:
        """Read a revision from the store. Raises InvalidStateError."""
        try:
            return self._decode(self.store.read(self.key, revision), parse=parse)
        except MemoryError:  # the other states may be smaller
            raise KilolockError("migration_failed", "kl has too little memory for it") from None

    def _decode(self, content: bytes, *, parse: bool) -> StateFile:
        try:
            document = textfile.decode(content, "the file").encode()
            if not parse:
                return StateFile(document, None)
            return StateFile(document, _fingerprint(document, checks_forms=self.checks_forms))
        except KilolockError as exc:
            error = EmptyStateError if _is_empty(content) else InvalidStateError
            raise error(exc.message) from exc


async def read_status(client: ServerClient, state: str, origin: str = "") -> MigrationStatus:
    """Return the import status of a state. It has a `revision` only if it came from `origin`."""
    rows = await client.call("migration_status", {"state": state, "origin": origin})
    return next(iter(msgspec.json.decode(rows, type=list[MigrationStatus])), MigrationStatus())


async def read_statuses(client: ServerClient, states: Iterable[str]) -> dict[str, MigrationStatus]:
    """Return the status of those states that the caller may read."""
    found = {}
    for state in states:
        try:
            found[state] = await read_status(client, state)
        except KilolockError as exc:
            if exc.code != "forbidden":
                raise
    return found


def _is_empty(content: bytes) -> bool:
    """Return whether a file that is no valid state is known to lack resources and outputs."""
    try:
        fields = msgspec.json.decode(content, type=dict[str, msgspec.Raw])
        modules = msgspec.json.decode(fields["modules"], type=list[dict[str, object]])
    except (msgspec.DecodeError, KeyError, ValueError, RecursionError):
        return not content.strip()
    has_content = any(module.get("resources") or module.get("outputs") for module in modules)
    return not has_content and "resources" not in fields


def _fingerprint(document: bytes, *, checks_forms: bool) -> bytes:
    """Hash a document, ignoring white space and the order of its objects."""
    split = statefile.split(document, checks_forms=checks_forms)
    digests = sorted(row.digest for row in split.objects.rows) if split.objects else []
    return sha256(msgspec.json.encode((split.head, digests))).digest()


def failed(message: str) -> KilolockError:
    """Return the error of one state, which does not stop the others."""
    return KilolockError("migration_failed", message)
