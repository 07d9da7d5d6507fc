"""Turn the body of a block into a value in Terraform's JSON syntax. Inner blocks become lists.

A value cannot have `dynamic` blocks, so each becomes a `for` expression with the same result.
"""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from pyengine.client.configuration.syntax.json_syntax import JsonElement
from pyengine.client.configuration.syntax.native_syntax import NativeElement
from pyengine.hcl.quoting import quoted_template

Json = Any
# The variables of the `for` expression that stands for a dynamic block.
DYNAMIC_NAMES: Final = ["kl_key", "kl_value"]


@dataclass(frozen=True)
class Native:
    """An expression in native syntax, which must not be quoted like a string."""

    expression: str


@dataclass(frozen=True)
class _Dynamic:
    """A `dynamic` block, which repeats `content` for each element of `for_each`."""

    iterator: str
    for_each: Json
    content: Json


def read_arguments(block: NativeElement | JsonElement) -> dict[str, Json]:
    """Return the arguments and inner blocks of a block."""
    body = read_json(block.json) if isinstance(block, JsonElement) else read_native(block)
    return {name: _expand(value) for name, value in body.items()}


def to_native(value: Json, quote: Callable[[str], str] = quoted_template) -> str:
    """Return a JSON value in native syntax.

    Strings are templates by default. Pass `quoting.quoted` as `quote` if they are literal text.
    """
    match value:
        case Native(expression):
            return f"({expression}\n)"
        case _Dynamic(iterator, for_each, content):
            key, value = DYNAMIC_NAMES
            element = f"[{{key = {key}, value = {value}}}]"
            body = f"[for {iterator} in {element} : {to_native(content)}][0]"
            return f"[for {key}, {value} in {to_native(for_each)} : {body}]"
        case list() if any(isinstance(inner, _Dynamic) for inner in value):
            parts = (inner if isinstance(inner, _Dynamic) else [inner] for inner in value)
            return f"concat([], {', '.join(map(to_native, parts))})"
        case list():
            return f"[{', '.join(to_native(inner, quote) for inner in value)}]"
        case dict():
            members = (f"{quote(key)} = {to_native(inner, quote)}" for key, inner in value.items())
            return f"{{{', '.join(members)}}}"
        case str():
            return quote(value)
    return msgspec.json.encode(value).decode()


def read_native(block: NativeElement) -> dict[str, Json]:
    """Return the members of a block in native syntax, as `to_native` takes them."""
    found: dict[str, Json] = {}
    for member in block.members():
        if not member.is_block:
            found[member.name] = Native(member.expression)
            continue
        name, body = member.name, read_native(member)
        is_dynamic = name == "dynamic" and member.labels and _is_dynamic(body)
        name = member.labels[0] if is_dynamic else name
        _add(found, name, _dynamic(name, body) if is_dynamic else body)
    return found


def read_json(text: bytes) -> Json:
    """Return the same for a value in JSON syntax. A fraction keeps its digits."""
    return json.loads(text, object_pairs_hook=_json_object, parse_float=msgspec.Raw)


def _json_object(members: list[tuple[str, Json]]) -> dict[str, Json]:
    """Find dynamic blocks by their form, since a map may have the key "dynamic", too."""
    found: dict[str, Json] = {}
    for name, inner in members:
        blocks = list(labelled_bodies(inner)) if name == "dynamic" else []
        if blocks and all(_is_dynamic(body) for _, body in blocks):
            for label, body in blocks:
                _add(found, label, _dynamic(label, body))
        elif name in found:  # a repeated name is one more block
            found[name] = as_list(found[name]) + as_list(inner)
        else:
            found[name] = inner
    return found


def labelled_bodies(value: Json) -> Iterator[tuple[str, Json]]:
    """Yield the label and the body of each block with one label. Every level may be a list."""
    for part in as_list(value):
        if isinstance(part, dict):
            for label, bodies in part.items():
                for body in as_list(bodies):
                    yield label, body


def _is_dynamic(body: Json) -> bool:
    return isinstance(body, dict) and "for_each" in body and len(as_list(body.get("content"))) == 1


def _dynamic(label: str, body: dict[str, Json]) -> _Dynamic:
    iterator = body.get("iterator", label)
    name = iterator.expression if isinstance(iterator, Native) else str(iterator)
    return _Dynamic(name.strip("${}\n "), body["for_each"], as_list(body["content"])[0])


def _add(body: dict[str, Json], name: str, block: Json) -> None:
    body[name] = [*as_list(body.get(name)), block]


def as_list(value: Json) -> list[Json]:
    """Return the blocks that a member stands for. JSON needs no list around a single one."""
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def _expand(value: Json) -> Json:
    """Replace native expressions and dynamic blocks with interpolations, which JSON can hold."""
    if isinstance(value, Native):  # the end of a heredoc needs a line of its own
        return f"${{{value.expression}\n}}"
    if isinstance(value, dict):
        return {name: _expand(inner) for name, inner in value.items()}
    if not isinstance(value, list):
        return value
    if any(isinstance(inner, _Dynamic) for inner in value):
        return _expand(Native(to_native(value)))
    return list(map(_expand, value))
