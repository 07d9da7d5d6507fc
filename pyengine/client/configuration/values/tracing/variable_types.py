"""Convert the value of a variable or an output to its type, and keep the sources of each part."""

from dataclasses import replace
from functools import partial

from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.conversion import UNKNOWN, Type, convert
from pyengine.client.configuration.values.tracing.functions import call, to_set
from pyengine.client.configuration.values.tracing.traced import (
    ERROR,
    Collection,
    Entry,
    Traced,
    constant,
    opaque,
    select,
)
from pyengine.client.configuration.values.tracing.unification import unify_elements


def parse_type(term: terms.Term | None) -> Type:
    """Return the constraint in a `type` argument."""
    match term:
        case None:
            return "any"
        case terms.Literal(str(text)):  # in a JSON file
            return parse_type(terms.parse(text))
        case terms.Name("list" | "map" as name):
            return name, "any"
        case terms.Name(name):
            return name
        case terms.Call(function, [inner, *default]):
            return function, parse_type(inner), *map(terms.constant, default)
        case terms.Object(fields):
            return {name: parse_type(inner) for name, inner in fields.items()}
    return UNKNOWN


def with_type(value: Traced, kind: Type) -> Traced:
    """Return a value as a variable of a type has it."""
    collection = value.content
    if kind == "any":
        return value
    if not isinstance(collection, Collection):
        scalar = convert(collection, kind)
        return value if scalar is collection else Traced(scalar, value.reads)
    match kind, collection.kind:
        case ("object", dict(attributes)), "map":
            entries = [
                Entry(Traced(name), partial(_attribute, Traced(collection), name, inner))
                for name, inner in attributes.items()
            ]
            return Traced(Collection("map", entries, is_uniform=False), value.reads)
        case ("list" | "set", _), "set":
            return with_type(call("tolist", [value]), kind)
        case (("map", inner), "map") | (("list" | "set", inner), "list"):
            entries = [
                entry.with_value(partial(_element, entry, inner)) for entry in collection.entries
            ]
            converted = replace(collection, entries=entries, is_uniform=not _is_open(inner) or None)
            converted = unify_elements(converted)
            return Traced(to_set(converted) if kind[0] == "set" else converted, value.reads)
    return opaque(value)


def _element(entry: Entry, kind: Type) -> Traced:
    return with_type(entry.value, kind)


def _attribute(holder: Traced, name: str, kind: Type) -> Traced:
    match kind:
        case "optional", inner, *default:
            value = select(holder, Traced(name), may_fail=True)
            if value.content is None or value.content is ERROR:
                given = default[0] if default else None
                # In a map, a default without a type would take that of the other elements.
                is_exact = given is None or not _is_open(inner)
                value = constant(given if is_exact else UNKNOWN).reading(value.reads)
            return with_type(value, inner)
    return with_type(select(holder, Traced(name)), kind)


def _is_open(kind: Type) -> bool:
    """Return whether a type constraint may contain `any`."""
    return "'any'" in repr(kind)
