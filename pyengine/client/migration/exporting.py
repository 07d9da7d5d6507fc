"""kl migrate to: choose the file for each state, and write it to a bucket or a directory.

The old backend must find each state where it expects it. So a state goes to the file that maps to
its name, or to its origin. For a state without such a file, the store derives a key from its
*family*: the Terraform workspaces of the same root module.
"""

import asyncio
from collections import defaultdict
from contextlib import suppress
from dataclasses import replace

from pyengine import statefile
from pyengine.client.connections import ServerClient, decode
from pyengine.client.migration.batch import Batch, Files, full_name
from pyengine.client.migration.sources.store import (
    ListedFile,
    Revision,
    Store,
    family_of,
    split_name,
)
from pyengine.client.migration.transfer import (
    InvalidStateError,
    Transfer,
    TransferResult,
    failed,
    read_statuses,
)
from pyengine.errors import KilolockError


async def export_states(
    batch: Batch, store: Store, client: ServerClient, *, force: bool
) -> list[TransferResult]:
    """Export states. A state that has or had a file in the store is written to that file."""
    lock_holders = {
        row["name"]: row["locked_by"]
        for row in decode(await client.call("list_states", {}))
        if row["name"].startswith(tuple(batch.prefixes))
    }
    statuses = await read_statuses(client, lock_holders)
    origins = {name: status.origin for name, status in statuses.items() if status.origin}

    files = await asyncio.to_thread(_destinations, batch, store, list(lock_holders), origins)
    if not files:
        raise KilolockError("state_not_found", "no state matches; see kl list")

    async def export(key: str, result: TransferResult) -> None:
        # Not even with -force: the destination may be the source that this state lags behind.
        if holder := lock_holders[result.state]:
            raise failed(f"locked in Kilolock by {holder}; wait, or use kl unlock")
        await _export_state(Transfer(client, store, key, result, batch.dry_run), store, force=force)

    return await batch.run(files, export)


async def _export_state(transfer: Transfer, store: Store, *, force: bool) -> None:
    """Write the current version to the store, and read it back."""
    key, result = transfer.key, transfer.result
    if not force and (lock := await asyncio.to_thread(store.lock, key)):
        raise failed(f"locked ({lock}); to write anyway, add -force")

    document, expected = await transfer.pull("current")
    replaces, found = await asyncio.to_thread(_read_destination, transfer)
    if replaces and found == expected:
        repaired = await asyncio.to_thread(store.repair, key, replaces, dry_run=transfer.dry_run)
        result.outcome = "repaired" if repaired else "unchanged"
        if not transfer.dry_run:
            await _record_export(transfer, document)
        return
    if replaces and not force and not await _is_superseded(transfer, replaces):
        raise failed(
            "the destination differs, and may have changes that Kilolock lacks; to replace it,"
            " add -force"
        )

    if not transfer.dry_run:
        await asyncio.to_thread(store.write, key, document, replaces)
        _, written = await asyncio.to_thread(_read_destination, transfer)
        if written != expected:
            raise failed("verification failed: the destination differs from what was written")
        await _record_export(transfer, document)
    result.outcome = "exported"
    result.versions = 1


async def _is_superseded(transfer: Transfer, revision: Revision) -> bool:
    """Return whether the server knows the file as an earlier version of a state in use."""
    try:
        file = await asyncio.to_thread(transfer.read, revision)
    except InvalidStateError:
        return False
    document = await asyncio.to_thread(statefile.split, file.document, checks_forms=False)
    arguments: dict[str, object] = {
        "state": transfer.result.state,
        "serial": document.head.serial,
        "lineage": document.head.lineage,
    }
    if document.objects is None:
        arguments["rest"] = decode(document.head.rest)
    else:
        arguments["digests"] = [row.digest for row in document.objects.rows]

    return bool(decode(await transfer.client.call("supersedes_file", arguments)))


async def _record_export(transfer: Transfer, document: bytes) -> None:
    """Tell the server where the state went, so that it may later migrate back.

    An export needs only `state:read`. Without the record, the server is merely stricter with that
    migration.
    """
    head = (await asyncio.to_thread(statefile.split, document, checks_forms=False)).head
    result = transfer.result
    arguments = {"state": result.state, "location": result.location, "serial": head.serial}
    try:
        await transfer.client.call("record_export", arguments)
    except KilolockError as exc:
        if exc.code != "forbidden":
            raise


def _read_destination(transfer: Transfer) -> tuple[Revision | None, bytes | None]:
    """Return the current revision, and its fingerprint if it is a state."""
    revisions = transfer.store.revisions(transfer.key)
    if not revisions:
        return None, None
    with suppress(InvalidStateError):
        return revisions[-1], transfer.read(revisions[-1]).fingerprint
    return revisions[-1], None


def _destinations(batch: Batch, store: Store, names: list[str], origins: dict[str, str]) -> Files:
    """Return the file for each selected state. Several are a conflict."""
    families = _files_by_family(batch, origins)
    workspace_origins: dict[str, dict[str, str]] = defaultdict(dict)
    for name, origin in origins.items():
        _, workspace = split_name(name)
        workspace_origins[family_of(name)][workspace] = origin

    files = {}
    for name in filter(batch.is_selected, names):
        prefix, short_name = _split_prefix(batch, name)
        family = list(filter(batch.is_state, families[family_of(short_name)]))
        own_files = [entry for entry in family if full_name(prefix, entry.name) == name]
        entries = batch.prefer_present(own_files)
        if not entries:
            siblings = batch.prefer_present(family)
            keys = store.keys_for(short_name, siblings, workspace_origins[family_of(name)])
            entries = [ListedFile(key, short_name) for key in keys]
        entries = [entry for entry in entries if batch.is_selected(name, entry.key)]
        if entries:
            files[name] = entries
    return files


def _files_by_family(batch: Batch, origins: dict[str, str]) -> defaultdict[str, list[ListedFile]]:
    """Return the files that the store has or had, grouped by root module."""
    families = defaultdict(list)
    by_location = {}
    for entry in batch.store.find(origins.values()):
        if not entry.ignored_as and not entry.problem:
            families[family_of(entry.name)].append(entry)
            by_location[batch.store.location(entry.key)] = entry

    # An origin maps to another name if the import had another source or -prefix. Its file is then
    # also listed under the state's actual name.
    for name, origin in origins.items():
        prefix, short_name = _split_prefix(batch, name)
        if origin in by_location and full_name(prefix, by_location[origin].name) != name:
            families[family_of(short_name)].append(replace(by_location[origin], name=short_name))
    return families


def _split_prefix(batch: Batch, name: str) -> tuple[str, str]:
    """Return the longest -prefix that a state's name has, and the rest of the name."""
    prefix = max(filter(name.startswith, batch.prefixes), key=len)
    return prefix, name.removeprefix(prefix)
