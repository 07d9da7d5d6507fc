"""Reduce a parsed plan to the objects in which it differs from the stored state.

Those are the objects that the plan changes, moves or imports, and those that its refresh found
changed. checking.py sends them to the server, which lays them over all stored objects. So a partial
plan needs no special treatment.

The server runs each policy twice, on the values `before` and `after` the plan. Only a row that is
new in the second run is a violation. It first masks the secrets, so the reduced plan also has the
sensitive paths, the changed outputs, and the locations of the states that the plan reads.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import reduce
from operator import getitem
from typing import Final

import msgspec
from msgspec import Raw, Struct

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.policies.plan_json import (
    Json,
    Path,
    PlanJson,
    PriorModule,
    ProviderConfig,
    ResourceChange,
    decode_values,
    parse_plan,
    true_paths,
)
from pyengine.client.policies.unknown_values import SECURITY_GROUPS, Blocks
from pyengine.client.text import encode_json
from pyengine.policies.messages import EncodedPlan

_NULL: Final = Raw(b"null")
# The arguments of a backend that locate a state. The others may be credentials.
_LOCATION: Final = (
    *("address", "bucket", "key", "path", "workspace_dir", "workspace_key_prefix"),
    *("prefix", "storage_account_name", "container_name", "hostname", "organization", "workspaces"),
)


@dataclass(frozen=True)
class StatePlan:
    """The plan of one state or slice. It holds secrets."""

    state: str
    # An EncodedPlan in JSON.
    encoded: bytes = field(repr=False)
    # Planned upstream secrets, which an instance key in a violation must not show.
    secrets: tuple[object, ...] = field(default=(), repr=False)
    # The number of changes that Terraform has left to a later plan.
    deferred_count: int = 0
    # The client encrypts the state, so the plan has been left out.
    is_encrypted: bool = False

    def marked(self, **flags: bool) -> "StatePlan":
        """Return the plan with other values of `is_applied` or `is_preview`."""
        decoded = msgspec.json.decode(self.encoded, type=EncodedPlan)
        return replace(self, encoded=msgspec.json.encode(msgspec.structs.replace(decoded, **flags)))


class _Object(Struct, omit_defaults=True):
    """An object as kl.mask_plans reads it."""

    address: str
    type: str
    name: str | None = None
    module: str | None = None
    index_key: int | str | None = None
    deposed_key: str | None = None
    previous_address: str | None = None
    # None if the configuration does not tell. The stored provider then applies.
    provider: str | None = None
    # Empty if the object was only refreshed.
    actions: tuple[str, ...] = ()
    is_import: bool | None = None
    # The attributes in a policy's first and second run. Null if the state lacks the object then.
    # An object without actions has no `after`: both runs see `before`.
    before: Raw = _NULL
    after: Raw = _NULL
    unknown: list[Path] = []
    # Those of them that the configuration sets. None stands for all.
    configured: list[Path] | None = None
    # Those of them that only identify objects which the plan creates (origins.py).
    new_ids: list[Path] = []
    # How to make them known, by their top-level attribute.
    advice: dict[str, str] = {}
    # The sensitive paths, in the form that a state has.
    marks: list[Json] = []
    # The provider's default tags, if the configuration tells them, and tags_all is unknown.
    default_tags: dict[str, str] | None = None


def read_plan(
    shown: bytes,
    state: str,
    slice_name: str = "",
    *,
    secrets: Iterable[object] = (),
    configuration: Configuration | None = None,
) -> StatePlan:
    """Read the output of `show -json`. `secrets` are the sensitive outputs that a preview read."""
    return reduce_plan(
        parse_plan(shown, "the plan"), state, slice_name, tuple(secrets), configuration
    )


def reduce_plan(
    plan: PlanJson,
    state: str,
    slice_name: str = "",
    secrets: tuple[object, ...] = (),
    configuration: Configuration | None = None,
) -> StatePlan:
    """Like `read_plan`, for a plan that is already parsed."""
    objects = _touched_objects(plan, Blocks(plan, configuration))
    encoded = encode_plan(plan, objects, state, slice_name, secrets)
    return StatePlan(state, compact(encoded), secrets, len(plan.deferred_changes))


def encode_plan(
    plan: PlanJson,
    objects: Iterable[object],
    state: str,
    slice_name: str,
    secrets: Iterable[object],
) -> EncodedPlan:
    """Return a plan with these objects, and with all that the server needs to mask them."""
    outputs = [
        {"name": name, "value": change.after, "is_sensitive": bool(change.after_sensitive)}
        for name, change in plan.output_changes.items()
        if change.actions != ("no-op",)
    ]
    upstream_outputs = [{"name": "", "value": value, "is_sensitive": True} for value in secrets]
    return EncodedPlan(
        state,
        slice_name,
        plan.terraform_version,
        objects=_raw(objects),
        reads=_raw(_state_reads(plan.prior_state.values.root_module)),
        outputs=_raw(outputs),
        upstream_outputs=_raw(upstream_outputs),
    )


def compact(encoded: EncodedPlan) -> bytes:
    """Return a plan as JSON."""
    # Values keep their text, so indentation would count against the size limit.
    return msgspec.json.format(encode_json(encoded), indent=-1)


def removal_plan(addresses: Iterable[str], state: str, slice_name: str = "") -> StatePlan:
    """Return a plan in which some stored objects are already gone.

    It stands in for another root module whose reviewed removals are not applied yet. Otherwise a
    policy would see an object twice while it moves between two root modules.

    Both runs of a policy lack the objects. So a removal that violates a policy stops only the root
    module that makes it, when its real plan is checked.
    """
    objects = _raw(_Object(address, type="") for address in addresses)
    return StatePlan(state, encode_json(EncodedPlan(state, slice_name, objects=objects)))


def _raw(items: Iterable[object]) -> Raw:
    return Raw(encode_json(list(items)))


def _touched_objects(plan: PlanJson, blocks: Blocks) -> Iterable[_Object]:
    """Return one entry for each managed object that has drifted, or that the plan changes."""
    objects: dict[tuple[str, str | None], _Object] = {}  # by address and deposed key

    # Drift is not the plan's doing, so a policy's first run already sees the refreshed values.
    stored_values = {}
    for resource in plan.resource_drift:
        if resource.mode == "managed":
            refreshed = identify(resource)
            refreshed.before = resource.change.after
            objects[resource.address, resource.deposed] = refreshed
            stored_values[resource.address, resource.deposed] = resource.change.before

    for resource in filter(is_change, plan.resource_changes):
        planned = _planned_object(resource, blocks, plan.configuration.provider_config)
        if drifted := objects.get((resource.address, resource.deposed)):
            planned.previous_address = planned.previous_address or drifted.previous_address
            if planned.actions == ("create",):  # restoring a deleted object adds no violation
                planned.before = stored_values[resource.address, resource.deposed]
                planned.marks = planned.marks + drifted.marks
        objects[resource.address, resource.deposed] = planned
    return objects.values()


def _planned_object(
    resource: ResourceChange, blocks: Blocks, providers: dict[str, ProviderConfig]
) -> _Object:
    """Return an object with its values before and after its change."""
    change = resource.change
    block = blocks.of(resource)
    provider = providers.get(block.provider_config_key) if block else None
    if provider and not provider.full_name:
        provider = None

    planned = identify(resource)
    planned.provider = _provider_address(provider) if provider else None
    planned.actions = change.actions
    planned.is_import = change.importing is not None
    if not planned.is_import:
        planned.before = change.before

    leaves_state = change.actions in (("delete",), ("forget",))
    if not leaves_state:
        planned.after = Raw(b"{}") if change.after == _NULL else change.after
        planned.unknown = [path for path in true_paths(change.after_unknown) if path]
    planned.configured = blocks.find_configured(resource, planned.unknown)
    if provider and ("tags_all",) in planned.unknown:
        planned.default_tags = _default_tags(provider)
        if planned.default_tags != {}:
            planned.configured = [*planned.configured, ("tags_all",)]
    planned.new_ids = blocks.find_new_ids(resource, planned.configured)
    # If an attribute also has other unknown values, their advice comes last, and so prevails.
    others = [path for path in planned.configured if path not in planned.new_ids]
    planned.advice = blocks.advise(resource, planned.new_ids + others)
    if resource.type in SECURITY_GROUPS and "create" in change.actions:
        # A new group without rules of its own has unknown lists, which hide nothing.
        unset = {("ingress",), ("egress",)}.difference(planned.configured)
        planned.unknown = [path for path in planned.unknown if path not in unset]
    return planned


def is_change(resource: ResourceChange) -> bool:
    """Return whether a plan changes, moves or imports a managed object."""
    change = resource.change
    is_move_or_import = resource.previous_address is not None or change.importing is not None
    return resource.mode == "managed" and (change.actions != ("no-op",) or is_move_or_import)


def identify(resource: ResourceChange, *, is_exact: bool = False) -> _Object:
    """Return an object with its address and its marks, but without values.

    With `is_exact`, a mark covers only its own element of a list, unless that may have moved.
    """
    change = resource.change
    old, new = list(true_paths(change.before_sensitive)), list(true_paths(change.after_sensitive))
    has_both_sides = _NULL not in (change.before, change.after)
    shifted = {path[:1] for path in set(old) ^ set(new)} if has_both_sides else set()
    return _Object(
        resource.address,
        resource.type,
        resource.name,
        resource.module_address,
        resource.index,
        resource.deposed,
        resource.previous_address,
        marks=[
            [_mark_step(step, is_exact=is_exact and path[:1] not in shifted) for step in path]
            for path in dict.fromkeys(old + new)
        ],
    )


def marked_parts(value: Raw, marks: Json) -> Iterator[Json]:
    """Yield the parts of a value that a tree such as `after_sensitive` marks."""
    paths = list(true_paths(marks))
    decoded: Json = decode_values(value) if paths else None
    for path in paths:
        with suppress(LookupError, TypeError):  # a schema also marks absent values
            yield reduce(getitem, path, decoded)


def _mark_step(step: str | int, *, is_exact: bool) -> Json:
    """Return a step of a sensitive path. Unless exact, it covers all elements of a list."""
    if isinstance(step, str):
        return {"type": "get_attr", "value": step}
    return {"element": step} if is_exact else {}


def _provider_address(config: ProviderConfig) -> str:
    """Return a provider configuration as a state names it."""
    has_block = config.expressions is not None or config.alias
    owner = config.module_address if has_block else ""
    return ".".join(filter(None, (owner, f'provider["{config.full_name}"]', config.alias)))


def _default_tags(config: ProviderConfig) -> dict[str, str] | None:
    """Return a provider's default tags, or None unless they are literal strings or absent."""
    match config.expressions:
        case {"default_tags": [{"tags": {"constant_value": dict(tags)}}]}:
            return tags if all(isinstance(value, str) for value in tags.values()) else None
        case {"default_tags": _}:
            return None
    return {}


class _RemoteState(Struct):
    """The arguments of a `terraform_remote_state` block."""

    backend: str | None = None
    workspace: str | None = None
    config: Json = None


def _state_reads(module: PriorModule) -> Iterator[_RemoteState]:
    """Yield the location that each remote state block reads, without its other arguments."""
    for resource in module.resources:
        if (resource.mode, resource.type) == ("data", "terraform_remote_state"):
            try:
                read = msgspec.json.decode(resource.values, type=_RemoteState)
            except msgspec.ValidationError:  # a tool has redacted the values
                read = _RemoteState()
            config = read.config if isinstance(read.config, dict) else {}
            read.config = {name: config[name] for name in _LOCATION if name in config}
            yield read
    for child in module.child_modules:
        yield from _state_reads(child)
