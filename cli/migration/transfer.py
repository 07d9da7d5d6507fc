"""Import or export one state, and verify the copy by reading it back.

The *store* is the bucket or directory on the other side, and a *revision* is one version of a file
in it. Kilolock need not return a state byte for byte, so two documents are compared by their
*fingerprints*, hashes that ignore white space and the order of objects.

kl takes no lock in the store. Instead, an import checks Terraform's lock and the latest revision
both before and after it copies. The SQL function kl.migrate_version decides whether a revision may
be stored, and never overwrites a version.
"""

from asyncio import to_thread
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from hashlib import sha256
from typing import NamedTuple

import msgspec
from msgspec import Struct

from cli.client import ServerClient, decode
from cli.migration.store import Revision, Store
from pyengine import statefile, textfile
from pyengine.errors import KilolockError
from pyengine.origin import Origin


class TransferResult(Struct):
    """The result for one state, also of a dry run. -json prints these fields."""

    state: str
    location: str
    # See "Outcomes" in docs/migration-rules.md. "deleted" means that the file has left the source,
    # and "removed" that the state was therefore deleted in Kilolock.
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
    # The state has no resources and no outputs. A server before 0.5 gives None.
    is_empty: bool | None = None


class _StateFile(NamedTuple):
    """One revision's content in UTF-8, with its fingerprint."""

    document: bytes
    fingerprint: bytes


class _InvalidStateError(KilolockError):
    """A file was read, but is not a state that Kilolock can store."""


