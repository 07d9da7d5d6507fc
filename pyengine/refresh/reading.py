"""Read one object from its provider."""

import base64
import binascii
import re
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec
from msgspec import Raw, Struct

from pyengine.codec import Codec, CodecError, DynamicValue
from pyengine.codec.schema import read_schema
from pyengine.provider.client import Provider, ReadResponse
from pyengine.provider.errors import Diagnostic, ProviderError
from pyengine.refresh.accounts import require_same_account, require_same_identity_account
from pyengine.refresh.second_read import changed_arguments

_EMPTY: Final = (b"null", b'""', b"[]")
# An attribute such as "filename" or "output_path", whose value has no root, drive or scheme.
_PATH_NAME: Final = re.compile(r"(?:^|_)(?:filename|file|path|dir|directory)$")
_RELATIVE: Final = re.compile(rb'"(?!["/\\~]|\w+:)')
# The attributes that a provider derives from the one with all of an object's tags in the cloud.
_DERIVED_TAGS: Final = {"tags_all": ("tags",), "effective_labels": ("labels", "terraform_labels")}
_encode: Final = msgspec.json.Encoder().encode


class StoredObject(Struct, frozen=True):
    """An object of a state, as a resource of a state document with one instance."""

    id: int
    address: str
    deposed: str | None
    resource: dict[str, Raw]

    def __str__(self) -> str:
        return f"{self.address} (deposed {self.deposed})" if self.deposed else self.address


class CurrentObject(Struct, frozen=True):
    """The current object, as its provider returned it."""

    warnings: tuple[Diagnostic, ...]
    is_gone: bool = False
    # Whether a schema upgrade is the only change.
    is_upgraded: bool = False
    # This is None if nothing changed.
    resource: Raw | None = None
    # Whether no second read has confirmed the changed arguments, so that they must not be stored.
    is_unsteady: bool = False


class ResourceType:
    """A resource type of a provider, from its cached schema."""

    def __init__(self, schema: bytes, provider: str) -> None:
        self.provider = provider
        identity = msgspec.json.decode(schema, type=dict[str, Raw]).get("identity")
        self.state = Codec(schema)
        self.identity = Codec(bytes(identity)) if identity else None
        self.block = read_schema(schema).block
        # An `arn` that only the user sets refers to another object, such as an event's target.
        self.has_own_arn = any(
            attribute.name == "arn" and attribute.computed for attribute in self.block.attributes
        )


def has_relative_path(stored: StoredObject) -> bool:
    """Return whether an attribute of an object names a file relative to the root module."""
    [instance] = msgspec.json.decode(stored.resource["instances"], type=list[dict[str, Raw]])
    text = instance.get("attributes_flat") or instance["attributes"]
    attributes = msgspec.json.decode(text, type=dict[str, Raw] | None) or {}
    return any(_PATH_NAME.search(k) and _RELATIVE.match(bytes(v)) for k, v in attributes.items())


