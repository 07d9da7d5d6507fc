"""The server's records of imported states, and the search for those that a backend names.

`kl migrate switch` contacts no bucket. It identifies a state by its origin. The server finds the
states of a complete backend configuration.

A state may also come from a *bucket copy*, a directory into which the user has downloaded the
bucket. Its origin is a path such as /tmp/acme/app/default.tfstate. That path ends with the object's
name, and only the directories above it hint at the bucket. `Imports.copies` are something else:
duplicate states, as `terraform init -migrate-state` leaves behind.

A backend argument is *unknown*, with the value None, if kl cannot read it, for example because it
is left to -backend-config. The search then tries to infer it from the origins.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.connections import ServerClient, decode
from pyengine.client.migration import remarks
from pyengine.client.migration.copies import read_copies
from pyengine.client.migration.records import BackendState
from pyengine.client.migration.sources.store import state_url
from pyengine.client.migration.switch.patterns import splits
from pyengine.client.migration.switch.sources import (
    BUCKETS,
    KEYS,
    SCHEMES,
    SourceState,
    location_of,
)
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.client.migration.transfer import MigrationStatus, read_status, read_statuses
from pyengine.errors import KilolockError

# A private-use character. `_origin_regex` puts it around the name of each unknown argument.
_MARK: Final = "\ue000"

LookUp = Callable[[str, tuple[tuple[str, str | None], ...]], list[BackendState]]


@dataclass(frozen=True)
class Match:
    """An import that a backend can name."""

    # The location that it was imported from.
    origin: str
    # The backend arguments that name it.
    source: SourceState
    # Its bucket, or the directory that is the copy of its bucket.
    bucket_path: str

    @property
    def workspace(self) -> str:
        """Return the Terraform workspace."""
        return self.source.values["workspace"] or ""

    def bucket_names(self, argument: str) -> list[str]:
        """Return the last segments of `bucket_path`, which may be a bucket argument's value.

        An azurerm storage account may be one level higher, above its container.
        """
        depth = 2 if argument == "storage_account_name" else 1
        return self.bucket_path.split("/")[-depth:]

    def splits(self, argument: str, pattern: str, known: Mapping[str, str]) -> list[dict[str, str]]:
        """Return each way to fill a pattern such as {app}-{env} so that it spells an argument."""
        value = self.source.values[argument]
        # The bucket of a copy shows only in its path.
        texts = self.bucket_names(argument) if value is None else [value]
        for text in texts:
            if found := list(splits(pattern, text, known)):
                return found
        return []

    def has_workspace_at(self, origin: str) -> bool:
        """Return whether a location is that of another workspace of the same backend."""
        default = self.source.having(workspace="default")
        in_copy = self.bucket_path.startswith("/")
        return origin != self.origin and any(
            _origin_regex(source, {}, in_copy=in_copy).fullmatch(location_of(origin))
            for source in (default, default.having(workspace=None))
        )

    def is_in_bucket(self, arguments: Mapping[str, str | None]) -> bool:
        """Return whether the origin shows that the state came from the arguments' bucket."""
        names = filter(arguments.get, BUCKETS[self.source.backend])
        return all(arguments[name] in self.bucket_names(name) for name in names)


