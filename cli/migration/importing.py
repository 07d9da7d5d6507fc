"""kl migrate from: import the new and changed states of a *source*, a bucket or a directory.

The command can be repeated, which keeps Kilolock a mirror of the source. Each run has four steps:

1. List the source, and pair its files with the earlier imports by their *origin*, the location that
   each state was imported from.
2. Report the *missing* states, whose files are gone. With -delete-missing, delete them.
3. Import the other files; see `transfer`.
4. Record the revisions that were compared, so that the next run need not download them.
"""

from asyncio import to_thread
from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass

from cli.client import ServerClient
from cli.migration.batch import Batch, Files, full_name
from cli.migration.mirror import Import, read_imports, record_comparisons
from cli.migration.store import Entry, Presence
from cli.migration.transfer import Transfer, TransferResult
from cli.output import escaped, shorten
from pyengine.errors import KilolockError
from pyengine.state_url import environment_prefix


@dataclass(frozen=True)
class Importer:
    """One import of a bucket or a directory."""

    batch: Batch
    # Also import the earlier versions of S3 objects.
    history: bool
    # Delete the states that have left the source, unless they are in use in Kilolock.
    delete_missing: bool

    async def run(self, client: ServerClient) -> list[TransferResult]:
        """Import the selected states, and report those that have left the source."""
        batch = self.batch
        imports = await read_imports(client, self._prefix)
        files, missing = await to_thread(self._classify_files, imports)

        # First, because a renamed file may need the name of the state that it has left behind.
        results = await batch.run(
            client, missing, lambda transfer: transfer.handle_missing(delete=self.delete_missing)
        )
        removed = {result.state for result in results if result.outcome == "removed"}

        async def import_state(transfer: Transfer) -> None:
            result = transfer.result
            earlier = imports.get(result.state)
            is_same_file = earlier is not None and earlier.origin == result.location
            await transfer.import_state(
                history=self.history,
                verified=earlier.verified_revision if earlier and is_same_file else None,
                is_new=result.state in removed,
            )

        results += await batch.run(client, files, import_state)
        if not batch.dry_run:
            await record_comparisons(client, results)
        return sorted(results, key=lambda result: result.state)

    @property
    def _prefix(self) -> str:
        """Return the start of the imported states' names. The last -prefix option wins."""
        return self.batch.prefixes[-1]

    def _classify_files(self, imports: dict[str, Import]) -> tuple[Files, Files]:
        """List the source. Return the files to import, and the imported ones that are gone."""
        batch = self.batch
        earlier_names = self._names_by_origin(imports)
        entries = self._list(earlier_names)
        files: Files = {}
        missing: Files = {}
        for entry in entries:
            earlier = earlier_names.get(self._origin(entry), [])
            name = full_name(self._prefix, entry.name)
            if earlier and name not in earlier:  # a file keeps the name of its first import
                name = min(earlier)
            if entry.ignored_as or not batch.is_selected(name, entry.key):
                if entry.presence is not Presence.UNLISTED:
                    batch.ignored[entry.ignored_as or "excluded"] += 1
            elif earlier and entry.presence is not Presence.PRESENT:
                missing[name] = [entry]
            elif batch.is_state(entry):
                files.setdefault(name, []).append(entry)
            else:
                batch.ignored["other"] += 1

        if not files and not missing:
            raise self._nothing_found(missing)
        if missing and not self._is_credible(entries):
            raise self._nothing_found(missing)
        return {name: batch.prefer_present(found) for name, found in files.items()}, missing

    def _list(self, origins: Collection[str]) -> list[Entry]:
        """Return the files of the source, and the origins in it that no file has any more.

        Such an origin is DELETED if it has an S3 delete marker, and otherwise UNLISTED.
        """
        entries = list(self.batch.store.find(origins))
        # The store does not recognize an origin in which a control character is escaped.
        present = {self._origin(entry) for entry in entries if entry.presence is Presence.PRESENT}
        return [
            entry
            for entry in entries
            if entry.presence is Presence.PRESENT or self._origin(entry) not in present
        ]

    def _origin(self, entry: Entry) -> str:
        return escaped(self.batch.store.location(entry.key))

    def _names_by_origin(self, imports: dict[str, Import]) -> dict[str, list[str]]:
        """Return the states from each location, without those of other Kilolock environments."""
        names = defaultdict(list)
        for name, earlier in imports.items():
            if not environment_prefix(name.removeprefix(self._prefix)):
                names[earlier.origin].append(name)
        return names

    def _is_credible(self, entries: list[Entry]) -> bool:
        """Return whether a listing can be trusted to show that states are gone.

        A listing without any state more likely comes from a wrong endpoint or an unmounted disk. S3
        delete markers alone are enough to report the states, but not to delete all of them.
        """
        for entry in entries:
            if entry.presence is Presence.DELETED and not self.delete_missing:
                return True
            if (
                entry.presence is Presence.PRESENT
                and not entry.ignored_as
                and self.batch.is_state(entry)
            ):
                return True
        return False

    def _nothing_found(self, missing: Files) -> KilolockError:
        message = (
            f"no state files match below {self.batch.store.location('')}; name a directory or a key"
            " prefix, and check -only and -exclude"
        )
        if missing:
            message += f". The earlier imports stay: {shorten(sorted(missing))}"
        return KilolockError("state_not_found", message)
