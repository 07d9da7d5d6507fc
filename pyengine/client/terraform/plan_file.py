"""Read a plan file into a `Plan`.

The file is a zip whose entry `tfplan` is protobuf (see tfplan.proto). Reading it takes a
millisecond, while `terraform show -json` starts every provider again. But the format is internal.
So kl falls back to that command (see `shown_plan`) for the plan of an untested release (see
`releases`), one with an unknown action, or an encrypted one.
"""

import zipfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

import msgpack
import msgspec
from google.protobuf.message import DecodeError

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.terraform import tfplan_pb2 as proto
from pyengine.client.terraform.plan import Json, Plan, PlannedChange, differing_attributes
from pyengine.client.terraform.prior_state import PriorState
from pyengine.client.terraform.releases import has_known_plan_file
from pyengine.client.terraform.shown_plan import read_shown
from pyengine.client.terraform.state_blocks import Pulled, read_sensitive_outputs

UNREADABLE: Final = (zipfile.BadZipFile, DecodeError, LookupError, ValueError, TypeError)
_FORMAT: Final = 3
_parse_provider: Final = cache(ProviderAddress.parse)
ACTIONS: Final = {
    proto.Change.NO_OP: ("no-op",),
    proto.Change.CREATE: ("create",),
    proto.Change.READ: ("read",),
    proto.Change.UPDATE: ("update",),
    proto.Change.DELETE: ("delete",),
    proto.Change.DELETE_THEN_CREATE: ("delete", "create"),
    proto.Change.CREATE_THEN_DELETE: ("create", "delete"),
    proto.Change.FORGET: ("forget",),
}


def read_plan(
    path: Path, show: Callable[[], bytes], pull: Callable[[], Pulled] | None = None, *, tofu: bool
) -> Plan:
    """Read a plan file.

    The two functions run only if the file cannot be read directly. `show` returns the output of
    `show -json` for it. `pull` returns the stored state, which an encrypted plan needs to name the
    objects that its refresh did not find.
    """
    state, plan = None, proto.Plan()
    with suppress(*UNREADABLE), zipfile.ZipFile(path) as parts:
        stored = parts.read("tfstate-prev")
        state = PriorState.from_documents(parts.read("tfstate"), stored)
        plan = proto.Plan.FromString(parts.read("tfplan"))
        return _read_protobuf(plan, state, stored, tofu=tofu)

    # Fall back to `show -json`, but keep the parts of the file that were readable.
    types = {}  # `show -json` omits the type of a partly unknown output
    for output in plan.output_changes:
        with suppress(*UNREADABLE):
            kind, _ = msgpack.unpackb(output.change.values[-1].msgpack)
            types[output.name] = msgspec.json.decode(kind)
    pulled = pull() if pull and not state else None
    return read_shown(show(), state, types, pulled)


def _read_protobuf(plan: proto.Plan, state: PriorState, stored: bytes, *, tofu: bool) -> Plan:
    """Convert a decoded plan. Raises one of `UNREADABLE` if its format cannot be trusted."""
    product = "OpenTofu" if tofu else "Terraform"
    is_known = has_known_plan_file(f"{product} v{plan.binary_version}")
    if plan.format_version != _FORMAT or not is_known:
        raise ValueError("untested format")

    entries = [*plan.resource_changes] + [
        proto.ResourceChange(address=f"output.{output.name}", change=output.change)
        for output in plan.output_changes
    ]
    changes = [change for change in map(_read_change, entries) if change]
    nodes = [node_of(entry.address) for entry in entries]
    providers = {}
    for node, entry in zip(nodes, plan.resource_changes, strict=False):  # without the outputs
        if entry.change.action not in (proto.Change.DELETE, proto.Change.FORGET):
            providers[node] = _parse_provider(entry.provider)

    invocations = [] if tofu else [action.address for action in plan.invocations]
    state = state.without_imports(change.address for change in changes if change.is_import)
    return Plan(
        changes=changes,
        evaluated=set(nodes),
        instances=frozenset(entry.address for entry in plan.resource_changes),
        state=state,
        providers=providers,
        invocations=invocations,
        is_applyable=plan.applyable,
        is_errored=plan.errored,
        has_drift=bool(plan.drift),
        is_tested=True,
        sensitive_outputs=read_sensitive_outputs(stored) if plan.output_changes else frozenset(),
    )


def _read_change(entry: proto.ResourceChange) -> PlannedChange | None:
    """Return None for a no-op. Raises LookupError and ValueError for an unknown format."""
    if not entry.address or not entry.HasField("change"):
        raise ValueError("incomplete change")
    change = entry.change
    actions, is_import = ACTIONS[change.action], change.HasField("importing")
    moved_from = entry.previous_address if entry.previous_address != entry.address else ""
    if actions == ("no-op",) and not moved_from and not is_import:
        return None

    # An update or a replacement has the old and the new value. A creation or a deletion has one.
    packed = [value.msgpack for value in change.values]
    values = [msgpack.unpackb(value) for value in packed]
    sensitive_before = _marked_attributes(change.sensitive_before)
    sensitive_after = _marked_attributes(change.sensitive_after)
    attributes = set()
    if actions == ("update",) and not entry.address.startswith("output."):
        attributes = differing_attributes(values[0], values[1], msgpack.packb)
        attributes.update(name for _, name in sensitive_before ^ sensitive_after)

    return PlannedChange(
        address=entry.address,
        deposed=entry.deposed_key,
        actions=actions,
        moved_from=moved_from or None,
        is_import=is_import,
        is_tainted=entry.reason == entry.TAINTED,
        updated=frozenset(attributes),
        forced_by=frozenset(name for _, name in _marked_attributes(entry.replace_paths)),
        before=values[0],
        after=values[-1],
        detail=(packed, sensitive_after),
        is_triggered=entry.reason == entry.TRIGGERED,
        provider=entry.provider,
        unknown_paths=frozenset(_unknown_paths(values[-1]) if isinstance(values[-1], dict) else ()),
    )


def _unknown_paths(value: dict[str, Json] | list[Json]) -> Iterator[str]:
    for step, part in value.items() if isinstance(value, dict) else enumerate(value):
        if isinstance(part, msgpack.ExtType):
            yield str(step)
        elif part and isinstance(part, dict | list):
            yield from (f"{step}.{path}" for path in _unknown_paths(part))


def _marked_attributes(paths: Iterable[proto.Path]) -> set[tuple[bytes, str]]:
    """Return each encoded path with the attribute in which it starts, or ALL."""
    return {
        (path.SerializeToString(), (path.steps and path.steps[0].attribute) or ALL)
        for path in paths
    }
