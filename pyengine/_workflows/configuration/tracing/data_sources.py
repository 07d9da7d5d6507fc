"""The attributes of data sources, with the values that a plan has read.

Each instance is a source, and so is each attribute and each key of a map. The state does not tell
a list from a set, so such a value is opaque. A data source that only the apply reads has no values.
"""

import re
from collections.abc import Callable, Iterable
from functools import cache
from typing import Final

from pyengine._workflows.configuration.addresses import Node, enclosing, node_of, parse_target, show
from pyengine._workflows.configuration.conversion import UNKNOWN, Value
from pyengine._workflows.configuration.tracing.sources import Source
from pyengine._workflows.configuration.tracing.traced import Text, Traced, opaque, written_map

# Returns the address and the attributes of each instance of a data source.
ReadInstances = Callable[[Node], Iterable[tuple[str, dict[str, Value]]]]

_STEP: Final = "data source"
# Such a string may stand for a number.
_FRACTION: Final = re.compile(r"-?[0-9]+[.eE][-+.0-9eE]+")


class DataSources:
    """The data sources of one plan."""

    def __init__(self, read: ReadInstances = lambda _: ()) -> None:
        self._read = read
        self._instances = cache(self._trace_instances)

    def value(self, block: Node, keys: tuple[Value, ...]) -> Traced:
        """Return an instance, given its key after those of the module calls around it."""
        instances = self._instances(block)
        if keys in instances:
            return instances[keys]
        if UNKNOWN not in keys:
            return Traced(UNKNOWN)
        return opaque(*(instances[own] for own in instances if _may_be(keys, own)))

    def _trace_instances(self, block: Node) -> dict[tuple[Value, ...], Traced]:
        instances = {}
        for address, attributes in self._read(block):
            keys = instance_keys(address)
            source = Source((_STEP, show(block), keys), attributes, show(block))
            instances[keys] = _trace(attributes, source)
        return instances


def instance_keys(address: str) -> tuple[int | str | None, ...]:
    """Return the key of each module call in the address of an instance, and then its own."""
    target = parse_target(address)
    keys = [key for _, key in target.steps]
    calls = keys[1 : 2 * len([*enclosing(target.node.module)]) : 2]  # each has two steps
    return tuple(
        key.replace("$${", "${").replace("%%{", "%{") if isinstance(key, str) else key
        for key in (*calls, keys[-1])
    )


def data_source_of(source: Source) -> Node | None:
    """Return the data source of whose value a source is a part."""
    step = next(source.lineage()).step
    return node_of(step[1]) if isinstance(step, tuple) and step[0] == _STEP else None


def has_type(value: Value) -> bool:
    """Return whether a value has the form in which a state stores one of a dynamic type."""
    return isinstance(value, dict) and value.keys() == {"value", "type"}


def _may_be(keys: tuple[Value, ...], actual: tuple[Value, ...]) -> bool:
    return all(key in (UNKNOWN, own) for key, own in zip(keys, actual, strict=True))


def _trace(value: Value, source: Source) -> Traced:
    if isinstance(value, dict) and not has_type(value):
        collection = written_map(source, value, _trace)
        collection.is_data, collection.is_uniform = True, None
        return Traced(collection, frozenset([source.presence]))
    if isinstance(value, str) and not _FRACTION.fullmatch(value):
        return Traced(value, frozenset([source]), Text(source))
    is_exact = value is None or isinstance(value, int)
    return Traced(value if is_exact else UNKNOWN, frozenset([source]))