@dataclass(frozen=True)
class Transfer:
    """One state and its file. Methods fill in `result`, and raise on failure."""

    client: ServerClient
    store: Store
    key: str
    result: TransferResult
    dry_run: bool

    async def import_state(self, *, history: bool, verified: str | None, is_new: bool) -> None:
        """Import the revisions that Kilolock does not have yet.

        `verified` is the revision that the state is known to equal. `is_new` means that this run
        has deleted the state of this name, or would have without -dry-run.
        """
        if verified and await self._is_unchanged_and_unlocked(verified):
            self.result.outcome = "unchanged"
            self.result.revision = verified
            return

        await self._require_unlocked("wait until Terraform has finished")
        revisions = await to_thread(self.store.revisions, self.key)
        if not revisions:
            self.result.outcome = "deleted"
            return
        latest = revisions[-1]

        status = MigrationStatus()
        if not is_new:
            status = await read_status(self.client, self.result.state, self.result.location)
        is_caught_up = status.revision == latest.id and status.is_latest
        if status.refusal and is_caught_up:
            # The state has changed in Kilolock, but the source has nothing new.
            self.result.outcome = "advanced"
            self.result.revision = latest.id
            return
        if status.refusal and not status.only_refreshed:
            raise _failed(status.refusal)

        # Read first: without a valid current version, an old one would become current.
        current = await to_thread(self._read, latest)
        if is_caught_up:
            await self._verify("current", current.fingerprint)
            self.result.outcome = "unchanged"
            self.result.revision = latest.id
            return

        earlier = _missing_history(revisions, status) if history else []
        await self._store_all([*earlier, latest], current, status.revision)
        if (await to_thread(self.store.revisions, self.key))[-1:] != [latest]:
            raise _failed("the source changed during the import; run the command again")
        await self._require_unlocked("run the command again when Terraform has finished")
        self.result.outcome = "imported"
        self.result.revision = latest.id

    async def handle_missing(self, *, delete: bool) -> None:
        """Report an imported state that the listing lacks, and delete it if the server agrees."""
        if await to_thread(self.store.revisions, self.key):
            raise _failed("the source changed during the import; run the command again")
        result = self.result
        result.outcome = "deleted"
        result.is_missing = True
        if not delete:
            return
        arguments = {"state": result.state, "origin": result.location, "apply": not self.dry_run}
        result.kept_because = decode(await self.client.call("delete_missing_state", arguments))
        if result.kept_because is None:
            result.outcome = "removed"

    async def export_state(self, locked_by: str | None, *, force: bool) -> None:
        """Write the current version to the store."""
        # Not even with -force: the destination may be the source that this state lags behind.
        if locked_by:
            raise _failed(f"locked in Kilolock by {locked_by}; wait, or use kl unlock")
        if not force:
            await self._require_unlocked("to write anyway, add -force")

        document = await self._pull("current")
        expected = await to_thread(_fingerprint, document)
        replaces, found = await to_thread(self._read_destination)
        if replaces and found == expected:
            repaired = await to_thread(self.store.repair, self.key, replaces, dry_run=self.dry_run)
            self.result.outcome = "repaired" if repaired else "unchanged"
            return
        if replaces and not force:
            raise _failed("the destination differs; to replace it, add -force")

        if not self.dry_run:
            await to_thread(self.store.write, self.key, document, replaces)
            _, written = await to_thread(self._read_destination)
            if written != expected:
                raise _failed("verification failed: the destination differs from what was written")
        self.result.outcome = "exported"
        self.result.versions = 1

    async def _store_all(
        self, revisions: list[Revision], current: _StateFile, after: str | None
    ) -> None:
        """Import revisions in order, and leave out the old ones that are no valid states.

        `current` is the content of the last one. `after` is the ID of the revision that was
        imported before the first one.
        """
        if self.dry_run:
            await self._require_importable()
        latest = revisions[-1]
        for revision in revisions:
            try:
                file = current if revision is latest else await to_thread(self._read, revision)
            except _InvalidStateError as exc:
                self.result.problems.append(f"left out the version of {revision.written_at}: {exc}")
                continue
            origin = Origin(
                self.result.location, revision.id, revision.written_at, after, revision is latest
            )
            await self._store(origin, file.document, file.fingerprint)
            after = revision.id

    async def _require_importable(self) -> None:
        """Raise the errors about permissions and locks that only a write would otherwise get."""
        arguments = {"state": self.result.state}
        try:
            await self.client.call("require_importable", arguments)
        except KilolockError as exc:
            if exc.code != "server_too_old":
                raise
            await self.client.call("require_access", arguments | {"permission": "state:write"})

    async def _store(self, origin: Origin, document: bytes, fingerprint: bytes) -> None:
        if self.dry_run:
            limit = self.client.max_document_bytes
            if limit is not None and len(document) > limit:
                raise _failed(f"the state is larger than the server's {limit} bytes (KL_MAX_BODY)")
            self.result.versions += 1
            return

        options = {"source": "import", "slice": "", "force": "false"}
        options["migrated_from"] = msgspec.json.encode(origin).decode()
        written = decode(await self.client.write_state(self.result.state, document, options))
        self.result.outcome = "incomplete"  # until `import_state` has passed its last check
        if written["outcome"] == "written":
            self.result.versions += 1
        await self._verify(written["version_id"], fingerprint)

    async def _verify(self, version: str, expected: bytes) -> None:
        if await to_thread(_fingerprint, await self._pull(version)) != expected:
            raise _failed(f"verification failed: version {version} differs from the source")

    async def _pull(self, version: str) -> bytes:
        # With outputs:read alone, the server returns a valid state without resources.
        arguments = {"state": self.result.state, "permission": "state:read"}
        await self.client.call("require_access", arguments)
        pieces = self.client.read_state(self.result.state, {"version": version, "slice": ""})
        return b"".join([piece async for piece in pieces])

    async def _is_unchanged_and_unlocked(self, revision: str) -> bool:
        return await to_thread(self.store.is_unchanged_and_unlocked, self.key, revision)

    async def _require_unlocked(self, advice: str) -> None:
        if lock := await to_thread(self.store.lock, self.key):
            raise _failed(f"locked ({lock}); {advice}")

    def _read(self, revision: Revision) -> _StateFile:
        """Read a revision from the store. Raises _InvalidStateError if it is no valid state."""
        content = self.store.read(self.key, revision)
        try:
            document = textfile.decode(content, "the file").encode()
            return _StateFile(document, _fingerprint(document))
        except KilolockError as exc:
            raise _InvalidStateError("migration_failed", exc.message) from exc

    def _read_destination(self) -> tuple[Revision | None, bytes | None]:
        """Return the current revision, and its fingerprint if it is a state."""
        revisions = self.store.revisions(self.key)
        if not revisions:
            return None, None
        with suppress(_InvalidStateError):
            return revisions[-1], self._read(revisions[-1]).fingerprint
        return revisions[-1], None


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


def _missing_history(revisions: list[Revision], status: MigrationStatus) -> list[Revision]:
    """Return the revisions between the last imported one and the latest."""
    for index, revision in enumerate(revisions):
        if revision.id == status.revision:
            return revisions[index + 1 : -1]
    # Nothing was imported yet, or that revision has expired.
    since = status.written_at
    return [older for older in revisions[:-1] if since is None or older.written_at >= since]


def _fingerprint(document: bytes) -> bytes:
    """Hash a document, ignoring white space and the order of its objects."""
    split = statefile.split(document)
    digests = sorted(row.digest for row in split.objects.rows) if split.objects else []
    return sha256(msgspec.json.encode((split.head, digests))).digest()


def _failed(message: str) -> KilolockError:
    return KilolockError("migration_failed", message)
