"""The types of a schema. Each type converts its values from state JSON to the wire and back.

On the wire, dynamic values are `[type, value]` and sets have no order. In state JSON, dynamic
values are `{"value": ..., "type": ...}` and sets are in Terraform's order.
"""

from collections.abc import Callable, Iterable, Mapping
from decimal import Decimal
from types import MappingProxyType
from typing import Any, Final, NamedTuple
from unicodedata import normalize

import msgpack
import msgspec

from pyengine.codec.text import (
    CodecError,
    number_sort_text,
    number_text,
    parse_number,
    quote,
    wire_number,
    write_json,
)
from pyengine.text.wording import listed

Convert = Callable[[Any], Any]

_BOOLEANS: Final = MappingProxyType({"true": True, "1": True, "false": False, "0": False})
_KINDS: Final[Mapping[type, str]] = MappingProxyType(
    {bool: "a bool", str: "a string", bytes: "bytes", list: "a list", dict: "an object"}
)


class Type:
    """A type of the schema. `to_wire` and `to_state` convert values other than null."""

    def __init__(self, to_wire: Convert, to_state: Convert, *inner: "Type") -> None:
        self.to_wire = to_wire
        self.to_state = to_state
        self.has_dynamic: bool = any(item.has_dynamic for item in inner)
        self.has_sensitive: bool = any(item.has_sensitive for item in inner)

    def sort_text(self, value: Any) -> str:
        """Return the string by which Terraform sorts sets of objects or lists with this value."""
        raise AssertionError(f"sets cannot contain {value}")

    def sort_key(self, value: Any) -> Any:
        """Return the key by which Terraform sorts sets of this type."""
        return self.sort_text(value)


class StringType(Type):
    """Text in Unicode normalization form C."""

    def __init__(self) -> None:
        super().__init__(_string_to_wire, _string_to_state)

    def sort_text(self, value: Any) -> str:
        return quote(value)

    def sort_key(self, value: Any) -> Any:
        return value


def _string_to_wire(value: Any) -> str:
    if type(value) is bool:
        return "true" if value else "false"
    return number_text(value) if type(value) in (int, Decimal) else _string_to_state(value)


def _string_to_state(value: Any) -> str:
    if type(value) is not str:
        raise mismatch("a string", value)
    return value if value.isascii() else normalize("NFC", value)


class NumberType(Type):
    """A number of any size. No digit is ever lost."""

    def __init__(self) -> None:
        super().__init__(_number_to_wire, _number_to_state)

    def sort_text(self, value: Any) -> str:
        return number_sort_text(self.sort_key(value))

    def sort_key(self, value: Any) -> Any:
        return Decimal(write_json(value).decode())


def _number_to_wire(value: Any) -> int | float | str:
    number = parse_number(value) if type(value) is str else value
    if type(number) not in (int, Decimal):
        raise mismatch("a number", value)
    return wire_number(number)


def _number_to_state(value: Any) -> int | msgspec.Raw:
    if type(value) is int:
        return value
    if type(value) not in (float, str):
        raise mismatch("a number", value)
    number = Decimal(repr(value)) if type(value) is float else parse_number(value)
    return msgspec.Raw(number_text(number).encode())


class BoolType(Type):
    """True or false."""

    def __init__(self) -> None:
        super().__init__(_bool_to_wire, _bool_to_state)

    def sort_text(self, value: Any) -> str:
        return "T" if value else "F"


def _bool_to_wire(value: Any) -> bool:
    return _bool_to_state(_BOOLEANS.get(value, value) if type(value) is str else value)


def _bool_to_state(value: Any) -> bool:
    if type(value) is not bool:
        raise mismatch("a bool", value)
    return value


class ListType(Type):
    """A list of values of one type."""

    def __init__(self, element: Type) -> None:
        super().__init__(
            _list_converter(element.to_wire), _list_converter(element.to_state), element
        )
        self.element = element

    def sort_text(self, value: Any) -> str:
        return f"[{_sort_texts((self.element, item) for item in value)}]"


class SetType(ListType):
    """A set: equal values are sent and stored once."""

    def __init__(self, element: Type) -> None:
        super().__init__(element)
        list_to_wire, list_to_state = self.to_wire, self.to_state
        self.to_wire = lambda value: _distinct(list_to_wire(value))
        self.to_state = lambda value: self._ordered(list_to_state(value))

    def _ordered(self, items: list[Any]) -> list[Any]:
        if len(items) < 2:
            return items
        # The JSON text breaks ties between values that Terraform sorts alike.
        distinct = [item for _, item in sorted({write_json(item): item for item in items}.items())]
        known = sorted((item for item in distinct if item is not None), key=self.element.sort_key)
        return known if len(known) == len(distinct) else [*known, None]


def _distinct(items: list[Any]) -> list[Any]:
    return list({msgspec.json.encode(item): item for item in items}.values())


