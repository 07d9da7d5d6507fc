"""Decode a data file into parts, so that an instance reads only those that it selects.

Terraform's decoders convert some scalars in ways that kl does not repeat, such as `010` and `yes`
in YAML. Such a scalar is *inexact*: it has a hash, but is opaque. So is a map with such a key,
and a whole document that Terraform may reject, because `try` would then take its next argument.

A YAML anchor shares a value. So whatever reads a part of it, at any of its places, reads all of it.
"""

import csv
import io
import json
import re
import unicodedata
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value
from pyengine.client.configuration.values.tracing.sources import Source
from pyengine.client.configuration.values.tracing.traced import (
    Traced,
    name_first,
    written_list,
    written_map,
)

_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")
_CSV_FIELD: Final = r'(?:"(?:[^"\r]|"")*+"|[^",\r\n]*+)'
_CSV: Final = re.compile(rf"{_CSV_FIELD}(?:[,\n]{_CSV_FIELD})*+")
_YAML_KEYWORDS: Final = {"true": True, "false": False, "null": None, "~": None, "": None}
# The plain scalars that YAML may take for another type than a string. An IP address is none.
_MAYBE_TYPED: Final = re.compile(
    r"(?i)y|n|yes|no|on|off|true|false|null|[-+]?\.(inf|nan)|<<"
    r"|[-+]?[0-9_]*\.?[0-9_]*(e[-+]?[0-9]+)?|[-+]?0[xob][0-9a-f_]+|[0-9]{4}-[0-9]+-[0-9]+([t ].*)?"
)


