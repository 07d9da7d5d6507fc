"""The server's records of earlier imports, which make a repeated import a mirror.

A run records the revision of each source that it has verified. The next run downloads nothing for
a state whose source is listed with that revision. An interrupted run records nothing, so the next
one verifies its states again.

A listing does not show the locks in DynamoDB. So with -dynamodb-table, an unchanged state still
costs a request to each lock table.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

import msgspec

from pyengine.client.connections import ServerClient
from pyengine.client.migration.batch import Batch
from pyengine.client.migration.transfer import TransferResult
from pyengine.errors import KilolockError
from pyengine.settings.state_url import environment_prefix


class Import(msgspec.Struct, frozen=True):
    """A row of kl.list_imports."""

    name: str
    # The URL or the path that the state was imported from.
    origin: str
    # The version of that file which the state is known to equal.
    verified_revision: str | None = None
    # Terraform still uses the source: only refreshes have touched the state since its import.
    is_mirrored: bool = False
    # The source of the kl mirror that made the last comparison.
    mirror: str | None = None
    # The version that the last import has verified, whatever was written since.
    imported_revision: str | None = None


class BackendState(msgspec.Struct, frozen=True):
    """A row of kl.backend_states."""

    name: str
    origin: str
    # The value of terraform.workspace.
    workspace: str
    # The other names that select it: those of a workspace of HCP Terraform, or its backend file's.
    aliases: tuple[str, ...] = ()
    # Whether its variables may exist only in HCP Terraform.
    runs_remotely: bool = False

    def is_named(self, workspace: str | None) -> bool:
        """Return whether the name of a table or of a selected workspace means this state."""
        return workspace == self.workspace or workspace in self.aliases


async def read_backend_states(
    client: ServerClient, backend: str, config: Mapping[str, str | None]
) -> list[BackendState]:
    """Return the imports that a backend configuration names."""
    rows = await client.call("backend_states", {"backend": backend, "config": config})
    return msgspec.json.decode(rows, type=list[BackendState])


async def record_switches(client: ServerClient, states: Sequence[str]) -> None:
    """Record that states have moved in. Without this, their first plan shows it."""
    for state in states:
        try:
            await client.call("record_switch", {"state": state})
        except KilolockError as exc:
            if exc.code != "forbidden":
                raise


async def read_imports(client: ServerClient, prefix: str) -> dict[str, Import]:
    """Return the imported states whose names have a prefix."""
    rows = msgspec.json.decode(await client.call("list_imports", {}), type=list[Import])
    return {row.name: row for row in rows if row.name.startswith(prefix)}


async def record_comparisons(
    client: ServerClient, results: Sequence[TransferResult], mirror: str | None, batch: Batch
) -> None:
    """Record the states that were compared with a source, in one call per Kilolock environment."""
    by_environment: dict[str, dict[str, str | None]] = defaultdict(dict)
    for result in results:
        if result.revision or result.is_missing:
            by_environment[environment_prefix(result.state)][result.state] = result.revision
    for revisions in by_environment.values():
        arguments: dict[str, object] = {
            "states": list(revisions),
            "revisions": list(revisions.values()),
            # A refresh needs these to check the source.
            "lock_tables": list(batch.lock_tables),
            "has_endpoint": batch.has_endpoint,
        }
        if mirror:
            arguments["mirror"] = mirror
        try:
            await client.call("record_comparisons", arguments)
        except KilolockError as exc:
            if mirror or exc.code != "forbidden":
                raise
            batch.reporter.notice(f"the comparison with the source was not recorded: {exc.message}")
