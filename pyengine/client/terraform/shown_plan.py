"""Read the output of `terraform show -json` into a `Plan`.

`plan_file` falls back to this if it cannot read a plan file directly. The JSON lacks most types. It
describes the unknown and the sensitive parts of a value separately, in "marks": a structure of the
same shape as the value, with `true` for each such part.
"""

import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Final

import msgpack
import msgspec

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.graph.provider_graph import ProviderAddress, without_default_host
from pyengine.client.configuration.syntax.addresses import Node, child, node_of
from pyengine.client.terraform.plan import Json, Plan, PlannedChange, differing_attributes
from pyengine.client.terraform.prior_state import PriorState
from pyengine.client.terraform.state_blocks import Pulled

# A value that is known only after the apply, as a plan file encodes it.
_UNKNOWN: Final = msgpack.ExtType(0, b"\0")
_PRIMITIVES: Final = {str: "string", bool: "bool", int: "number", Decimal: "number"}


def read_shown(
    text: bytes,
    state: PriorState | None = None,
    types: Mapping[str, Json] | None = None,
    pulled: Pulled | None = None,
) -> Plan:
    """Read the output of `show -json`.

    `state` and the outputs' `types` come from the plan file, as far as that was readable. Without
    `state`, `pulled` supplies the stored objects.
    """
    shown = msgspec.json.Decoder(float_hook=Decimal).decode(shown_json(text))
    output_types = dict(types or {})
    for name, output in shown.get("planned_values", {}).get("outputs", {}).items():
        if "type" in output:
            output_types[name] = output["type"]
    state = state or PriorState.from_shown(shown, pulled)

    entries = shown.get("resource_changes", []) + [
        {"address": f"output.{name}", "change": change, "output_type": output_types.get(name)}
        for name, change in shown.get("output_changes", {}).items()
    ]
    results = [_read_change(entry, state) for entry in entries]
    changes = [change for change in results if change]
    evaluated = {node_of(entry["address"]) for entry in entries}
    providers = _shown_providers(shown.get("configuration", {}))
    return Plan(
        changes=changes,
        evaluated=evaluated,
        instances=frozenset(entry["address"] for entry in shown.get("resource_changes", ())),
        state=state.without_imports(change.address for change in changes if change.is_import),
        providers={node: providers[node] for node in evaluated if node in providers},
        invocations=[action["address"] for action in shown.get("action_invocations", ())],
        is_applyable=shown.get("applyable", False),
        is_errored=shown.get("errored", False),
        has_drift=bool(shown.get("resource_drift")),
        is_tested=False,
        sensitive_outputs=frozenset(
            Node.root_output(name)
            for name, change in shown.get("output_changes", {}).items()
            if change.get("before_sensitive")
        ),
    )


def _read_change(entry: Json, state: PriorState) -> PlannedChange | None:
    """Return the change of a resource or an output, or None for a no-op."""
    change = entry["change"]
    moved_from = entry.get("previous_address")
    actions = tuple(change["actions"])
    is_import = change.get("importing") is not None
    if actions == ("no-op",) and not moved_from and not is_import:
        return None

    updated: set[str] = set()
    untyped: set[str] = set()
    is_resource = "mode" in entry
    if actions == ("update",) and is_resource:
        paths = set(marked(change["before_sensitive"])) ^ set(marked(change["after_sensitive"]))
        paths.update(marked(change["after_unknown"]))
        updated = differing_attributes(change["before"], change["after"], repr)
        updated.update(str(path[0]) if path else ALL for path in paths)
        # The JSON has no types, so a list that becomes a set would look unchanged.
        untyped = state.dynamic_attributes(node_of(entry["address"]))

    after = change.get("after")
    if "output_type" in entry:
        kind = entry["output_type"]
        if kind:
            value = with_unknown(after, change.get("after_unknown"))
        else:
            kind, value = _infer_type(after, change.get("after_unknown"))
        after = [msgspec.json.encode(kind), value]

    unknown = marked(change.get("after_unknown"))
    return PlannedChange(
        address=entry["address"],
        deposed=entry.get("deposed", ""),
        actions=actions,
        moved_from=moved_from,
        is_import=is_import,
        is_tainted=entry.get("action_reason") == "replace_because_tainted",
        updated=frozenset(updated),
        forced_by=frozenset(path[0] if path else ALL for path in change.get("replace_paths", ())),
        before=change.get("before"),
        after=after,
        detail=change | {"replace_paths": None},  # their order is random
        untyped=frozenset(untyped),
        is_triggered=entry.get("action_reason") == "replace_by_triggers",
        provider=entry.get("provider_name", ""),
        unknown_paths=frozenset(".".join(map(str, path)) for path in unknown if is_resource),
    )


def shown_json(text: bytes) -> bytes:
    """Return the output of `show -json` without the lines that a wrapper prints around it."""
    found = re.search(rb'(?m)^\{"format_version":.*', text)
    return found[0] if found else text


def with_unknown(value: Json, marks: Json) -> Json:
    """Return a value of `show -json` with its unknown parts, as a plan file has them."""
    if isinstance(marks, dict):
        return {key: with_unknown(value.get(key), marks.get(key)) for key in sorted(value | marks)}
    if isinstance(marks, list):
        return [with_unknown(*pair) for pair in zip(value, marks, strict=True)]
    return _UNKNOWN if marks else value


def _infer_type(value: Json, marks: Json) -> tuple[Json, Json]:
    """Return the type of a value, and the value with each part of ambiguous type made unknown.

    An array may be a list or a set, and a known object may be a map.
    """
    if isinstance(marks, dict) and list(marked(marks)):
        kinds, values = {}, {}
        for key in value | marks:
            kinds[key], values[key] = _infer_type(value.get(key), marks.get(key))
        return ["object", kinds], values
    if marks or isinstance(value, dict | list):
        return "dynamic", _UNKNOWN
    return _PRIMITIVES.get(type(value), "dynamic"), value


def _shown_providers(configuration: Json) -> dict[Node, ProviderAddress | None]:
    """Return the provider configuration of each block for which the JSON is unambiguous."""
    found: dict[Node, ProviderAddress | None] = {}
    modules = [("", configuration.get("root_module", {}))]
    for name, module in modules:
        calls = module.get("module_calls", {})
        modules += [(child(name, call), calls[call].get("module", {})) for call in calls]
        for block in module.get("resources", ()):
            provider = configuration.get("provider_config", {}).get(block["provider_config_key"])
            if not provider:
                continue
            # A module's empty block, with or without an alias, looks the same whether it is a
            # configuration of its own, or a placeholder for one that is inherited or passed.
            is_in_root_module = "module_address" not in provider
            if is_in_root_module or "expressions" in provider:
                found[node_of(block["address"], name)] = ProviderAddress(
                    node_of(provider.get("module_address", "")).module,
                    without_default_host(provider["full_name"]),
                    provider.get("alias", ""),
                )
    return found


def marked(marks: Json) -> Iterator[tuple[str | int, ...]]:
    """Yield the path to each `true` in some marks, such as ("tags", "owner")."""
    if marks is True:
        yield ()
    elif isinstance(marks, dict | list):
        for step, inner in marks.items() if isinstance(marks, dict) else enumerate(marks):
            yield from ((step, *steps) for steps in marked(inner))