def _list_converter(convert: Convert) -> Convert:
    def convert_list(value: Any) -> list[Any]:
        if type(value) is not list:
            raise mismatch("a list", value)
        found: list[Any] = []
        try:
            for item in value:
                found.append(None if item is None else convert(item))  # noqa: PERF401 - errors need the index
        except CodecError as exc:
            raise exc.inside(f"[{len(found)}]") from exc
        return found

    return convert_list


class TupleType(Type):
    """A list of fixed length with a type for each position. Only dynamic values have it."""

    def __init__(self, items: Iterable[Type]) -> None:
        self.items = tuple(items)
        super().__init__(
            _tuple_converter([item.to_wire for item in self.items]),
            _tuple_converter([item.to_state for item in self.items]),
            *self.items,
        )

    def sort_text(self, value: Any) -> str:
        return f"<{_sort_texts(zip(self.items, value, strict=True))}>"


def _tuple_converter(converts: list[Convert]) -> Convert:
    def convert_tuple(value: Any) -> list[Any]:
        if type(value) is not list or len(value) != len(converts):
            raise mismatch(f"a list of {len(converts)}", value)
        found: list[Any] = []
        try:
            for convert, item in zip(converts, value, strict=True):
                found.append(None if item is None else convert(item))
        except CodecError as exc:
            raise exc.inside(f"[{len(found)}]") from exc
        return found

    return convert_tuple


class MapType(Type):
    """Values of one type by name."""

    def __init__(self, element: Type) -> None:
        super().__init__(_map_converter(element.to_wire), _map_converter(element.to_state), element)
        self.element = element

    def sort_text(self, value: Any) -> str:
        texts = (f"{quote(k)}:{_sort_texts([(self.element, v)])}" for k, v in value.items())
        return f"{{{''.join(texts)}}}"


def _map_converter(convert: Convert) -> Convert:
    def convert_map(value: Any) -> dict[str, Any]:
        if type(value) is not dict:
            raise mismatch("a map", value)
        found = {}
        key = ""
        try:
            for key in sorted(value, key=str):
                item = value[key]
                found[_string_to_state(key)] = None if item is None else convert(item)
        except CodecError as exc:
            raise exc.inside(f'["{key}"]') from exc
        return found

    return convert_map


class Member(NamedTuple):
    """An attribute or nested block of an object.

    `absent` is stored and sent instead of null: nested blocks are empty, never null.
    """

    name: str
    type: Type
    absent: Any = None
    is_sensitive: bool = False
    is_write_only: bool = False


class ObjectType(Type):
    """An object. State JSON may lack attributes; a provider must send every one."""

    def __init__(self, members: Iterable[Member]) -> None:
        self.members = {member.name: member for member in sorted(members, key=lambda m: m.name)}
        every = self.members.values()
        to_wire = [_refuse if m.is_write_only else m.type.to_wire for m in every]
        to_state = [_refuse if m.is_write_only else m.type.to_state for m in every]
        super().__init__(
            _object_converter(every, to_wire, is_complete=False),
            _object_converter(every, to_state, is_complete=True),
            *(member.type for member in every),
        )
        self.has_sensitive |= any(member.is_sensitive for member in every)

    def sort_text(self, value: Any) -> str:
        return f"<{_sort_texts((m.type, value[m.name]) for m in self.members.values())}>"


def _object_converter(
    members: Iterable[Member], converts: list[Convert], *, is_complete: bool
) -> Convert:
    converters = [(m.name, c, m.absent) for m, c in zip(members, converts, strict=True)]
    names = {member.name for member in members}

    def convert_object(value: Any) -> dict[str, Any]:
        if type(value) is not dict:
            raise mismatch("an object", value)
        if not value.keys() <= names:
            raise CodecError(f"the schema has no attribute {min(map(str, value.keys() - names))!r}")
        if is_complete and len(value) < len(names):
            missing = listed(sorted(names - value.keys()), 5)
            raise CodecError(f"the provider left out attributes: {missing}")
        found = {}
        name = ""
        try:
            for name, convert, absent in converters:
                item = value.get(name)
                found[name] = absent if item is None else convert(item)
        except CodecError as exc:
            raise exc.inside(f".{name}") from exc
        return found

    return convert_object


def _refuse(_: Any) -> Any:
    raise CodecError("a write-only attribute must be null")


def _sort_texts(items: Iterable[tuple[Type, Any]]) -> str:
    return "".join(
        "~;" if value is None else f"{type_.sort_text(value)};" for type_, value in items
    )


def mismatch(required: str, value: Any) -> CodecError:
    """Return the error for a value of the wrong kind."""
    if type(value) in (msgpack.ExtType, msgpack.Timestamp):
        return CodecError("the value is unknown")
    return CodecError(f"{required} is required, not {_KINDS.get(type(value), 'a number')}")
