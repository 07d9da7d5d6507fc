"""Turn the body of a block into a value in Terraform's JSON syntax. Inner blocks become lists.

A value cannot have `dynamic` blocks, so each becomes a `for` expression with the same result.
"""

import re
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from cli.configuration.json_syntax import JsonElement
from cli.configuration.syntax import NativeElement

Json = Any

_TEMPLATE_PIECE: Final = re.compile(r"\$\$\{|%%\{|[$%]\{|.", re.DOTALL)


@dataclass(frozen=True)
class _Dynamic:
    iterator: str
    for_each: Json
    content: Json


def read_arguments(block: NativeElement | JsonElement) -> dict[str, Json]:
    """Return the arguments and inner blocks of a block."""
    if isinstance(block, JsonElement):
        body = _read_json(msgspec.json.decode(block.json))
    else:
        body = _read_native(block)
    return {name: _expand(value) for name, value in body.items()}


def _read_native(block: NativeElement) -> dict[str, Json]:
    found: dict[str, Json] = {}
    for member in block.members():
        if not member.is_block:  # the end of a heredoc needs a line of its own
            found[member.name] = f"${{{member.expression}\n}}"
            continue
        name, body = member.name, _read_native(member)
        is_dynamic = name == "dynamic" and member.labels and _is_dynamic(body)
        name = member.labels[0] if is_dynamic else name
        _add(found, name, _dynamic(name, body) if is_dynamic else body)
    return found


def _read_json(value: Json) -> Json:
    """Find dynamic blocks by their form, since a map may have the key "dynamic", too."""
    if isinstance(value, list):
        return list(map(_read_json, value))
    if not isinstance(value, dict):
        return value
    found: dict[str, Json] = {}
    for name, inner in zip(value, map(_read_json, value.values()), strict=True):
        blocks = [
            (label, body)
            for part in (_listed(inner) if name == "dynamic" else ())
            for label, bodies in (part.items() if isinstance(part, dict) else ())
            for body in _listed(bodies)
        ]
        if blocks and all(_is_dynamic(body) for _, body in blocks):
            for label, body in blocks:
                _add(found, label, _dynamic(label, body))
        else:
            found[name] = [*found[name], *_listed(inner)] if name in found else inner
    return found


def _is_dynamic(body: Json) -> bool:
    return isinstance(body, dict) and "for_each" in body and len(_listed(body.get("content"))) == 1


def _dynamic(label: str, body: dict[str, Json]) -> _Dynamic:
    iterator = str(body.get("iterator", label)).strip("${}\n ")
    return _Dynamic(iterator, body["for_each"], _listed(body["content"])[0])


def _add(body: dict[str, Json], name: str, block: Json) -> None:
    body[name] = [*_listed(body.get(name)), block]


def _listed(value: Json) -> list[Json]:
    return value if isinstance(value, list) else [] if value is None else [value]


def _expand(value: Json) -> Json:
    if isinstance(value, dict):
        return {name: _expand(inner) for name, inner in value.items()}
    if not isinstance(value, list):
        return value
    if any(isinstance(inner, _Dynamic) for inner in value):
        return f"${{{_expression(value)}\n}}"
    return list(map(_expand, value))


def _expression(value: Json) -> str:
    """Return a value in native syntax."""
    match value:
        case _Dynamic(iterator, for_each, content):
            element = "[{key = kl_key, value = kl_value}]"
            body = f"[for {iterator} in {element} : {_expression(content)}][0]"
            return f"[for kl_key, kl_value in {_expression(for_each)} : {body}]"
        case list():
            parts = (
                _expression(inner) if isinstance(inner, _Dynamic) else f"[{_expression(inner)}]"
                for inner in value
            )
            return f"concat([], {', '.join(parts)})" if value else "[]"
        case dict():
            members = (f"({_template(k)}) = {_expression(inner)}" for k, inner in value.items())
            return f"{{{', '.join(members)}}}"
        case str() if value.startswith("${") and value.endswith("\n}"):
            return f"({value[2:-1]})"
        case str():
            return _template(value)
    return msgspec.json.encode(value).decode()


def _template(text: str) -> str:
    """Quote a template of a JSON file. Only text outside its interpolations takes escapes."""
    pieces, depth = [], 0
    for piece in _TEMPLATE_PIECE.findall(text):
        if depth or piece in ("${", "%{"):
            depth += piece.endswith("{") - (piece == "}")
            pieces.append(piece)
        else:
            pieces.append(msgspec.json.encode(piece).decode()[1:-1])
    return f'"{"".join(pieces)}"'
