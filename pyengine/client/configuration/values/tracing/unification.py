"""Terraform's implicit conversions, which give several values one type.

`true ? 1 : "a"` is the string "1", and `true ? ["b", "a"] : toset(["c"])` is a set. The values that
get one type are *peers*: the results of a conditional, the elements of a list, or the fields with
one name in several objects. kl does not repeat a conversion. It keeps a value that no conversion
can change, such as a string or a number among numbers, and makes any other one opaque.

An edit of a peer can change the type, so a number or a boolean reads its peers. Which keys lead to
them counts only if their types differ. Two branches can then still add a key each.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import Final

from pyengine.client.configuration.syntax.conversion import UNKNOWN
from pyengine.client.configuration.values.tracing.sources import (
    NOTHING,
    Reads,
    bundle,
    without_keys,
)
from pyengine.client.configuration.values.tracing.traced import Collection, Entry, Traced, opaque

_ANY_TYPE: Final = Traced(UNKNOWN)


def unify(value: Traced, others: Sequence[Traced]) -> Traced:
    """Return a value in the type that it has in common with others."""
    collection = value.content
    if not isinstance(collection, Collection):
        return _Peers([value, *others]).convert(value)
    if not (collection.is_uniform and all(map(_is_empty_constructor, others))):
        value = _Peers([value, *others]).convert(value)
    # An edit that turns another list into a set would convert this one.
    return value if collection.kind == "map" else value.reading(*(each.reads for each in others))


def unify_elements(collection: Collection) -> Collection:
    """Return a collection whose elements have one type, as in a list, a map or a set."""
    if collection.is_uniform:
        return collection
    converted = _Peers([Traced(collection)], by_field=False).convert_elements(collection)
    return replace(converted, is_uniform=True)


def unify_joined(joined: Collection, outer: Collection) -> Collection:
    """Return the elements of the collections in a list in one type, which an empty one also has."""
    peers = _Peers([entry.value for entry in outer.entries], outer.shape, by_field=False)
    return replace(peers.convert_elements(joined), is_uniform=True)


class _Peers:
    """At least the values that Terraform converts to one type."""

    def __init__(
        self, values: Sequence[Traced], around: Reads = NOTHING, *, by_field: bool = True
    ) -> None:
        """`around` has the sources that decide which values these are."""
        self._values, self._around, self._by_field = values, around, by_field
        self._inner: dict[object, _Peers] = {}

    def convert(self, value: Traced) -> Traced:
        """Return one of the values after the conversion."""
        content = value.content
        if content is None or isinstance(content, str):
            return value
        if not isinstance(content, Collection):
            return (value if len(self._types) == 1 else opaque(value)).reading(self._sources)
        if self._is_set and content.kind == "list" and not content.entries:
            content = replace(content, kind="set")
        if not self._keeps_elements(content):
            return opaque(value).reading(self._sources, self._around)
        converted = self.convert_elements(content)
        if content.kind == "map":
            converted.typing = self._typing
        return Traced(converted, value.reads)

    def convert_elements(self, collection: Collection) -> Collection:
        """Return one of the collections, with each element converted on first use."""
        entries = [entry.with_value(partial(self._element, entry)) for entry in collection.entries]
        is_uniform = False if self._are_like_objects else None
        return replace(
            collection, entries=entries, source=None, is_data=False, is_uniform=is_uniform
        )

    def _element(self, entry: Entry) -> Traced:
        field = entry.key.content if self._are_like_objects else None
        if field not in self._inner:
            self._inner[field] = _Peers(self._elements(field), self._around_elements)
        return self._inner[field].convert(entry.value)

    def _elements(self, field: object) -> list[Traced]:
        """Return one field of all values, or with None all their elements."""
        elements = []
        for value in self._values:
            collection = value.content
            if not isinstance(collection, Collection):
                elements.append(opaque(value))
            elif field is not None:
                elements.append(collection.by_key[field].value)
            elif collection.entries or _is_empty_constructor(value):
                elements += [entry.value for entry in collection.entries]
            else:  # an empty list or map has a type for its elements
                elements.append(_ANY_TYPE)
        return elements

    def _keeps_elements(self, collection: Collection) -> bool:
        """Return whether a collection keeps its kind, its keys and its order."""
        if collection.kind == "map":
            return self._maps_keep_keys
        return self._is_set if collection.kind == "set" else self._types == {"list"}

    @cached_property
    def _types(self) -> set[object]:
        return set(map(_type_of, self._values))

    @cached_property
    def _is_set(self) -> bool:
        """Return whether the common type is a set. A tuple becomes one, but a list does not."""
        others = (value.content for value in self._values if _type_of(value) != "set")
        return "set" in self._types and all(
            isinstance(other, Collection) and other.is_uniform is False for other in others
        )

    @cached_property
    def _maps_keep_keys(self) -> bool:
        """If a map and several objects fit no map type, all take the keys of the smallest one."""
        if len(self._values) < 3 or self._are_objects:
            return True
        if self._types != {"map"}:
            return False
        return self._have_same_keys or set(map(_type_of, self._elements(None))) <= {str}

    @cached_property
    def _are_objects(self) -> bool:
        return self._types == {"map"} and all(
            value.content.is_uniform is False for value in self._values
        )

    @cached_property
    def _have_same_keys(self) -> bool:
        maps = [value.content for value in self._values]
        return all(each.is_exact and each.by_key.keys() == maps[0].by_key.keys() for each in maps)

    @cached_property
    def _are_like_objects(self) -> bool:
        """Return whether each field gets a type of its own."""
        return self._by_field and self._are_objects and self._have_same_keys

    @cached_property
    def _around_elements(self) -> Reads:
        collections = (value for value in self._values if isinstance(value.content, Collection))
        return self._around.union(*(value.reads | value.content.shape for value in collections))

    @cached_property
    def _typing(self) -> Reads:
        around = self._around_elements
        return bundle(without_keys(around) if self._are_like_objects else around)

    @cached_property
    def _sources(self) -> Reads:
        around = self._around if len(self._types) > 1 else without_keys(self._around)
        return bundle(around.union(*(value.whole() for value in self._values)))


def _type_of(value: Traced) -> object:
    """Return the kind of a collection, or the class of a scalar. A null can have any type."""
    if isinstance(value.content, Collection):
        return value.content.kind
    return type(value.content) if isinstance(value.content, str | int) else UNKNOWN


def _is_empty_constructor(value: Traced) -> bool:
    """Return whether a value is `[]` or `{}`, which have no type for their elements."""
    content = value.content
    return isinstance(content, Collection) and content.is_uniform is False and not content.entries