class Imports:
    """The readable states of one server."""

    def __init__(
        self,
        server: str,
        statuses: Mapping[str, MigrationStatus],
        reads: Sequence[Mapping[str, Any]],
    ) -> None:
        self.server = server
        self.statuses = statuses
        # The rows of kl.external_state_reads: the terraform_remote_state blocks in the states that
        # read another backend.
        self.reads = reads
        # The buckets that the repository's backend blocks name, by backend. roots.py adds them.
        self.buckets: dict[str, set[tuple[str, ...]]] = defaultdict(set)
        # Reads the imports again without -prefix, if that option was given.
        self.read_all: Callable[[], Imports] | None = None
        # Calls kl.backend_states with a backend and the pairs of its arguments.
        self.look_up: LookUp = lambda _backend, _arguments: []
        # The remarks of the last imports. Some keep a root module from switching.
        self.remarks: list[remarks.Remark] = []
        # The managed resources of the state from each origin, unless it is encrypted.
        self.resources: dict[str, set[Node]] = {}
        # For each origin, the origins of the states that manage the same objects, with itself.
        self.copies: dict[str, set[str]] = defaultdict(set)
        # The origins of the copies that were last written before the state that they copy.
        self.older_copies: set[str] = set()
        # The current serial of the state from each origin.
        self.serials: dict[str, object] = {}
        # The states that came from each origin: several, if it was imported with several prefixes.
        names = defaultdict(list)
        for name, status in statuses.items():
            if status.origin:
                names[status.origin].append(name)
        self.states_by_origin = dict(names)

    @classmethod
    async def read(cls, client: ServerClient, server: str, prefixes: Sequence[str]) -> "Imports":
        """Read the import status of the states whose names have one of the prefixes."""
        states = [row["name"] for row in decode(await client.call("list_states", {}))]
        selected = [name for name in states if name.startswith(tuple(prefixes))]
        statuses = await read_statuses(client, selected)
        for name, status in statuses.items():
            if status.origin:
                # The server compares a state with its import only when it is given the origin.
                statuses[name] = await read_status(client, name, status.origin)
        return cls(server, statuses, decode(await client.call("external_state_reads", {})))

    async def read_contents(self, client: ServerClient) -> None:
        """Fill in `resources`, `serials`, `copies` and `remarks`."""
        for remark in await remarks.read_remarks(client):
            # A state that is already written in Kilolock no longer depends on its source.
            if remark.origin not in self.written_in_kilolock:
                self.remarks.append(remark)
        serials = {
            row["name"]: row["serial"] for row in decode(await client.call("list_states", {}))
        }
        for origin, names in self.states_by_origin.items():
            self.serials[origin] = serials.get(names[0])
            try:
                rows = decode(await client.call("list_resources", {"state": names[0]}))
            except KilolockError as exc:
                if exc.code == "unsupported_capability":  # OpenTofu has encrypted it
                    continue
                raise
            nodes = {node_of(row["address"]) for row in rows}
            self.resources[origin] = {node for node in nodes if node.kind == "resource"}

        # Of three equal states, the server does not list every pair, so the pairs are merged.
        for copy in await read_copies(client):
            copy_origin = self.origin_of(copy.state)
            original_origin = self.origin_of(copy.copy_of)
            group = (
                {copy_origin, original_origin}
                | self.copies[copy_origin]
                | self.copies[original_origin]
            )
            self.copies.update(dict.fromkeys(group, group))
            if copy.is_older:
                self.older_copies.add(copy_origin)

    @cached_property
    def written_in_kilolock(self) -> set[str]:
        """Return the origins of the states that were written since their import.

        Some root module already uses such a state in Kilolock. A write by a refresh does not count,
        because it is no evidence of that.
        """
        origins = set()
        for status in self.statuses.values():
            # The server would refuse another import from the same origin if the state has advanced.
            has_advanced = status.refusal and not status.only_refreshed
            if status.origin and has_advanced:
                origins.add(status.origin)
        return origins

    def state_at(self, origin: str) -> str:
        """Return the state that was imported from a location. Raises CannotSwitchError."""
        names = self.states_by_origin.get(origin, ())
        if not names:
            reason = f"no state that you can read was imported from {origin}"
            raise CannotSwitchError(reason, Cause.NOT_IMPORTED)
        if len(names) > 1:
            reason = f"{origin} was imported as {' and '.join(names)}; add -prefix"
            raise CannotSwitchError(reason, Cause.AMBIGUOUS)
        if not self.statuses[names[0]].is_latest:
            reason = f"the import of {names[0]} has not finished; run kl migrate from"
            raise CannotSwitchError(reason, Cause.NOT_IMPORTED)
        return names[0]

    def url(self, origin: str) -> str:
        """Return the address of the state from a location. Raises CannotSwitchError."""
        return state_url(self.server, self.state_at(origin))

    def is_empty(self, origin: str) -> bool:
        """Return whether the state from a location has no resources and no outputs."""
        return all(self.statuses[name].is_empty for name in self.states_by_origin[origin])

    def is_nested(self, match: Match) -> bool:
        """Return whether a match in a bucket copy may be only the end of a longer key.

        A state's name has the directories below the one that was imported. If more of them precede
        the key than the bucket accounts for, the real key probably begins higher up. For example,
        the gcs prefix "app" matches the state acme/team/app, whose prefix is probably "team/app".
        """
        depth = len(BUCKETS[match.source.backend]) + 1
        directories = "/".join(match.bucket_path.split("/")[-depth:])
        names = self.states_by_origin[match.origin] if match.bucket_path.startswith("/") else ()
        return any(f"/{directories}/" in f"/{name.partition('@')[0]}/" for name in names)

    def origin_of(self, state: str) -> str:
        """Return the old location of a state, or its name if it was not imported."""
        status = self.statuses.get(state)
        return status.origin if status and status.origin else state

    def has_bucket(self, backend: str, name: str) -> bool:
        """Return whether anything was imported from a bucket, or from a copy with its name."""
        return (backend, name) in self._buckets or (backend != "s3" and name in self._directories)

    def knows_bucket_of(self, source: SourceState) -> bool:
        """Return whether an import of a state would show where it came from."""
        is_local = source.backend == "local"
        return is_local or any(self.has_bucket(source.backend, name) for name in source.buckets)

    def locate(self, source: SourceState) -> str:
        """Return the origin that an import of a state has. All arguments must be known."""
        found = (
            [match.origin for match in self.matching(source)] if source.backend != "local" else []
        )
        return found[0] if len(found) == 1 else source.location

    def matching(
        self, source: SourceState, patterns: Mapping[str, str] | None = None
    ) -> Iterator[Match]:
        """Yield the imports that a backend names with some values of its unknown arguments.

        `patterns` restricts those values, with a regular expression by argument name.
        """
        if source.backend == "local" and "path" in source.unknown:
            return  # many paths name one file
        yield from self._look_up(source) or self._search(source, patterns or {})

    def _look_up(self, source: SourceState) -> list[Match]:
        """Return the server's matches, if nothing but the workspace is unknown."""
        if source.backend == "local" or set(source.unknown) - {"workspace"}:
            return []
        rows = self.look_up(source.backend, tuple(source.having(workspace=None).values.items()))
        matches = {}
        for row in sorted(rows, key=lambda row: (row.workspace != "default", row.origin)):
            is_wanted = source.values["workspace"] in (None, row.workspace)
            if is_wanted and row.origin in self.states_by_origin:
                filled = source.having(workspace=row.workspace)
                bucket = "/".join(filled.buckets)
                if row.origin.startswith("/"):
                    bucket = row.origin.removesuffix(f"/{filled.name}")
                matches[row.origin] = Match(row.origin, filled, bucket)
        return list(matches.values())

    def _search(self, source: SourceState, patterns: Mapping[str, str]) -> Iterator[Match]:
        """Compare all origins with a partial location, or with a copy under another name."""
        if "workspace" in source.unknown:
            # The default workspace's location has another form, so it needs a search of its own.
            yield from self._search(source.having(workspace="default"), patterns)

        for_urls = _origin_regex(source, patterns, in_copy=False)
        for_files = _origin_regex(source, patterns, in_copy=source.may_be_copied)
        for origin, location in self._locations.items():
            found = (for_files if origin.startswith("/") else for_urls).fullmatch(location)
            if found is None:
                continue
            values = found.groupdict()
            bucket_copy = values.pop("bucket_copy", None)
            if values.get("workspace") == "default" or "/" in values.get("workspace", ""):
                continue
            filled = source.having(**values)
            match = Match(origin, filled, bucket_copy or "/".join(filled.buckets))
            if bucket_copy is None or self._may_be_bucket_copy(match):
                yield match

    def _may_be_bucket_copy(self, match: Match) -> bool:
        """Return whether the directory above a matching key may be a copy of the backend's bucket.

        The directory must have the bucket's name, unless no other bucket could be meant.
        """
        source = match.source
        directory_name = Path(match.bucket_path).name
        bucket = source.values[BUCKETS[source.backend][-1]]  # for azurerm, the container
        # Without a prefix, the name default.tfstate would fit every state of a gcs bucket.
        has_prefix = source.values.get("prefix") != ""
        if bucket == directory_name or (bucket is None and has_prefix):
            return match.is_in_bucket(source.values)

        is_only_bucket = self.buckets[source.backend] == {tuple(source.buckets)}
        # A directory below the imported one is in the state's name, and may be another bucket.
        states = self.states_by_origin[match.origin]
        is_top = not any(directory_name in state.split("/")[:-1] for state in states)
        return has_prefix and is_only_bucket and is_top and bucket not in self._directories

    @cached_property
    def _locations(self) -> dict[str, str]:
        return {origin: location_of(origin) for origin in sorted(self.states_by_origin)}

    @cached_property
    def _buckets(self) -> set[tuple[str, str]]:
        """Return each backend with the buckets, accounts and containers that were imported."""
        found: set[tuple[str, str]] = set()
        for backend, scheme in SCHEMES.items():
            for location in self._locations.values():
                if location.startswith(scheme):
                    names = location.removeprefix(scheme).split("/")[: len(BUCKETS[backend])]
                    found.update((backend, name) for name in names)
        return found

    @cached_property
    def _directories(self) -> set[str]:
        """Return the name of every directory in the paths of the imported files."""
        names: set[str] = set()
        for origin in self.states_by_origin:
            if origin.startswith("/"):
                names.update(origin.split("/")[1:-1])
        return names


def _origin_regex(
    source: SourceState, patterns: Mapping[str, str], *, in_copy: bool
) -> re.Pattern[str]:
    """Return a regular expression for a state's origin, with a group for each unknown argument."""
    # Only SourceState knows how arguments form a location, so it spells one with marked names.
    marked = source.having(**{name: f"{_MARK}{name}{_MARK}" for name in source.unknown})
    location = marked.name if in_copy else marked.location

    # Every second piece is an argument's name. By default, only the key may contain slashes.
    pieces = re.escape(location).split(_MARK)
    regexes = {KEYS[source.backend]: ".+", **patterns}
    pieces[1::2] = [f"(?P<{name}>{regexes.get(name, '[^/]+')})" for name in pieces[1::2]]

    start = "(?P<bucket_copy>/.*)/" if in_copy else ""
    return re.compile(start + "".join(pieces))