class Inexact(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A part of a document whose value in Terraform is not certain."""

    written: object


class Anchored(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A part of a YAML document that has an anchor, is an alias, or merges aliases."""

    # The name and the data of each such anchor.
    anchors: list[tuple[str, object]]
    data: object


def decode(function: str, text: str) -> Value:
    """Return the result of `yamldecode`, `jsondecode` or `csvdecode`."""
    try:
        if function == "yamldecode":
            return _decode_yaml(text)
        if function == "jsondecode":
            return _decode_json(text)
        return _decode_csv(text.replace("\r\n", "\n"))
    except (ValueError, KeyError, csv.Error):  # KeyError: an alias has no anchor
        return Inexact(text)


def trace_data(data: Value, source: Source, document: Source | None = None) -> Traced:
    """Return decoded data that is written at a source.

    `document` is the source of the whole document, if that has anchors.
    """
    if isinstance(data, Anchored):
        document = document or source
        anchors = (document.child(("anchor", name), own, f"&{name}") for name, own in data.anchors)
        shared = frozenset(anchors)
        for anchor in shared:
            anchor.is_spelled = True
        return trace_data(data.data, source, document).reading(shared)

    trace = partial(trace_data, document=document)
    if isinstance(data, dict):
        collection = written_map(source, data, trace)
    elif isinstance(data, list):
        collection = written_list(source, data, trace, _name_parts)
    else:
        return Traced(UNKNOWN if isinstance(data, Inexact) else data, frozenset([source]))
    collection.is_data = document is None
    return Traced(collection, frozenset([source.presence]))


def _name_parts(item: Value) -> list[Value]:
    """Return the parts that may name an element of a list."""
    item = _bare(item)
    if not isinstance(item, dict):
        return [item]
    return [part for part in map(_bare, name_first(item)) if not isinstance(part, dict | list)]


def _bare(data: Value) -> Value:
    return _bare(data.data) if isinstance(data, Anchored) else data


def _decode_json(text: str) -> Value:
    return _from_json(
        json.loads(
            text,
            object_pairs_hook=_with_unique_keys,
            parse_int=lambda number: int(number) if _INTEGER.fullmatch(number) else Inexact(number),
            parse_float=Inexact,
            parse_constant=int,  # which refuses NaN and Infinity
        )
    )


def _from_json(value: Value) -> Value:
    if isinstance(value, dict):
        return {_normalized(key): _from_json(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return list(map(_from_json, value))
    return _normalized(value) if isinstance(value, str) else value


def _with_unique_keys(pairs: Sequence[tuple[str, Value]]) -> dict[str, Value]:
    fields = dict(pairs)
    if len(fields) < len(pairs):
        raise ValueError("a key is repeated")
    return fields


def _decode_csv(text: str) -> Value:
    if not _CSV.fullmatch(text):
        raise ValueError("a quote is misplaced")
    header, *rows = filter(None, csv.reader(io.StringIO(text)))
    _with_unique_keys([(name, None) for name in header])
    return [dict(zip(header, row, strict=True)) for row in rows]


def _decode_yaml(text: str) -> Value:
    import yaml  # type: ignore[import-untyped]

    # Only the parser's events have the names of anchors.
    reader = _YamlReader(yaml.parse(text, yaml.CBaseLoader))
    try:
        (documents,) = reader.read_items()
    except yaml.YAMLError:
        return Inexact(text)
    ((data,),) = documents
    return Anchored([], data) if reader.anchors else data


class _YamlReader:
    """Builds data from the events of a YAML parser."""

    def __init__(self, events: Iterator[Any]) -> None:
        self._events = events
        self.anchors: dict[str, Anchored] = {}

    def read_items(self) -> list[Value]:
        """Return the items up to the end of the current collection, document or stream."""
        items = []
        for event in self._events:
            if type(event).__name__.endswith("EndEvent"):
                break
            items.append(self._read(event))
        return items

    def _read(self, event: Any) -> Value:  # noqa: ANN401 - PyYAML is imported on first use
        name = getattr(event, "anchor", "")
        if getattr(event, "tag", None):
            raise ValueError("Terraform knows few tags")
        data: Value
        match type(event).__name__:
            case "AliasEvent":
                return self.anchors[name]
            case "ScalarEvent":
                data = _from_yaml_scalar(event.value, is_plain=not event.style)
            case "MappingStartEvent":
                items = self.read_items()
                data = _from_yaml_map(list(zip(items[::2], items[1::2], strict=True)))
            case _:
                data = self.read_items()
        if not name:
            return data
        self.anchors[name] = Anchored([(name, data)], data)
        return self.anchors[name]


def _from_yaml_scalar(text: str, *, is_plain: bool) -> Value:
    if not is_plain or not (text in _YAML_KEYWORDS or _MAYBE_TYPED.fullmatch(text)):
        return _normalized(text)
    return int(text) if _INTEGER.fullmatch(text) else _YAML_KEYWORDS.get(text, Inexact(text))


def _from_yaml_map(pairs: list[tuple[Value, Value]]) -> Value:
    for key, value in pairs:
        is_merge = key in ("<<", Inexact("<<"))
        if not isinstance(key, str | int | Inexact) or (
            is_merge and not isinstance(_bare(value), dict)
        ):
            raise ValueError("Terraform may refuse this key")
    base: Value = {}
    # Decoders agree on `<<` only if it comes first.
    if pairs and pairs[0][0] == Inexact("<<"):
        base, pairs = pairs[0][1], pairs[1:]
    if not all(type(key) in (str, int) for key, _ in pairs):
        return _with_anchors_of([base, pairs], Inexact([base, pairs]))
    own = {str(key): value for key, value in pairs}
    # Its own fields come first, for `_name_parts`.
    return _with_anchors_of(base, own | _bare(base) | own) if base else own


def _with_anchors_of(parts: Value, data: Value) -> Anchored:
    return Anchored(list(_anchors_in(parts)), data)


def _anchors_in(data: Value) -> Iterator[tuple[str, object]]:
    if isinstance(data, Anchored):
        yield from data.anchors
        yield from _anchors_in(data.data)
    elif isinstance(data, dict | list | tuple):
        for inner in data.values() if isinstance(data, dict) else data:
            yield from _anchors_in(inner)


def _normalized(text: str) -> str:
    """Raises ValueError for half of a surrogate pair, which JSON can spell."""
    return unicodedata.normalize("NFC", text.encode().decode())
