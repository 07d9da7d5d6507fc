"""Convert the value of a variable to its type, and keep the sources of each part."""

from dataclasses import replace
from functools import partial

from pyengine._workflows.configuration.conversion import UNKNOWN, Type, convert
from pyengine._workflows.configuration.tracing.functions import call, constant, to_set
from pyengine._workflows.configuration.tracing.traced import (
    ERROR,
    Collection,
    Entry,
    Traced,
    opaque,
    select,
)


def with_type(value: Traced, kind: Type) -> Traced:
    """Return a value with the sets and the optional attributes of a type."""
    collection = value.content
    if kind == "any" or collection is ERROR:
        return value
    if not isinstance(collection, Collection):
        scalar = convert(collection, kind)
        return value if scalar is collection else Traced(scalar, value.reads)
    match kind:
        case "object", dict(attributes):
            entries = [
                Entry(Traced(name), partial(_attribute, Traced(collection), name, inner))
                for name, inner in attributes.items()
            ]
            return Traced(Collection("map", entries), value.reads)
        case "map" | "list" | "set" as name, inner:
            entries = [
                entry.with_value(partial(_element, entry, inner)) for entry in collection.entries
            ]
            converted = Traced(replace(collection, entries=entries), value.reads)
            if name == "list":
                return call("tolist", [converted])
            return to_set(converted) if name == "set" else converted
    return opaque(value)


def _element(entry: Entry, kind: Type) -> Traced:
    return with_type(entry.value, kind)


def _attribute(holder: Traced, name: str, kind: Type) -> Traced:
    value = select(holder, Traced(name))
    match kind:
        case "optional", inner, *default:
            if value.content is None or value.content is ERROR:
                value = constant(default[0] if default else None).reading(value.reads)
            return with_type(value, inner)
    return opaque(value) if kind is UNKNOWN else with_type(value, kind)
