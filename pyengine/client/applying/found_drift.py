"""Keep the drift that an apply stores visible in `kl drift`.

Drift is a change made outside Terraform. An apply saves the values that its plan has refreshed, so
no later refresh would find that drift. apply.py therefore calls this module twice:

1. Before the apply, `announce` compares the two states in the plan file, the stored one and the
   refreshed one. It names the differing objects to the server, with digests instead of values. The
   server lists those that the apply really stores (see sql/functions/drift/announce_drift.sql).
2. After the apply, `report` has the server end the findings that the apply has repaired without a
   trace in the state (finish_drift.sql), and tells the user about the drift that it has stored.

Neither step fails the apply: `bookkeeping` suppresses a KilolockError.
"""

import zipfile
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgspec
from google.protobuf.message import DecodeError
from msgspec import Raw, Struct

from pyengine import statefile
from pyengine.client.configuration.cutting.cut import find_encryption
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.ignore_changes import ignored_paths
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.configuration.values.block_arguments import configured_arguments
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.terraform import tfplan_pb2
from pyengine.client.terraform.shown_plan import shown_json
from pyengine.errors import KilolockError
from pyengine.provider.address import parse_config_address
from pyengine.provider.discovery import SearchPath
from pyengine.text.wording import listed

# The address of an object, and its deposed key.
_Key = tuple[str, str | None]


class _Instance(Struct):
    attributes: Raw = Raw(b"null")


@dataclass(frozen=True)
class FoundObject:
    """An object that the refresh of a plan has changed, or has not found."""

    address: str
    deposed: str | None
    type: str
    # The provider's source, as HOST/NAMESPACE/TYPE.
    source: str
    is_gone: bool
    # The refreshed attributes in JSON. None if the object is gone, or the plan is encrypted.
    attributes: bytes | None = None
    # Its address in the state, if the plan moves it.
    moved_from: str | None = None
    # The stored attributes in JSON, if `attributes` are known.
    stored: bytes | None = None

    def without_values(self) -> dict[str, Any]:
        """Return an element of the argument `objects` of kl.announce_drift."""
        described: dict[str, Any] = {
            "address": self.address,
            "deposed": self.deposed,
            "moved_from": self.moved_from,
            "is_gone": self.is_gone,
        }
        if self.attributes is not None:
            described["digest"] = _digest(self.attributes)
            described["length"] = len(self.attributes.decode())
            before, after = (_by_name(side) for side in (self.stored or b"null", self.attributes))
            described["arguments"] = {
                name: _digest(bytes(value))
                for name, value in after.items()
                if value != before.get(name)
            }
        return described


@dataclass(frozen=True)
class Announcement:
    """The objects that `announce` has named to the server for an apply run."""

    apply_id: str
    objects: Sequence[FoundObject] = ()


def _digest(text: bytes) -> str:
    return sha256(text).hexdigest()[:32]


def _by_name(attributes: bytes) -> dict[str, Raw]:
    return msgspec.json.decode(attributes, type=dict[str, Raw] | None) or {}


def announce(root: RootModule, apply_id: str, plan: Path, flags: Sequence[str]) -> Announcement:
    """Tell the server which objects the plan has found changed."""
    with bookkeeping(root.reporter, "record the drift that the plan found"):
        found = _find_drifted(root, plan, flags)
        if found:
            root.state.call(
                "announce_drift",
                apply_id=apply_id,
                objects=[drifted.without_values() for drifted in found],
                ignore_changes=_of_blocks(root, found, ignored_paths),
                blocks=_of_blocks(root, found, configured_arguments),
                slice=root.state.slice_name,
            )
        return Announcement(apply_id, found)
    return Announcement(apply_id)  # after a suppressed error


def report(root: RootModule, announced: Announcement) -> None:
    """After the apply, name the announced objects whose drift it has stored."""
    with bookkeeping(root.reporter, "classify the drift that the apply stored"):
        still_open = _with_stored_drift(root, announced)
        # Without a provider's schema, the server takes a computed value for an argument.
        if changed := [drifted for drifted in still_open if not drifted.is_gone]:
            with bookkeeping(root.reporter, "tell computed values from drift"):
                _cache_schemas(root, changed)
            still_open = _with_stored_drift(root, announced)
        if still_open:
            names = listed([drifted.address for drifted in still_open])
            root.reporter.notice(
                f"the apply stored changes made outside Terraform to {names};"
                f" to see them, run: {root.command('drift')}"
            )


