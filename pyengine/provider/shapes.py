"""Reduce the output of `terraform providers schema -json` to what masking and typed views need.

A shape has only names, nesting and the sensitive flag. The attribute types say which SQL type a
column gets, and which blocks are single. The comment of kl.import_provider_schemas has both
grammars. `kl provider import` and the catalog's generator both start here.
"""

import re
from collections.abc import Iterator
from typing import Final, Literal, TypeAlias

import msgspec
from msgspec import Struct

from pyengine.errors import KilolockError

Shape: TypeAlias = bool | str | list["Shape"] | dict[str, "Shape"]
_Nesting: TypeAlias = Literal["single", "group", "list", "set", "map"]

_COMMAND: Final = "terraform providers schema -json"


class TypeShapes(Struct, omit_defaults=True):
    """A resource type or data source, with a shape for each release of its provider."""

    source: str
    mode: str
    type: str
    shapes: list[Shape]
    # Also one for each release. A data source has none, because it gets no typed view.
    attribute_types: list[Shape] = []


class _Attribute(Struct):
    type: object = None
    nested_type: "_NestedType | None" = None
    sensitive: bool = False


class _NestedType(Struct):
    nesting_mode: _Nesting
    attributes: dict[str, _Attribute] = {}


class _Block(Struct):
    attributes: dict[str, _Attribute] = {}
    block_types: dict[str, "_NestedBlock"] = {}


class _NestedBlock(Struct):
    nesting_mode: _Nesting
    block: _Block
    max_items: int = 0


class _Schema(Struct):
    block: _Block


class _Provider(Struct):
    resource_schemas: dict[str, _Schema] = {}
    data_source_schemas: dict[str, _Schema] = {}


class _Document(Struct):
    format_version: str
    provider_schemas: dict[str, _Provider] = {}


def read_shapes(text: str, name: str) -> list[TypeShapes]:
    """Return the types in the file `name`. Raises `invalid_request`."""
    try:
        document = msgspec.json.decode(text, type=_Document)
        types = list(_types(document))
    except (msgspec.DecodeError, ValueError, RecursionError) as exc:
        raise _refused(f"{name} is not the output of {_COMMAND} ({exc})") from None
    if document.format_version.partition(".")[0] not in ("0", "1"):
        raise _refused(f"{name} has an unknown format_version; upgrade kl")
    if not types:
        raise _refused(f"{name} has no schemas; run this in an initialized root module: {_COMMAND}")
    return types


def _types(document: _Document) -> Iterator[TypeShapes]:
    for source, provider in document.provider_schemas.items():
        if not re.fullmatch("[^/]+/[^/]+/[^/]+", source):
            raise ValueError("a provider is not named HOST/NAMESPACE/TYPE")
        by_mode = {"managed": provider.resource_schemas, "data": provider.data_source_schemas}
        for mode, schemas in by_mode.items():
            for name, schema in schemas.items():
                types = [_types_in_block(schema.block)] if mode == "managed" else []
                yield TypeShapes(source, mode, name, [_block_shape(schema.block)], types)


def _block_shape(block: _Block) -> Shape:
    shape = {name: _attribute_shape(attribute) for name, attribute in block.attributes.items()}
    for name, nested in block.block_types.items():
        shape[name] = _nested(nested.nesting_mode, _block_shape(nested.block))
    return shape


def _attribute_shape(attribute: _Attribute) -> Shape:
    if attribute.sensitive:
        return True
    if nested := attribute.nested_type:
        return _nested(nested.nesting_mode, _block_shape(_Block(nested.attributes)))
    return _type_shape(attribute.type)


def _type_shape(kind: object) -> Shape:
    match kind:
        case "string" | "number" | "bool":
            return False
        case "dynamic" | ["tuple", _]:
            return "any"
        case ["list" | "set" | "map" as nesting, element]:
            return _nested(str(nesting), _type_shape(element))
        case ["object", dict(fields), *_]:
            return {name: _type_shape(field) for name, field in fields.items()}
    raise ValueError("an attribute has no valid type")


def _nested(nesting: str, element: Shape) -> Shape:
    if nesting in ("list", "set"):
        return [element]
    return {"*": element} if nesting == "map" else element


def _types_in_block(block: _Block) -> Shape:
    types: dict[str, Shape] = {}
    for name, attribute in block.attributes.items():
        if inner := attribute.nested_type:
            types[name] = _nested_types(_NestedBlock(inner.nesting_mode, _Block(inner.attributes)))
        else:
            types[name] = _reduced_type(attribute.type)
    for name, nested in block.block_types.items():
        types[name] = _nested_types(nested)
    return types


def _nested_types(nested: _NestedBlock) -> Shape:
    if nested.nesting_mode in ("single", "group"):
        return _types_in_block(nested.block)
    if nested.nesting_mode in ("list", "set") and nested.max_items == 1:
        return [_types_in_block(nested.block)]
    return "any"


def _reduced_type(kind: object) -> Shape:
    match kind:
        case "string" | "number" | "bool":
            return str(kind)
        case ["list" | "set", "string"]:
            return ["string"]
        case ["object", dict(fields), *_]:
            return {name: _reduced_type(field) for name, field in fields.items()}
    return "any"


def _refused(message: str) -> KilolockError:
    return KilolockError("invalid_request", message)
