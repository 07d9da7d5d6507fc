"""Tell which arguments a read has changed, to decide on a second read and to compare the two.

sql/functions/refresh/second_reads.sql has the rule. Computed values, empty values and the order of
elements do not count, so that a provider's noise costs no second read.
"""

from typing import Any, Final

import msgspec

from pyengine.codec.schema import SchemaBlock

_DECODER: Final = msgspec.json.Decoder(float_hook=str)  # no number passes through a float


def changed_arguments(block: SchemaBlock, before: bytes, after: bytes) -> set[str]:
    """Return the names of the arguments that differ between two sets of attributes in JSON."""
    if before == after:
        return set()
    old, new = (_arguments(block, _DECODER.decode(text) or {}) for text in (before, after))
    return {name for name in old.keys() | new.keys() if old.get(name) != new.get(name)}


def _arguments(block: SchemaBlock, values: dict[str, Any]) -> dict[str, Any]:
    """Return the values of a block that a configuration can set, in a form that compares equal."""
    found = {}
    for attribute in block.attributes:
        if attribute.computed and not attribute.optional:
            continue
        value = values.get(attribute.name)
        if nested := attribute.nested_type:
            value = _nested(SchemaBlock(nested.attributes), nested.nesting, value)
        found[attribute.name] = _unordered(value)
    for inner in block.block_types:
        value = _nested(inner.block, inner.nesting, values.get(inner.type_name))
        found[inner.type_name] = _unordered(value)
    return {name: value for name, value in found.items() if value}


def _nested(block: SchemaBlock, nesting: str, value: Any) -> Any:  # noqa: ANN401
    if not value:
        return None
    if isinstance(value, list):
        return [_arguments(block, item or {}) for item in value]
    if nesting == "MAP":
        return {key: _arguments(block, item or {}) for key, item in value.items()}
    return _arguments(block, value)


def _unordered(value: Any) -> Any:  # noqa: ANN401
    if isinstance(value, list):
        return sorted(map(_unordered, value), key=repr)
    if isinstance(value, dict):
        return {key: _unordered(value[key]) for key in sorted(value)}
    return value