def _find_drifted(root: RootModule, plan: Path, flags: Sequence[str]) -> list[FoundObject]:
    """Return the objects that the refresh of a plan has found changed or gone."""
    if root.binary.is_tofu and find_encryption(root.configuration):
        return []  # the server cannot read the state, and must learn nothing about it
    if not zipfile.is_zipfile(plan):  # OpenTofu has encrypted the plan
        return list(_read_encrypted(root.binary.output(root.show_command(plan, flags))))
    try:
        with zipfile.ZipFile(plan) as parts:
            found = list(_compare(parts.read("tfstate-prev"), parts.read("tfstate")))
            moves = _read_moves(parts.read("tfplan")) if found else {}
    except (zipfile.BadZipFile, KeyError, DecodeError) as exc:
        raise KilolockError("invalid_request", "the plan file has an unknown format") from exc
    return [replace(drifted, moved_from=moves.get(drifted.address)) for drifted in found]


def _read_moves(encoded: bytes) -> dict[str, str]:
    """Map the new address of each moved object to its address on the server.

    Both states in a plan file already have the new addresses.
    """
    plan = tfplan_pb2.Plan.FromString(encoded)
    return {
        entry.address: entry.previous_address
        for entry in (*plan.resource_changes, *plan.drift)  # a gone object may have no change
        if entry.previous_address not in ("", entry.address)
    }


def _compare(stored: bytes, refreshed: bytes) -> Iterator[FoundObject]:
    """Yield the resource objects whose attributes differ between the two states of a plan."""
    before, after = statefile.split(stored).objects, statefile.split(refreshed).objects
    assert before is not None
    assert after is not None
    bodies: dict[_Key, bytes] = {(row.address, row.deposed): row.body for row in after.rows}
    for row in before.rows:
        mode, type_, _, _, provider, *_ = before.blocks[row.block]
        body = bodies.get((row.address, row.deposed))
        if mode != "managed" or body == row.body:
            continue
        attributes = None if body is None else _attributes(body)
        if attributes != _attributes(row.body):
            source = str(parse_config_address(row.provider or provider or "").source)
            yield FoundObject(
                row.address,
                row.deposed,
                type_ or "",
                source,
                is_gone=body is None,
                attributes=attributes,
                stored=_attributes(row.body),
            )


def _attributes(body: bytes) -> bytes:
    return bytes(msgspec.json.decode(body, type=_Instance).attributes)


def _read_encrypted(output: bytes) -> Iterator[FoundObject]:
    """Yield the drifted objects of an encrypted plan that are gone, or have no planned change.

    `show -json` encodes values differently than a state, so no digest can be computed. Without one,
    the server could not tell an object's refreshed values from those that the apply gives it.
    """
    shown = msgspec.json.decode(shown_json(output))
    changed = {
        (resource["address"], resource.get("deposed"))
        for resource in shown.get("resource_changes", ())
        if resource["change"]["actions"] != ["no-op"]
    }
    for resource in shown.get("resource_drift", ()):
        address, deposed = resource["address"], resource.get("deposed")
        is_gone = resource["change"]["actions"] == ["delete"]
        if resource["mode"] == "managed" and (is_gone or (address, deposed) not in changed):
            yield FoundObject(
                address,
                deposed,
                resource["type"],
                resource["provider_name"],
                is_gone,
                moved_from=resource.get("previous_address"),
            )


def _of_blocks(
    root: RootModule,
    found: Sequence[FoundObject],
    read: Callable[[Configuration, Node], list[str]],
) -> dict[str, list[str]]:
    """Return what `read` finds for the objects' blocks, as a refresh here would record it."""
    if root.configuration.unreadable:
        return {}
    nodes = {node_of(drifted.address) for drifted in found}
    return {
        show(node): read(root.configuration, node) for node in nodes if node in root.configuration
    }


def _with_stored_drift(root: RootModule, announced: Announcement) -> list[FoundObject]:
    """End the findings that the apply has repaired. Return the objects whose drift it stored."""
    found = announced.objects
    if not found:
        return []
    rows = root.state.call(
        "finish_drift",
        apply_id=announced.apply_id,
        objects=[drifted.without_values() for drifted in found],
        slice=root.state.slice_name,
    )
    stored = {(row["address"], row["deposed"]) for row in rows}
    return [drifted for drifted in found if (drifted.address, drifted.deposed) in stored]


def _cache_schemas(root: RootModule, changed: Sequence[FoundObject]) -> None:
    """Give the server the schemas that it lacks. It then classifies the open drift again."""
    from pyengine.refresh.providers import Providers, Session  # gRPC takes time to import

    types = defaultdict(set)
    for drifted in changed:
        types[drifted.source].add(drifted.type)
    environ = root.binary.environment()
    search = SearchPath.from_environment(environ=environ, directory=root.directory)

    async def cache(session: Session) -> None:
        providers = Providers(session, search, environ, root.state.name)
        for source, names in types.items():
            await providers.cache_for_state(source, sorted(names))

    root.invocation.connections.use_server(root.settings, lambda client: cache(Session(client)))
