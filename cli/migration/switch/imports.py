"""Where the s3 and local backends keep a state, and which state was imported from there."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from cli.client import ServerClient, decode
from cli.migration.store import STATE_FILE, state_url, workspace_key
from cli.migration.transfer import MigrationStatus, read_status, read_statuses

# The arguments that select a state, with their defaults.
ARGUMENTS: Final[Mapping[str, Mapping[str, str | None]]] = {
    "s3": {"bucket": None, "key": None, "workspace_key_prefix": "env:", "workspace": "default"},
    "local": {"path": STATE_FILE, "workspace_dir": f"{STATE_FILE}.d", "workspace": "default"},
}
_PLACEHOLDER: Final = "\0"


class LeftError(Exception):
    """A block cannot be rewritten safely. The message says why."""


@dataclass(frozen=True)
class SourceState:
    """A state of the s3 or local backend. A value of None is unknown.

    directory: the root module, in which relative paths begin.
    """

    backend: str
    directory: Path
    values: Mapping[str, str | None]

    @classmethod
    def of(cls, backend: str, directory: Path, given: Mapping[str, Any]) -> "SourceState":
        """Convert the arguments of a backend. A missing or null one has its default."""
        values = {
            name: default if given.get(name) is None else given[name]
            for name, default in ARGUMENTS[backend].items()
        }
        values["workspace"] = values["workspace"] or "default"
        known = {name: value if isinstance(value, str) else None for name, value in values.items()}
        return cls(backend, directory, known)

    @property
    def unknown(self) -> list[str]:
        """Return the names of the unknown arguments."""
        return [name for name, value in self.values.items() if value is None]

    @property
    def location(self) -> str:
        """Return the location as an import records it. All arguments must be known."""
        values = {name: value or "" for name, value in self.values.items()}
        workspace = values["workspace"]
        if self.backend == "s3":
            key = values["key"]
            if workspace != "default":
                key = workspace_key(values["workspace_key_prefix"], workspace, key)
            return f"s3://{values['bucket']}/{key}"
        if workspace == "default":
            return str((self.directory / values["path"]).resolve())
        return str((self.directory / values["workspace_dir"]).resolve() / workspace / STATE_FILE)

    def having(self, **values: str | None) -> "SourceState":
        """Return a copy with other values."""
        return SourceState(self.backend, self.directory, {**self.values, **values})


@dataclass(frozen=True)
class Imports:
    """The readable states of one server. names: the states that came from each location."""

    server: str
    statuses: Mapping[str, MigrationStatus]
    names: Mapping[str, Sequence[str]]

    @classmethod
    async def read(cls, client: ServerClient, server: str, prefixes: Sequence[str]) -> "Imports":
        """Read the import status of the states whose names have one of the prefixes."""
        states = [row["name"] for row in decode(await client.call("list_states", {}))]
        selected = [name for name in states if name.startswith(tuple(prefixes))]
        statuses, names = await read_statuses(client, selected), defaultdict(list)
        for name, status in statuses.items():
            if status.origin:
                statuses[name] = await read_status(client, name, status.origin)
                names[status.origin].append(name)
        return cls(server, statuses, dict(names))

    def state_at(self, location: str) -> str:
        """Return the state that was imported from a location. Raises LeftError."""
        names = self.names.get(location, ())
        if not names:
            raise LeftError(f"no state that you can read was imported from {location}")
        if len(names) > 1:
            raise LeftError(f"{location} was imported as {' and '.join(names)}; add -prefix")
        if not self.statuses[names[0]].is_latest:
            raise LeftError(f"the import of {names[0]} has not finished; run kl migrate from")
        return names[0]

    def url(self, location: str) -> str:
        """Return the address of the state from a location. Raises LeftError."""
        return state_url(self.server, self.state_at(location))

    def workspaces(self, source: SourceState) -> dict[str, str]:
        """Return the location of each imported workspace of a backend, the default one first."""
        default = source.having(workspace="default").location
        found = {"default": default} if default in self.names else {}
        before, _, after = source.having(workspace=_PLACEHOLDER).location.partition(_PLACEHOLDER)
        for location in self.names:
            if location.startswith(before) and location.endswith(after):
                name = location[len(before) : -len(after)]
                if name not in ("", "default") and "/" not in name:
                    found[name] = location
        return found

    def like(self, source: SourceState) -> Iterator[SourceState]:
        """Yield the arguments with which a backend of this type reads each imported state."""
        prefix = source.values.get("workspace_key_prefix")
        start = "env:/" if prefix is None else f"{prefix}/".lstrip("/")
        for location in self.names:
            if source.backend == "local" and not location.startswith("s3://"):
                yield SourceState.of("local", source.directory, {"path": location})
            elif source.backend == "s3" and location.startswith("s3://"):
                bucket, _, key = location.removeprefix("s3://").partition("/")
                base = source.having(bucket=bucket, workspace_key_prefix=start.rstrip("/"))
                workspace, _, rest = key.removeprefix(start).partition("/")
                if key.startswith(start) and rest:
                    yield base.having(key=rest, workspace=workspace)
                yield base.having(key=key, workspace="default")
