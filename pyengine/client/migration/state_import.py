"""Import the revisions of one file that Kilolock does not have yet.

kl takes no lock in the source. A strict import, kl migrate from, instead checks Terraform's lock
and the latest revision both before and after it copies, and reads every version back. A mirror only
notes the lock, because its next run catches up, and reads only the latest version back.

The SQL function kl.migrate_version decides whether a revision may be stored, and never overwrites a
version.
"""

from asyncio import to_thread
from dataclasses import dataclass, field
from typing import ClassVar, Final

import msgspec

from pyengine.client.connections import decode, require_storable_size
from pyengine.client.migration import pulled
from pyengine.client.migration.records import Import
from pyengine.client.migration.remarks import Topic
from pyengine.client.migration.sources.store import FORBIDDEN_HISTORY, Revision, UnusableError
from pyengine.client.migration.transfer import (
    EmptyStateError,
    InvalidStateError,
    MigrationStatus,
    StateFile,
    Transfer,
    failed,
    read_status,
)
from pyengine.errors import KilolockError
from pyengine.store.origin import Origin
from pyengine.text.wording import count

_CHANGED: Final = "the source changed during the import; run the command again"
_IN_USE: Final = (
    "the source has changed, but a root module has used this state in Kilolock. If it has moved,"
    " -exclude it or stop the mirror. To catch up before the move, run kl migrate from. If the move"
    " was only a trial, run kl delete and mirror it again"
)


