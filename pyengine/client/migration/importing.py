"""Import the new and changed states of a *source*: a bucket, a service or a directory.

kl migrate from is strict: whatever it leaves out fails the run. kl mirror takes what it can read,
and records the rest as remarks. Both can be repeated, and each run has four steps:

1. List the source, and pair its files with the earlier imports by their origin.
2. Report the *missing* states, whose files are gone. With -delete-missing, delete them.
3. Import the other files; see `state_import`.
4. Record the remarks, and the revisions that the next run need not download.
"""

from asyncio import to_thread
from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from itertools import count
from typing import Final

from pyengine.client.connections import ServerClient, decode
from pyengine.client.migration.batch import Batch, Files, full_name
from pyengine.client.migration.copies import probably_abandoned, read_copies
from pyengine.client.migration.records import Import, read_imports, record_comparisons
from pyengine.client.migration.remarks import (
    LEFT_OUT,
    Remark,
    Topic,
    read_remarks,
    replace_remarks,
)
from pyengine.client.migration.sources.store import (
    ListedFile,
    Presence,
    UnusableError,
    has_backup_suffix,
)
from pyengine.client.migration.state_import import StateImport
from pyengine.client.migration.transfer import TransferResult
from pyengine.client.text import escaped
from pyengine.errors import KilolockError
from pyengine.settings.state_url import environment_prefix
from pyengine.text.wording import listed

# These remarks stay until a run has looked for their cause again.
_LASTING: Final = (Topic.LOCKED, Topic.MISSING_HISTORY, Topic.COPY, Topic.UNLINKED)
_UNREADABLE: Final = "archived or forbidden, and not named like a state"
_DELETED_EARLIER: Final = "it was deleted before the first mirror, so none of its versions is here"
_UNLINKED: Final = (
    "it reads a state that is encrypted or not imported, so the secrets from there are not masked;"
    " see the view unlinked_reads"
)


