"""The functions that pass the elements of collections on, each with its own sources.

A missing function makes its result opaque. That can only make more plans stale.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import takewhile
from os.path import commonprefix
from typing import Final

from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value
from pyengine.client.configuration.values.tracing import joins, scalars
from pyengine.client.configuration.values.tracing.sources import NOTHING, bundle
from pyengine.client.configuration.values.tracing.traced import (
    ERROR,
    Collection,
    Entry,
    Traced,
    as_key,
    beginning_of,
    collection_of,
    constant,
    in_order,
    is_complete,
    known,
    listed,
    opaque,
    plain,
    reads_of,
    select,
    tuple_of,
)
from pyengine.client.configuration.values.tracing.unification import (
    unify,
    unify_elements,
    unify_joined,
)

_NUMBER_OR_BOOL: Final = re.compile(r"(?i)[-+]?(?:[.0-9][-+.0-9ep]*|inf)|true|false")


def call(function: str, arguments: Sequence[Traced]) -> Traced:
    """Return the result of a function that reads no file."""
    match function, arguments:
        case "sensitive" | "nonsensitive", [value]:
            return value
        case "?", [condition, if_true, if_false]:
            return _choose(condition, if_true, if_false)
        case "merge" | "concat" | "setunion", _:
            return call_expanded(function, tuple_of(arguments))
        case "coalesce", _:
            return _coalesce(arguments)
        case "setproduct", _:
            return joins.multiply(arguments)
        case "==" | "!=", [left, right] if left.content is None or right.content is None:
            return _compare_with_null(function, left, right)
        case _, [Traced(Collection() as collection) as only]:
            if function not in collection.results:
                collection.results[function] = _reshape(function, collection)
            return collection.results[function].reading(only.reads)
    return _combine(function, arguments)


def call_expanded(function: str, arguments: Traced, place: object = None) -> Traced:
    """Return the result of `function(arguments...)`. `place` tells this call from others."""
    match function, arguments.content:
        case "merge", Collection() as outer:
            return Traced(joins.merge(outer, place), arguments.reads)
        case "concat", Collection() as outer:
            return Traced(joins.concatenate(outer), arguments.reads)
        case "setunion", Collection() as outer:
            return Traced(to_set(unify_joined(joins.chain(outer), outer)), arguments.reads)
    return opaque(arguments)


def beginning(function: str, arguments: Sequence[Traced]) -> str | None:
    """Return `Traced.beginning` for an unknown result of "template", "?" or `coalesce`."""
    texts = [beginning_of(argument) or "" for argument in arguments]
    if function == "coalesce":  # it fails instead of returning null or ""
        return ""
    if function == "?":
        return commonprefix(texts[1:]) or None  # noqa: RUF071 - they are not paths
    known_pieces = takewhile(lambda piece: piece.content is not UNKNOWN, arguments)
    return "".join(texts[: len(list(known_pieces)) + 1]) or None


def grouped(collection: Collection, *, as_lists: bool) -> Collection:
    """Return a map with one entry for each key: a list of its values, or else any one of them."""
    if not as_lists and len(collection.by_key) == len(collection.entries):
        return collection
    groups: dict[object, list[Entry]] = defaultdict(list)
    for entry in collection.entries:
        groups[object() if entry.key.content is UNKNOWN else entry.key.content].append(entry)
    entries = []
    for first, *others in groups.values():
        if as_lists and collection.unnamed:  # any element may belong to this group
            entries.append(first.with_value(lambda: opaque(Traced(collection))))
        elif as_lists:
            members = listed([first, *others], collection)
            entries.append(first.with_value(known(Traced(members))))
        elif others:
            values = [entry.value for entry in (first, *others)]
            entries.append(first.with_value(known(opaque(*values))))
        else:
            entries.append(first)
    return replace(collection, entries=entries)


def to_set(collection: Collection) -> Collection:
    """Return a list as a set. Only a string is its own key, and only strings have an order."""
    entries = []
    for entry in _without_duplicates(collection.entries):
        if isinstance(entry.value.content, str):
            entries.append(replace(entry, key=entry.value, reads=entry.value.reads))
        else:
            reads = entry.value.reads
            entries.append(Entry(Traced(UNKNOWN, reads), entry.compute, reads, is_certain=False))
    return replace(_decided_by_values(collection), kind="set", entries=entries, is_uniform=True)


def _combine(function: str, arguments: Sequence[Traced]) -> Traced:
    """Return the result of a function of a collection and further arguments, or of scalars."""
    match function, arguments:
        case "lookup", [Traced(Collection("map")) as table, key]:
            return select(table, key)
        case "lookup", [Traced(Collection("map")) as table, key, default]:
            return _lookup(table, key, default)
        case "element", [Traced(Collection("list") as items) as table, Traced(int(index)) as key]:
            return select(table, key) if index in items.by_key else opaque(table, key)
        case "zipmap", [Traced(Collection("list") as keys), Traced(Collection("list") as items)]:
            return _zip(keys, items).reading(reads_of(arguments))
    # No other function knows a result for a collection, so none needs its elements.
    needs_elements = function in ("join", "contains")
    values = [plain(each) if needs_elements else each.content for each in arguments]
    return constant(scalars.compute(function, values)).reading(opaque(*arguments).reads)


def _reshape(function: str, collection: Collection) -> Traced:
    """Return the result of a function of one collection."""
    match function, collection.kind:
        case "length", _ if collection.is_exact:
            return Traced(len(collection.entries), collection.shape)
        case "length", _:
            return Traced(UNKNOWN, collection.shape.union(*(e.reads for e in collection.entries)))
        case ("toset", "set") | ("[*]", "list"):
            result = collection
        case "toset", "list":
            result = to_set(unify_elements(collection))
        case ("tolist", "list") | ("tomap", "map"):
            result = unify_elements(collection)
        case ("tolist" | "[*]", "set") | ("values", "map"):
            result = listed(in_order(collection), collection)
            result.is_uniform = collection.is_uniform
        case "keys", "map":
            keys = (entry.with_value(known(entry.key)) for entry in in_order(collection))
            result = _list_of(keys, collection)
        case "flatten", "list" | "set":
            result = joins.flatten(collection)
        case "distinct" | "compact" | "sort", "list" | "set":
            result = _rearrange(function, _decided_by_values(collection))
        case _:
            return opaque(Traced(collection))
    return Traced(result)


def _rearrange(function: str, collection: Collection) -> Collection:
    """Return the result of `distinct`, `compact` or `sort`."""
    if function == "distinct":
        entries = _without_duplicates(in_order(unify_elements(collection)))
    else:
        entries = [
            entry.with_value(known(as_key(entry.value)))
            for entry in in_order(collection)
            if function == "sort" or entry.value.content not in (None, "")
        ]
    if not all(is_complete(plain(entry.value)) for entry in entries):
        entries = [replace(entry, is_certain=False) for entry in entries]
    elif function == "sort":
        entries.sort(key=lambda entry: entry.value.content)
    return _list_of(entries, collection)


def _list_of(entries: Iterable[Entry], like: Collection) -> Collection:
    """Return a list of the names in another collection."""
    return replace(listed(entries, like), shape_at=like.shape_at, is_uniform=True)


def _decided_by_values(collection: Collection) -> Collection:
    """Return a collection whose shape has the values of its members, as written names do."""
    is_written_out = collection.shape_at and all(
        isinstance(entry.value.content, str) for entry in collection.entries
    )
    if is_written_out:
        return collection
    return replace(collection, shape=collection.shape | bundle(collection.whole))


def _without_duplicates(entries: Iterable[Entry]) -> list[Entry]:
    """Return the first entry of each known value, one for all opaque values, and all others."""
    groups: dict[object, list[Entry]] = defaultdict(list)
    unknown = []
    for entry in entries:
        value = plain(entry.value)
        if entry.value.content is UNKNOWN:
            unknown.append(entry.value)
        else:
            groups[_hashable(value) if is_complete(value) else object()].append(entry)
    kept = []
    for first, *others in groups.values():
        if first.is_certain or not others:
            kept.append(first)
        else:  # any of them may be the one
            reads = NOTHING.union(*(entry.value.whole() for entry in others))
            kept.append(replace(first, reads=first.reads | bundle(reads)))
    if unknown:
        kept += collection_of(Traced(UNKNOWN, bundle(opaque(*unknown).reads)), "list").entries
    return kept


def _hashable(value: Value) -> object:
    if isinstance(value, dict):
        return dict, frozenset((key, _hashable(inner)) for key, inner in value.items())
    return type(value), tuple(map(_hashable, value)) if isinstance(value, list) else value


def _choose(condition: Traced, if_true: Traced, if_false: Traced) -> Traced:
    if isinstance(condition.content, bool):
        chosen, other = (if_true, if_false) if condition.content else (if_false, if_true)
        # The instances of a loop ignore its keys, unless these choose between two forms of it.
        keys = other.content.shape if isinstance(other.content, Collection) else NOTHING
        return unify(chosen, [other]).reading(condition.reads, bundle(condition.reads & keys))

    first, second = unify(if_true, [if_false]), unify(if_false, [if_true])
    one, other = first.content, second.content
    if not (isinstance(one, Collection) and isinstance(other, Collection)):
        return opaque(condition, if_true, if_false)
    entries = [replace(entry, is_certain=False) for entry in (*one.entries, *other.entries)]
    combinations = one.combinations + other.combinations
    both = Collection(one.kind, entries, one.shape | other.shape, combinations=combinations)
    both = listed(entries, both) if one.kind == "list" else grouped(both, as_lists=False)
    return Traced(both, first.reads | second.reads | condition.whole())


def _zip(keys: Collection, values: Collection) -> Traced:
    names = [as_key(entry.value) for entry in keys.entries]
    is_exact = keys.is_exact and values.is_exact and len(names) == len(values.entries)
    if not is_exact or any(name.content is UNKNOWN for name in names):
        return opaque(Traced(keys), Traced(values))
    # The order of the keys decides which value each one gets.
    order = bundle(keys.shape)
    entries = {
        name.content: Entry(name, entry.compute, entry.reads | entry.key.reads | order)
        for name, entry in zip(names, values.entries, strict=True)
    }
    # A later key replaces an equal one, so each element depends on all keys.
    return Traced(Collection("map", list(entries.values()), keys.whole), keys.whole)


def _lookup(table: Traced, key: Traced, default: Traced) -> Traced:
    found = select(table, key, may_fail=True)
    entry = table.content.by_key.get(as_key(key).content)
    if entry and entry.is_certain:
        return found
    # A map converts the default to the type of its elements. An object does not.
    is_text = isinstance(default.content, str) and not _NUMBER_OR_BOOL.fullmatch(default.content)
    if not is_text and default.content is not None:
        is_object = table.content.is_uniform is False
        default = (default if is_object else opaque(table, default)).reading(table.content.typing)
    return default.reading(found.reads) if found.content is ERROR else opaque(found, default)


def _coalesce(values: Sequence[Traced]) -> Traced:
    for number, value in enumerate(values):
        if value.content is UNKNOWN:
            break
        if value.content not in (None, ""):
            skipped = values[:number]
            has_string = any(isinstance(each.content, str) for each in values)
            if has_string and isinstance(value.content, int):
                return as_key(value).reading(opaque(*values).reads)
            return unify(value, [*skipped, *values[number + 1 :]]).reading(reads_of(skipped))
    return opaque(*values)


def _compare_with_null(function: str, left: Traced, right: Traced) -> Traced:
    """Compare a value with null, which reads none of its elements."""
    if UNKNOWN in (left.content, right.content):
        return opaque(left, right)
    is_equal = left.content is right.content
    return Traced(is_equal == (function == "=="), left.reads | right.reads)