@dataclass(frozen=True)
class StateImport(Transfer):
    """The import of one state. Methods fill in `result`, and raise on failure."""

    checks_forms: ClassVar[bool] = True

    is_mirror: bool
    # Also import the earlier revisions.
    history: bool
    # The earlier import of this file under this name.
    earlier: Import | None
    # Why this run has left out old revisions.
    _reasons: list[str] = field(default_factory=list)

    async def run(self, *, is_new: bool) -> None:
        """Import the file. `is_new` means that this run has deleted the state of this name."""
        self._note_lock(await to_thread(self.store.listed_lock, self.key))
        if await self._is_unchanged():
            return
        revisions = await to_thread(self.store.revisions, self.key)
        if not revisions:
            self.result.outcome = "deleted"
            return

        status = MigrationStatus()
        if not is_new:
            status = await read_status(self.client, self.result.state, self.result.location)
        copied = await self._catch_up(revisions, status)
        self.result.revision = revisions[-1].id
        await self._check_history(revisions, copied, exists=status.revision is not None)

    async def handle_missing(self, *, delete: bool) -> None:
        """Report an imported state that the listing lacks, and delete it if the server agrees."""
        if await to_thread(self.store.revisions, self.key):
            raise failed(_CHANGED)
        result = self.result
        result.outcome = "deleted"
        result.is_missing = True
        result.remarks.pop(Topic.LOCKED, None)
        if not delete:
            return
        arguments = {"state": result.state, "origin": result.location, "apply": not self.dry_run}
        result.kept_because = decode(await self.client.call("delete_missing_state", arguments))
        if result.kept_because is None:
            result.outcome = "removed"

    def read(self, revision: Revision, *, parse: bool = True) -> StateFile:
        """Read a revision, unless it is too large, or is the placeholder of a pull."""
        require_storable_size(self.client, revision.size or 0)
        file = super().read(revision, parse=parse)
        require_storable_size(self.client, len(file.document))  # not every source lists sizes
        if pulled.is_placeholder(file.document):
            raise InvalidStateError(pulled.PLACEHOLDER)
        return file

    async def _is_unchanged(self) -> bool:
        """Finish without a download if the listing shows the revision of the last import."""
        earlier = self.earlier
        if earlier is None:
            return False
        known = earlier.verified_revision
        if self.is_mirror and earlier.is_mirrored:
            known = earlier.imported_revision  # refreshes may have written since
        if not known or not await to_thread(self.store.is_listed_as, self.key, known):
            return False
        # A mirror has recorded the missing history in its last run.
        if not (self.is_mirror and earlier.mirror):
            revisions = await to_thread(self.store.listed_revisions, self.key)
            await self._check_history(revisions, [known], exists=True)
        self.result.outcome = "unchanged"
        self.result.revision = known
        return True

    async def _catch_up(self, revisions: list[Revision], status: MigrationStatus) -> list[str]:
        """Bring the state to the latest revision. Return the IDs of those that were copied."""
        latest = revisions[-1]
        is_caught_up = status.revision == latest.id and status.is_latest
        is_protected = self.is_mirror and status.was_planned
        if status.refusal and is_caught_up and (is_protected or not status.is_restorable):
            # The state has changed in Kilolock, but the source has nothing new.
            self.result.outcome = "advanced"
            return []
        if status.refusal and not status.only_refreshed:
            raise UnusableError(status.refusal)
        if is_protected and not is_caught_up:
            raise UnusableError(_IN_USE)

        # Read first: without a valid current version, an old one would become current.
        try:
            current = await to_thread(self.read, latest)
        except InvalidStateError as exc:
            self.result.is_empty = isinstance(exc, EmptyStateError)
            self.result.invalid_revision = latest.id
            raise
        if is_caught_up and not status.refusal:
            await self._verify("current", current)
            self.result.outcome = "unchanged"
            return []

        # A state that is caught up gets the same revision again, in place of its refreshes.
        older = _revisions_since(revisions, status) if self.history and not is_caught_up else []
        if self.dry_run:
            await self._require_importable()
        copied = await self._copy_history(older, status.revision)
        after = copied[-1] if copied else status.revision
        await self._store(latest, current, after, is_latest=True)
        if not self.is_mirror:
            now = await to_thread(self.store.revisions, self.key)
            if not now or now[-1].id != latest.id:
                raise failed(_CHANGED)
            self._note_lock(await to_thread(self.store.lock, self.key))
        if not (self.is_mirror and self.earlier):  # a mirror warns only once
            location = self.result.location
            self.result.may_be_restamped = pulled.may_be_restamped(location, current.document)
        self.result.outcome = "imported"
        return [*copied, latest.id]

    async def _copy_history(self, revisions: list[Revision], after: str | None) -> list[str]:
        """Import old revisions after the revision `after`. Return the IDs of the usable ones."""
        copied = []
        is_verified = self.dry_run or not self.is_mirror
        for revision in revisions:
            try:
                file = await to_thread(self.read, revision, parse=is_verified)
                await self._store(revision, file, after, is_latest=False)
            except KilolockError as exc:
                is_refused = not is_verified and exc.code in (
                    "invalid_request",
                    "payload_too_large",
                )
                if not is_refused and not isinstance(exc, UnusableError):
                    raise
                self._reasons.append(exc.message)
                if not self.is_mirror:
                    problem = f"left out the version of {revision.written_at}: {exc}"
                    self.result.problems.append(problem)
                continue
            copied.append(revision.id)
            after = revision.id
        return copied

    async def _check_history(
        self, revisions: list[Revision], copied: list[str], *, exists: bool
    ) -> None:
        """Note the revisions that neither this run nor an earlier one has imported."""
        remarks = self.result.remarks
        imported = set(copied)
        if exists and any(revision.id not in imported for revision in revisions[:-1]):
            arguments = {"state": self.result.state}
            imported.update(decode(await self.client.call("imported_revisions", arguments)))

        missing = [revision for revision in revisions[:-1] if revision.id not in imported]
        if revisions and revisions[-1].hidden_history:
            remarks[Topic.MISSING_HISTORY] = revisions[-1].hidden_history
        elif missing:
            days = sorted({str(end.written_at.date()) for end in (missing[0], missing[-1])})
            detail = f"{count(len(missing), 'earlier version')} of {' to '.join(days)}"
            if self._reasons:
                detail += f" ({self._reasons[0]})"
            if not remarks.get(Topic.MISSING_HISTORY, "").startswith(detail):  # keeps the reason
                remarks[Topic.MISSING_HISTORY] = detail
        elif remarks.get(Topic.MISSING_HISTORY) == FORBIDDEN_HISTORY:
            del remarks[Topic.MISSING_HISTORY]
        # Otherwise an earlier remark stays: versions that have since expired are still missing.

    def _note_lock(self, lock: str | None) -> None:
        if lock is None:
            self.result.remarks.pop(Topic.LOCKED, None)
            return
        self.result.remarks[Topic.LOCKED] = lock
        if not self.is_mirror:
            raise failed(f"locked ({lock}); wait until Terraform has finished, and import again")

    async def _require_importable(self) -> None:
        """Raise the errors about permissions and locks that only a write would otherwise get."""
        await self.client.call("require_importable", {"state": self.result.state})

    async def _store(
        self, revision: Revision, file: StateFile, after: str | None, *, is_latest: bool
    ) -> None:
        if self.dry_run:
            self.result.versions += 1
            return

        origin = Origin(self.result.location, revision.id, revision.written_at, after, is_latest)
        options = {"source": "import", "slice": "", "force": "false"}
        options["migrated_from"] = msgspec.json.encode(origin).decode()
        written = decode(await self.client.write_state(self.result.state, file.document, options))
        self.result.outcome = "incomplete"  # until `_catch_up` has passed its last check
        if written["outcome"] == "written":
            self.result.versions += 1
        if file.fingerprint:
            await self._verify(written["version_id"], file)

    async def _verify(self, version: str, expected: StateFile) -> None:
        if (await self.pull(version)).fingerprint != expected.fingerprint:
            raise failed(f"verification failed: version {version} differs from the source")


def _revisions_since(revisions: list[Revision], status: MigrationStatus) -> list[Revision]:
    """Return the revisions between the last imported one and the latest."""
    since = status.written_at
    if since is None:
        return revisions[:-1]
    # In Azure, an ID repeats if the content returns.
    matches = [index for index, revision in enumerate(revisions) if revision.id == status.revision]
    for index in matches:
        if revisions[index].written_at >= since or index == matches[-1]:
            return revisions[index + 1 : -1]
    return [older for older in revisions[:-1] if older.written_at >= since]  # it has expired
