"""Convert values between state JSON and the MessagePack of the provider protocol."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgpack
from msgspec import Struct

from pyengine.codec.schema import DynamicType, object_type, parse_type, read_schema
from pyengine.codec.text import CodecError, read_json, write_json
from pyengine.codec.types import ListType, MapType, ObjectType, SetType, TupleType, Type

Path = Sequence[str | int]


class DynamicValue(Struct, frozen=True):
    """A value as a provider sends it: MessagePack or, if that is empty, JSON."""

    msgpack: bytes = b""
    json: bytes = b""

    @property
    def is_unset(self) -> bool:
        """Return whether the provider sent no value, not even null."""
        return not self.msgpack and not self.json

    @property
    def is_null(self) -> bool:
        """Return whether the provider sent an explicit null."""
        return self.msgpack == b"\xc0" or (not self.msgpack and self.json.strip() == b"null")


class Codec:
    """Converts the values of one schema. Raises CodecError for values that do not fit it."""

    def __init__(self, schema: bytes | str) -> None:
        parsed = read_schema(schema)
        self.version = parsed.version
        self.type = object_type(parsed.block)

    def encode(self, attributes: bytes | str) -> bytes:
        """Convert state JSON to MessagePack. Missing attributes become null."""
        try:
            packed: bytes = msgpack.packb(self._to_wire(attributes))
        except (RecursionError, ValueError) as exc:
            raise CodecError("the value is nested too deeply") from exc
        return packed

    def decode(self, value: DynamicValue) -> bytes:
        """Convert a provider's value to state JSON, written as Terraform writes it.

        Values that are unknown until an apply are errors: a state cannot hold them.
        """
        try:
            wire = _unpack(value.msgpack) if value.msgpack else self._to_wire(value.json)
            return write_json(None if wire is None else self.type.to_state(wire))
        except RecursionError as exc:
            raise CodecError("the value is nested too deeply") from exc

    def _to_wire(self, attributes: bytes | str) -> Any:
        value = read_json(attributes)
        return None if value is None else self.type.to_wire(value)

    def strip_unknown(self, attributes: bytes | str) -> bytes:
        """Remove attributes that the schema lacks. Terraform does so before an upgrade.

        Without such attributes the text stays as it is.
        """
        value = read_json(attributes)
        known = _known_attributes(self.type, value)
        if known == value:
            return attributes.encode() if isinstance(attributes, str) else attributes
        return write_json(known)

    def merge_sensitive(
        self,
        attributes: bytes | str,
        stored: bytes | str | None,
        sent: Iterable[Path] = (),
        *,
        earlier: bytes | None = None,
    ) -> bytes:
        """Return the `sensitive_attributes` of a new value.

        These are the stored paths, those of the schema, and those that the provider sent, if they
        exist in the value.

        `earlier` is the value that `stored` belongs to. If it is given, the schema's paths count
        only if `stored` shows that its writer records them. Terraform before 1.8 does not, and
        plans an update for each mark that the configuration lacks.
        """
        paths = [_read_path(form) for form in read_json(stored or "[]") or []]
        with_schema = self.type.has_sensitive
        if with_schema and earlier is not None:
            old = read_json(earlier)
            expected = self._write_paths(old, _schema_paths(self.type, old))
            with_schema = bool(expected) and expected <= self._write_paths(old, paths)
        paths.extend(sent)
        if not paths and not with_schema:
            return b"[]"
        value = read_json(attributes)
        paths.extend(_schema_paths(self.type, value) if with_schema else ())
        return b"[" + b",".join(sorted(self._write_paths(value, paths))) + b"]"

    def _write_paths(self, value: Any, paths: Iterable[Path]) -> set[bytes]:
        return {write_json(_write_path(self.type, value, path)) for path in paths} - {b"null"}


def _unpack(data: bytes) -> Any:
    try:
        return msgpack.unpackb(data)
    except (ValueError, TypeError) as exc:
        raise CodecError(f"invalid MessagePack: {exc}") from exc


def _known_attributes(type_: Type, value: Any) -> Any:
    if isinstance(value, dict):
        if isinstance(type_, ObjectType):
            known = type_.members
            return {k: _known_attributes(known[k].type, v) for k, v in value.items() if k in known}
        if isinstance(type_, MapType):
            return {key: _known_attributes(type_.element, item) for key, item in value.items()}
    if isinstance(value, list) and isinstance(type_, ListType):
        return [_known_attributes(type_.element, item) for item in value]
    return value


def _schema_paths(type_: Type, value: Any, base: tuple[str | int, ...] = ()) -> Iterator[Path]:
    """Iterate over the sensitive attributes, also those that are null."""
    if value is None or not type_.has_sensitive:
        return
    match type_:
        case ObjectType():
            for name, member in type_.members.items():
                if member.is_sensitive:
                    yield (*base, name)
                yield from _schema_paths(member.type, value.get(name), (*base, name))
        case MapType():
            for key, item in value.items():
                yield from _schema_paths(type_.element, item, (*base, key))
        case ListType():
            for index, item in enumerate(value):
                yield from _schema_paths(type_.element, item, (*base, index))


def _read_path(form: Any) -> Path:
    """Read one path of `sensitive_attributes`."""
    path: list[str | int] = []
    for step in form:
        match step:
            case {"type": "get_attr", "value": str() as name}:
                path.append(name)
            case {"type": "index", "value": {"value": str() | int() as key}}:
                path.append(key)
            case _:
                raise CodecError("invalid path in sensitive_attributes")
    return path


def _write_path(type_: Type, value: Any, path: Path) -> list[Any] | None:
    """Write a path for `sensitive_attributes`, up to the first set; None if it does not exist."""
    steps: list[Any] = []
    for step in path:
        if isinstance(type_, DynamicType) and value is not None:
            type_, value = parse_type(value["type"]), value["value"]
        if isinstance(type_, SetType):
            break
        items = dict(enumerate(value)) if isinstance(value, list) else value
        if not isinstance(items, dict) or step not in items:
            return None
        value = items[step]
        if isinstance(type_, ObjectType):
            steps.append({"type": "get_attr", "value": step})
            type_ = type_.members[str(step)].type
            continue
        kind = "string" if isinstance(step, str) else "number"
        steps.append({"type": "index", "value": {"value": step, "type": kind}})
        if isinstance(type_, TupleType):
            type_ = type_.items[int(step)]
        elif isinstance(type_, ListType | MapType):
            type_ = type_.element
    return steps