async def read_object(
    provider: Provider,
    type_: ResourceType,
    stored: StoredObject,
    *,
    may_upgrade: bool,
    keep_identity: bool = False,
) -> CurrentObject:
    """Read the current object from its provider. Raises ProviderError and CodecError.

    With `may_upgrade`, the object may get a newer schema version, which older providers reject.
    With `keep_identity`, a changed ID, ARN or identity raises `provider_unconfigured`.
    An object from another account or region always raises `provider_wrong_account`.
    """
    name = msgspec.json.decode(stored.resource["type"], type=str)
    [instance] = msgspec.json.decode(stored.resource["instances"], type=list[dict[str, Raw]])
    version = _number(instance, "schema_version")
    _require_known(version, type_.state, type_)
    flat = instance.get("attributes_flat")
    upgrade = await provider.upgrade_resource_state(
        name, version, _attributes(instance, version, type_) if flat is None else _flat(flat)
    )
    before = type_.state.decode(upgrade.value)
    wire = type_.state.encode(before)
    private, identity = _private(instance), await _identity(provider, type_, name, instance)
    try:
        response = await provider.read_resource(name, wire, private=private, identity=identity)
    except ProviderError as exc:
        require_same_identity_account(exc)
        raise
    warnings = upgrade.warnings + response.warnings
    if response.new_state is None:
        return CurrentObject(warnings, is_gone=True)

    is_same = response.new_state.msgpack == wire
    after = before if is_same else keep_own_tags(before, type_.state.decode(response.new_state))
    if type_.has_own_arn:
        require_same_account(before, after)
    if keep_identity:
        _require_same(before, after, ("id", "arn"))
        if identity and type_.identity and response.identity is not None:
            decode = type_.identity.decode
            _require_same(decode(DynamicValue(identity)), decode(response.identity))
    is_upgraded = flat is not None or version != type_.state.version
    if not may_upgrade and (is_upgraded or _has_older_identity(instance, type_)):
        if after == before:
            return CurrentObject(warnings)
        raise ProviderError(
            "provider_unsupported",
            f"the object has changed, but {type_.provider} would store it with a newer schema"
            " version, which older providers reject; refresh in the root module, or add -upgrade",
        )
    current = _current_instance(instance, type_, response, before, after)
    if not is_upgraded:
        current["attributes"] = _keep_form(instance["attributes"], before, after)
    if current == instance:
        return CurrentObject(warnings)
    resource = stored.resource | {"instances": Raw(_encode([current]))}
    return CurrentObject(
        warnings,
        is_upgraded=is_upgraded and after == before,
        resource=Raw(_encode(resource)),
        is_unsteady=not await _is_steady(provider, type_, name, current, before, after),
    )


def keep_own_tags(before: bytes, after: bytes) -> bytes:
    """Return the attributes `after`, with the earlier `tags` if the cloud's tags have not changed.

    A provider takes a tag for the object's own if its default tags have another value. So a refresh
    with another deployer's name would otherwise make the next plan update every object.
    """
    was, now = (msgspec.json.decode(text, type=dict[str, Raw]) for text in (before, after))
    kept = dict(now)
    for source, names in _DERIVED_TAGS.items():
        if bytes(was.get(source, b"null")) != b"null" and was[source] == now.get(source):
            kept |= {name: was[name] for name in names if name in was and name in now}
    if kept == was:
        return before
    return after if kept == now else _encode(kept)


async def _is_steady(
    provider: Provider,
    type_: ResourceType,
    name: str,
    current: Mapping[str, Raw],
    before: bytes,
    after: bytes,
) -> bool:
    """Return whether a read from the new instance `current` agrees on all drifted arguments."""
    drifted = changed_arguments(type_.block, before, after)
    if not drifted:
        return True
    response = await provider.read_resource(
        name,
        type_.state.encode(after),
        private=_private(current),
        identity=await _identity(provider, type_, name, current),
    )
    if response.new_state is None:
        return False
    again = type_.state.decode(response.new_state)
    return drifted.isdisjoint(changed_arguments(type_.block, after, again))


def _require_same(before: bytes, after: bytes, names: Sequence[str] = ()) -> None:
    """Compare attributes, by default all fields of an identity. An empty one may be filled in."""
    if before == after:
        return
    was, now = (
        msgspec.json.decode(text, type=dict[str, Raw] | None) or {} for text in (before, after)
    )
    for name in names or was:
        if bytes(was.get(name, b"null")) not in _EMPTY and was[name] != now.get(name):
            raise ProviderError(
                "provider_unconfigured",
                f"the provider returned another {name if names else 'identity'}, so it may have"
                " read another account or region",
            )