@dataclass
class Importer:
    """One import of a bucket or a directory."""

    batch: Batch
    # Also import the earlier versions of objects.
    history: bool
    # Delete the states that have left the source, unless they are in use in Kilolock.
    delete_missing: bool
    is_mirror: bool = False

    # No mirror of this source has finished before.
    is_first: bool = field(init=False, default=False)
    # The remarks of this run, and those of them that the last run did not have.
    remarks: list[Remark] = field(init=False, default_factory=list)
    news: list[Remark] = field(init=False, default_factory=list)
    # Failures that belong to no single state.
    errors: list[str] = field(init=False, default_factory=list)

    _imports: dict[str, Import] = field(init=False, default_factory=dict)
    # The stored remarks of all sources, by `Remark.key`.
    _stored: dict[tuple[str, str, str], Remark] = field(init=False, default_factory=dict)

    @property
    def source(self) -> str:
        """Return the location and -prefix, which identify the runs of one import."""
        option = f" -prefix {self._prefix.rstrip('/')}" if self._prefix else ""
        return escaped(self.batch.store.url + option)

    async def run(self, client: ServerClient) -> list[TransferResult]:
        """Import the selected states, and report those that have left the source."""
        self._imports = await read_imports(client, self._prefix)
        stored = await read_remarks(client)
        self._stored = {remark.key: remark for remark in stored}
        has_run = any(
            earlier.mirror for earlier in self._imports.values() if self._is_here(earlier)
        )
        has_only_remarks = not self._imports and any(old.source == self.source for old in stored)
        self.is_first = not has_run and not has_only_remarks

        files, missing = await to_thread(self._classify_files)
        results = await self._transfer(client, files, missing)
        has_changed = any(result.versions or result.outcome == "removed" for result in results)
        if self.is_mirror and (has_changed or self.is_first) and not self.batch.dry_run:
            await self._review_contents(client, results)
        for result in results:
            self._add_remarks(result)
        self.news = [remark for remark in self.remarks if remark.key not in self._stored]

        if not self.batch.dry_run:
            self.errors = await replace_remarks(client, self._superseded(results), self.remarks)
            await record_comparisons(
                client, results, self.source if self.is_mirror else None, self.batch
            )
        if not results:
            raise self._nothing_found({})
        if self.is_mirror and _has_read_nothing(results):
            self.errors.append(
                f"no state below {escaped(self.batch.store.url)} could be imported; for the"
                " causes, see the view source_findings"
            )
        return sorted(results, key=lambda result: result.state)

    @property
    def _prefix(self) -> str:
        """Return the start of the imported states' names. The last -prefix option wins."""
        return self.batch.prefixes[-1]

    def _is_here(self, earlier: Import) -> bool:
        return earlier.mirror == self.source or earlier.origin.startswith(
            f"{self.batch.store.url}/"
        )

    def _earlier(self, state: str, origin: str) -> Import | None:
        """Return the earlier import of a file under a name."""
        earlier = self._imports.get(state)
        return earlier if earlier and earlier.origin == origin else None

    async def _transfer(
        self, client: ServerClient, files: Files, missing: Files
    ) -> list[TransferResult]:
        numbers = count(1)  # across both runs of the batch
        total = len(files) + len(missing)
        batch = replace(
            self.batch,
            progress=lambda result, *_: self.batch.progress(result, next(numbers), total),
        )

        def begin(key: str, result: TransferResult) -> StateImport:
            result.remarks = self._lasting_remarks(result)
            earlier = self._earlier(result.state, result.location)
            return StateImport(
                client,
                batch.store,
                key,
                result,
                batch.dry_run,
                self.is_mirror,
                self.history,
                earlier,
            )

        # First, because a renamed file may need the name of the state that it has left behind.
        results = await batch.run(
            missing,
            lambda key, result: begin(key, result).handle_missing(delete=self.delete_missing),
        )
        removed = {result.state for result in results if result.outcome == "removed"}
        possibly_locked = {
            entry.key for entries in files.values() for entry in entries if entry.may_be_locked
        }

        async def import_state(key: str, result: TransferResult) -> None:
            result.may_be_locked = key in possibly_locked
            stored = (self._stored.get((result.state, result.location, why)) for why in LEFT_OUT)
            known = next(filter(None, stored), None)
            if self.is_mirror and known and known.revision:
                is_still_invalid = await to_thread(batch.store.is_listed_as, key, known.revision)
                if is_still_invalid:
                    result.invalid_revision = known.revision
                    result.is_empty = known.cause == Topic.NOT_RECOGNIZED
                    raise UnusableError(known.detail)
            await begin(key, result).run(is_new=result.state in removed)

        return results + await batch.run(files, import_state)

    def _lasting_remarks(self, result: TransferResult) -> dict[str, str]:
        stored = (self._stored.get((result.state, result.location, cause)) for cause in _LASTING)
        return {
            remark.cause: remark.detail
            for remark in stored
            if remark and remark.detail != _DELETED_EARLIER
        }

    async def _review_contents(self, client: ServerClient, results: list[TransferResult]) -> None:
        """Find the copies and the unlinked readers. This reads all imported resources."""
        copies = {copy.state: copy for copy in probably_abandoned(await read_copies(client))}
        reads = decode(await client.call("external_state_reads", {}))
        unlinked = {row["state"] for row in reads if row["linked"] is False}
        for result in results:
            if not result.revision and not result.is_missing:
                continue
            result.remarks.pop(Topic.COPY, None)
            result.remarks.pop(Topic.UNLINKED, None)
            if result.state in copies:
                result.remarks[Topic.COPY] = copies[result.state].advice()
            if result.state in unlinked:
                result.remarks[Topic.UNLINKED] = _UNLINKED

    def _add_remarks(self, result: TransferResult) -> None:
        """Collect a result's remarks. For a mirror, a new file that is unusable is no problem."""
        if result.outcome == "removed":
            result.remarks.clear()
        elif result.is_missing:
            advice = "it stays. To delete it, add -delete-missing"
            kept = result.kept_because
            result.remarks[Topic.LEFT] = f"it stays, because {kept}" if kept else advice
        elif result.problems and not result.revision:
            is_imported = self._earlier(result.state, result.location) is not None
            left_out = Topic.NOT_RECOGNIZED if result.is_empty else Topic.NOT_IMPORTED
            cause = Topic.NOT_UPDATED if is_imported else left_out
            # The file was not compared, so nothing that was known about it has ended.
            result.remarks = self._lasting_remarks(result) | result.remarks
            if not is_imported and not result.versions:
                result.remarks.clear()
            was_recorded = any(
                (result.state, result.location, why) in self._stored for why in (cause, *LEFT_OUT)
            )
            if self.is_mirror or was_recorded:
                result.remarks[cause] = result.problems[-1]
            if self.is_mirror and result.is_unusable and not is_imported:
                result.problems.clear()
        for name, detail in result.remarks.items():
            revision = result.invalid_revision if name in LEFT_OUT else None
            self.remarks.append(
                Remark(result.state, result.location, name, escaped(detail), self.source, revision)
            )

    def _superseded(self, results: list[TransferResult]) -> list[Remark]:
        """Return the stored remarks that this run would have repeated if they still held."""
        examined = {(result.state, result.location) for result in results}
        examined |= {(remark.state, remark.origin) for remark in self.remarks}
        imported = {result.location for result in results if result.revision}

        def is_superseded(remark: Remark) -> bool:
            if (remark.state, remark.origin) in examined:
                return True
            if remark.cause in LEFT_OUT and remark.origin in imported:
                return True  # it now has another name
            if remark.source != self.source or self._earlier(remark.state, remark.origin):
                return False
            key = remark.origin.removeprefix(self.batch.store.location("").rstrip("/") + "/")
            # A file that only -only leaves out may belong to another schedule.
            is_excluded = self.batch.is_excluded(remark.state, key)
            is_gone = (
                self.batch.is_selected(remark.state, key) and remark.detail != _DELETED_EARLIER
            )
            return is_excluded or is_gone or remark.cause == Topic.NOT_LISTED

        return list(filter(is_superseded, self._stored.values()))

    def _classify_files(self) -> tuple[Files, Files]:
        """List the source. Return the files to import, and the imported ones that are gone."""
        batch = self.batch
        earlier_names = self._names_by_origin(self._imports)
        entries = self._list(earlier_names)
        files: Files = {}
        missing: Files = {}
        for entry in entries:
            earlier = earlier_names.get(self._origin(entry), [])
            name = full_name(self._prefix, entry.name)
            if earlier and name not in earlier:  # a file keeps the name of its first import
                name = min(earlier)
            if entry.presence is Presence.REFUSED:
                self._note(name, entry, Topic.NOT_LISTED, entry.problem)
            elif entry.ignored_as or not batch.is_selected(name, entry.key):
                self._ignore(name, entry)
            elif earlier and entry.presence is not Presence.PRESENT:
                missing[name] = [entry]
            elif self.is_mirror and entry.presence is Presence.DELETED:
                self._note(name, entry, Topic.MISSING_HISTORY, _DELETED_EARLIER)
            elif (is_state := batch.is_state(entry)) is False:
                batch.ignored["other"] += 1
            elif self.is_mirror and is_state is None:
                self._note(name, entry, Topic.NOT_RECOGNIZED, _UNREADABLE)
            else:
                files.setdefault(name, []).append(entry)

        if missing and not self._is_credible(entries):
            raise self._nothing_found(missing)
        return {name: self._choose(name, found) for name, found in files.items()}, missing

    def _choose(self, name: str, entries: list[ListedFile]) -> list[ListedFile]:
        """Return the files for a name. In a mirror, an imported file wins over new ones."""
        if not self.is_mirror:
            return self.batch.prefer_present(entries)
        imported = [entry for entry in entries if self._earlier(name, self._origin(entry))]
        for entry in entries:
            if imported and entry not in imported:
                detail = (
                    f"{imported[0].key} has its name; use -prefix or -exclude. If the state has"
                    f" moved here, -exclude its old key and run kl delete {name}"
                )
                self._note(name, entry, Topic.NOT_IMPORTED, detail)
        return imported or entries

    def _note(self, name: str, entry: ListedFile, cause: Topic, detail: str) -> None:
        """Add a remark about a file that is not transferred."""
        origin = self._origin(entry)
        self.remarks.append(Remark(escaped(name), origin, cause, escaped(detail), self.source))

    def _ignore(self, name: str, entry: ListedFile) -> None:
        """Count a file that a rule or an option leaves out. A mirror names some of them."""
        batch = self.batch
        if entry.presence is not Presence.UNLISTED:
            batch.ignored[entry.ignored_as or "excluded"] += 1
        if not self.is_mirror:
            return
        if batch.is_excluded(name, entry.key):
            self._note_excluded(name, entry)
        elif entry.ignored_as == "backup" and batch.is_selected(name, entry.key):
            self._note(name, entry, Topic.BACKUP, "left out because of its suffix")

    def _note_excluded(self, name: str, entry: ListedFile) -> None:
        """Record that this mirror has given up a state, so that nothing waits for its update."""
        earlier = self._earlier(name, self._origin(entry))
        if earlier is None or earlier.mirror != self.source:
            return
        self._note(name, entry, Topic.EXCLUDED, "it stays, but the mirror no longer updates it")
        for cause in _LASTING:
            remark = self._stored.get((name, earlier.origin, cause))
            if remark and cause != Topic.LOCKED:
                self.remarks.append(remark)

    def _list(self, origins: Collection[str]) -> list[ListedFile]:
        """Return the files of the source, and the origins in it that no file has any more.

        Such an origin is DELETED if it has an S3 delete marker, and otherwise UNLISTED.
        """
        entries = list(self.batch.store.find(origins))
        if self.is_mirror:
            keys = {entry.key for entry in entries}
            for index, entry in enumerate(entries):
                if has_backup_suffix(entry.key, keys) and self._origin(entry) not in origins:
                    entries[index] = replace(entry, ignored_as="backup")
        # The store does not recognize an origin in which a control character is escaped.
        present = {self._origin(entry) for entry in entries if entry.presence is Presence.PRESENT}
        return [
            entry
            for entry in entries
            if entry.presence is Presence.PRESENT or self._origin(entry) not in present
        ]

    def _origin(self, entry: ListedFile) -> str:
        return escaped(self.batch.store.location(entry.key))

    def _names_by_origin(self, imports: dict[str, Import]) -> dict[str, list[str]]:
        """Return the states from each location, without those of other Kilolock environments."""
        names = defaultdict(list)
        for name, earlier in imports.items():
            if not environment_prefix(name.removeprefix(self._prefix)):
                names[earlier.origin].append(name)
        return names

    def _is_credible(self, entries: list[ListedFile]) -> bool:
        """Return whether a listing can be trusted to show that states are gone.

        A listing without any state more likely comes from a wrong endpoint or an unmounted disk. S3
        delete markers alone are enough to report the states, but not to delete all of them.
        """
        for entry in entries:
            if entry.presence is Presence.DELETED and not self.delete_missing:
                return True
            if (
                entry.presence is Presence.PRESENT
                and not (entry.ignored_as or entry.problem)
                and self.batch.is_state(entry)
            ):
                return True
        return False

    def _nothing_found(self, missing: Files) -> KilolockError:
        message = (
            f"no state files match below {self.batch.store.url}; name a directory or a key"
            " prefix, and check -only and -exclude"
        )
        unread = [found.origin for found in self.remarks if found.cause == Topic.NOT_RECOGNIZED]
        if unread:
            message += f". These files are archived or forbidden: {listed(unread)}"
        if missing:
            message += f". The earlier imports stay: {listed(sorted(missing))}"
        return KilolockError("state_not_found", message)


def _has_read_nothing(results: list[TransferResult]) -> bool:
    """Return whether a source is as good as unreachable, as for a role that may only list it."""
    if any(result.revision or result.problems or result.is_missing for result in results):
        return False
    return any(result.is_unusable and not result.invalid_revision for result in results)