def _current_instance(
    stored: dict[str, Raw], type_: ResourceType, response: ReadResponse, before: bytes, after: bytes
) -> dict[str, Raw]:
    """Return the instance updated from the provider's response. Other fields are unchanged."""
    found = {
        "attributes": after,
        "private": _encode(base64.b64encode(response.private).decode())
        if response.private
        else b"null",
        "identity": b"null",
        "identity_schema_version": b"null",
    }
    is_upgraded = _number(stored, "schema_version") != type_.state.version
    if is_upgraded:
        found["schema_version"] = b"%d" % type_.state.version
    # Terraform plans an update if marks differ from its own, so an unchanged value keeps them.
    if is_upgraded or after != before or response.sensitive_paths:
        marks = bytes(stored.get("sensitive_attributes", b""))
        found["sensitive_attributes"] = type_.state.merge_sensitive(
            after, marks, response.sensitive_paths, earlier=before
        )
    if response.identity is not None:
        if type_.identity is None:
            raise ProviderError(
                "provider_misbehaved", "the provider sent an identity without a schema"
            )
        # OpenTofu 1.11 and Terraform before 1.12 drop identities. Adding one after each of their
        # applies would raise the serial, and make saved plans stale.
        if "identity" in stored:
            found["identity"] = type_.identity.decode(response.identity)
            found["identity_schema_version"] = b"%d" % type_.identity.version
    current = {name: value for name, value in stored.items() if name != "attributes_flat"}
    for name, value in found.items():
        if value in _EMPTY and bytes(stored.get(name, b"null")) in _EMPTY:
            continue
        current[name] = Raw(value)
        if value == b"null":
            del current[name]
    return current


def _keep_form(stored: Raw, before: bytes, after: bytes) -> Raw:
    """Return `after`, with attributes as stored if they did not change: sets have no order."""
    if before == after:
        return stored
    old, was, now = (
        msgspec.json.decode(text, type=dict[str, Raw]) for text in (stored, before, after)
    )
    return Raw(
        _encode(
            {
                name: old[name] if name in old and value == was.get(name) else value
                for name, value in now.items()
            }
        )
    )


def _attributes(instance: Mapping[str, Raw], version: int, type_: ResourceType) -> bytes:
    if "attributes" not in instance:
        raise CodecError("the object has no attributes in the state")
    attributes = bytes(instance["attributes"])
    return type_.state.strip_unknown(attributes) if version == type_.state.version else attributes


def _flat(text: Raw) -> dict[str, str]:
    try:
        return msgspec.json.decode(text, type=dict[str, str])
    except msgspec.MsgspecError as exc:
        raise CodecError("attributes_flat in the state is not a map of strings") from exc


def _private(instance: Mapping[str, Raw]) -> bytes:
    try:
        text = msgspec.json.decode(instance.get("private", b"null"), type=str | None)
        return base64.b64decode(text or "", validate=True)
    except (msgspec.MsgspecError, binascii.Error) as exc:
        raise CodecError("the object's private data in the state is not base64") from exc


async def _identity(
    provider: Provider, type_: ResourceType, name: str, instance: Mapping[str, Raw]
) -> bytes | None:
    identity = bytes(instance.get("identity", b"null"))
    if identity == b"null" or type_.identity is None:
        return None
    version = _number(instance, "identity_schema_version")
    _require_known(version, type_.identity, type_)
    if version != type_.identity.version:
        response = await provider.upgrade_resource_identity(name, version, identity)
        identity = type_.identity.decode(response.value)
    return type_.identity.encode(type_.identity.strip_unknown(identity))


def _has_older_identity(instance: Mapping[str, Raw], type_: ResourceType) -> bool:
    version = _number(instance, "identity_schema_version")
    return (
        "identity" in instance and type_.identity is not None and version < type_.identity.version
    )


def _number(instance: Mapping[str, Raw], name: str) -> int:
    try:
        return msgspec.json.decode(instance.get(name, b"0"), type=int | None) or 0
    except msgspec.MsgspecError as exc:
        raise CodecError(f"invalid {name}") from exc


def _require_known(version: int, codec: Codec, type_: ResourceType) -> None:
    if version > codec.version:
        raise ProviderError(
            "provider_unsupported",
            f"a newer provider wrote this object: its schema version is {version}, but"
            f" {type_.provider} supports {codec.version}; install the newer provider",
        )
