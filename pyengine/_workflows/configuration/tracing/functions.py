"""The functions that pass the elements of collections on, each with its own sources.

A missing function makes its result opaque. That can only make more plans stale.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import product
from math import prod
from typing import Final

from pyengine._workflows.configuration.conversion import UNKNOWN, Value
from pyengine._workflows.configuration.tracing import scalars
from pyengine._workflows.configuration.tracing.sources import NOTHING, Reads
from pyengine._workflows.configuration.tracing.traced import (
    ERROR,
    Collection,
    Entry,
    Kind,
    Traced,
    as_key,
    collection_of,
    in_order,
    known,
    listed,
    opaque,
    select,
)

_MAX_PRODUCT: Final = 100_000


def call(function: str, arguments: Sequence[Traced]) -> Traced:
    """Return the result of a function that reads no file."""
    if any(argument.content is ERROR for argument in arguments):
        # Some releases do not evaluate the needless operand of these two.
        return Traced(UNKNOWN if function in ("&&", "||") else ERROR, _reads(arguments))
    match function, arguments:
        case "sensitive" | "nonsensitive" | "tomap", [value]:
            return value
        case "merge" | "concat" | "setunion", _:
            return call_expanded(function, tuple_of(arguments))
        case "lookup", [table, key, *default] if len(default) < 2:
            return _lookup(table, key, *default)
        case "coalesce", _:
            return _coalesce(arguments)
        case "setproduct", _:
            return _product(arguments)
        case "==" | "!=", [left, right] if left.content is None or right.content is None:
            return _compare_with_null(function, left, right)
        case _, [Traced(Collection() as collection) as first, *rest]:
            result = _combine(function, collection, *rest) or _reshape(function, collection)
            if result:
                return result.reading(first.reads)
    result = scalars.compute(function, [_plain(argument) for argument in arguments])
    return constant(result).reading(opaque(*arguments).reads)


def call_expanded(function: str, arguments: Traced) -> Traced:
    """Return the result of `function(arguments...)`."""
    outer = arguments.content
    if not isinstance(outer, Collection) or function not in ("merge", "concat", "setunion"):
        return opaque(arguments)
    if function == "merge":
        return Traced(_merge(outer), arguments.reads)
    joined = Traced(_concatenate(outer, is_recursive=False), arguments.reads)
    return to_set(joined) if function == "setunion" else joined


def first_valid(candidates: Sequence[Traced]) -> Traced:
    """Return the result of `try`. The errors before it count, since an edit could end them."""
    for number, value in enumerate(candidates):
        errors, later = candidates[:number], candidates[number + 1 :]
        if value.content is ERROR:
            continue
        if may_hide_error(value):
            return value.reading(_reads(errors), opaque(*later).reads)
        return value.reading(_reads(errors))
    return Traced(ERROR, _reads(candidates))


def may_hide_error(value: Traced) -> bool:
    """Return whether Terraform may fail on a value. kl computes an element only on first use."""
    if isinstance(value.content, Collection):
        return not value.content.is_data
    return value.content is UNKNOWN


def either(first: Traced, second: Traced) -> Traced:
    """Return the result of a conditional whose condition is unknown."""
    one, other = first.content, second.content
    if not (isinstance(one, Collection) and isinstance(other, Collection)):
        return opaque(first, second)
    entries = [replace(entry, is_certain=False) for entry in (*one.entries, *other.entries)]
    combinations = one.combinations + other.combinations
    both = Collection("map", entries, one.shape | other.shape, combinations=combinations)
    if "map" in (one.kind, other.kind):
        return Traced(grouped(both, as_lists=False), first.reads | second.reads)
    result = Traced(listed(entries, both), first.reads | second.reads)
    return to_set(result) if "set" in (one.kind, other.kind) else result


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


def constant(value: Value) -> Traced:
    """Return a plain value, which has no sources."""
    if isinstance(value, dict):
        fields = [Entry(Traced(name), known(constant(inner))) for name, inner in value.items()]
        return Traced(Collection("map", fields))
    if isinstance(value, list):
        return tuple_of(list(map(constant, value)))
    return Traced(value if value is None or isinstance(value, str | int) else UNKNOWN)


def tuple_of(values: Sequence[Traced]) -> Traced:
    """Return a list whose length does not depend on any source."""
    entries = [Entry(Traced(position), known(value)) for position, value in enumerate(values)]
    return Traced(Collection("list", entries))


def to_set(value: Traced) -> Traced:
    """Return a list as a set."""
    collection = value.content
    if not isinstance(collection, Collection) or collection.kind == "set":
        return value
    entries: list[Entry] = []
    seen = set()
    for entry in collection.entries:
        is_nested = isinstance(entry.value.content, Collection)
        key = Traced(UNKNOWN, entry.reads) if is_nested else as_key(entry.value)
        if key.content not in seen:
            entries.append(replace(entry, key=key, reads=entry.reads | key.reads))
        if key.content is not UNKNOWN and entry.is_certain:
            seen.add(key.content)
    return Traced(replace(collection, kind="set", entries=entries), value.reads)


def _reshape(function: str, collection: Collection) -> Traced | None:
    """Return the result of a function of one collection, if kl knows it."""
    if function not in collection.results:
        collection.results[function] = _compute_reshaped(function, collection)
    return collection.results[function]


def _compute_reshaped(function: str, collection: Collection) -> Traced | None:
    match function:
        case "toset":
            return to_set(Traced(collection))
        case "tolist" | "[*]" if collection.kind == "list":
            return Traced(collection)
        case "values" | "tolist" | "[*]" if function == "values" or collection.kind == "set":
            return Traced(listed(in_order(collection), collection))
        case "flatten":
            return Traced(_concatenate(collection, is_recursive=True))
        case "keys":
            keys = (entry.with_value(known(entry.key)) for entry in in_order(collection))
            return Traced(replace(listed(keys, collection), shape_at=collection.shape_at))
        case "sort" | "distinct" | "compact" | "reverse":
            kept = (replace(entry, is_certain=False) for entry in collection.entries)
            return Traced(replace(listed(kept, collection), shape_at=collection.shape_at))
        case "length" if collection.kind != "set" and not collection.unnamed:
            is_certain = all(entry.is_certain for entry in collection.entries)
            return Traced(len(collection.entries) if is_certain else UNKNOWN, collection.shape)
        case "length":
            keys_of = (entry.reads for entry in collection.entries)
            return Traced(UNKNOWN, collection.shape.union(*keys_of))
    return None


def _combine(function: str, collection: Collection, *others: Traced) -> Traced | None:
    """Return the result of a function of a collection and another argument, if kl knows it."""
    match function, others:
        case "setsubtract", [other]:
            return to_set(_subtract(collection, other))
        case "element", [Traced(int(index)) as given] if index in collection.by_key:
            return select(Traced(collection), given)
        case "contains", [wanted]:
            return _contains(call("toset", [Traced(collection)]), wanted)
        case "zipmap", [Traced(Collection() as values) as second]:
            return _zip(collection, values).reading(second.reads)
    return None


def _merge(outer: Collection) -> Collection:
    parts = list(_parts(outer, "map"))
    entries: dict[object, Entry] = {}
    for entry in (entry for _, own in parts for entry in own):
        key = entry.key.content
        if key is UNKNOWN:
            entries[object()] = entry
        elif key in entries and not entry.is_certain:
            entries[key] = entry.with_value(known(opaque(entries[key].value, entry.value)))
        else:
            entries[key] = entry

    merged = _joined("map", list(entries.values()), outer, [part for part, _ in parts])
    given = _reads([entry.value for entry in outer.entries])

    def shape_at(key: str) -> Reads:
        """Any argument after the one that has a key could override its element."""
        reads = given
        for part, _ in reversed(parts):
            reads |= part.deciding(key)
            if key in part.by_key:
                break
        return reads

    return merged if outer.shape else replace(merged, shape_at=shape_at)


def _concatenate(outer: Collection, *, is_recursive: bool) -> Collection:
    """Return the result of `concat`, or with `is_recursive` of `flatten`."""
    if is_recursive:
        outer = replace(outer, entries=list(map(_as_flat_list, in_order(outer))))
    parts = list(_parts(outer, "list"))
    entries = [entry for _, own in parts for entry in own]
    joined = _joined("list", entries, outer, [part for part, _ in parts])
    return listed(entries, joined, is_ordered=not any(part.unnamed for part, _ in parts))


def _as_flat_list(entry: Entry) -> Entry:
    value = entry.value
    if isinstance(value.content, Collection) and value.content.kind != "map":
        flat = Traced(_concatenate(value.content, is_recursive=True), value.reads)
    else:
        flat = value if value.content is UNKNOWN else tuple_of([value])
    return entry.with_value(known(flat))


def _parts(outer: Collection, kind: Kind) -> Iterator[tuple[Collection, list[Entry]]]:
    """Yield each collection in a list, and its entries with the sources of that collection."""
    for holder in outer.entries:
        value = holder.value
        if value.content is None:
            continue
        part = collection_of(value, kind)
        entries = [
            replace(
                entry,
                reads=entry.reads | value.reads,
                is_certain=entry.is_certain and holder.is_certain,
            )
            for entry in in_order(part)
        ]
        yield part, entries


def _joined(
    kind: Kind, entries: list[Entry], outer: Collection, parts: Sequence[Collection]
) -> Collection:
    """Return the union of the collections in a list. If a loop has made that list, they nest."""
    given = _reads([entry.value for entry in outer.entries])
    shape = outer.shape.union(given, *(part.shape for part in parts))
    if outer.shape and outer.source is None:
        combinations: tuple[Reads, ...] = (shape,)
    else:
        combinations = tuple(each for part in parts for each in part.combinations)
    return Collection(kind, entries, shape, combinations=combinations)


def _product(factors: Sequence[Traced]) -> Traced:
    collections = [collection_of(factor, "list") for factor in factors]
    if prod(len(collection.entries) for collection in collections) > _MAX_PRODUCT:
        return opaque(*factors)
    entries = []
    for chosen in product(*map(in_order, collections)):
        values = tuple_of([entry.value for entry in chosen])
        reads = NOTHING.union(*(entry.reads for entry in chosen))
        is_certain = all(entry.is_certain for entry in chosen)
        entries.append(Entry(Traced(UNKNOWN), known(values), reads, is_certain))
    shape = NOTHING.union(*(collection.shape for collection in collections))
    like = Collection("list", [], shape, combinations=(shape,))
    # With a set among the factors, the result is a set, whose order kl does not know.
    is_ordered = all(collection.kind == "list" for collection in collections)
    return Traced(listed(entries, like, is_ordered=is_ordered), _reads(factors))


def _subtract(collection: Collection, other: Traced) -> Traced:
    others = to_set(other)
    entries, shape = [], set(collection.shape)
    for entry in collection.entries:
        is_removed = _contains(others, entry.value)
        shape |= is_removed.reads
        if is_removed.content is not True:
            is_certain = entry.is_certain and is_removed.content is False
            reads = entry.reads | is_removed.reads
            entries.append(replace(entry, reads=reads, is_certain=is_certain))
    return Traced(Collection("list", entries, frozenset(shape), combinations=(frozenset(shape),)))


def _contains(members: Traced, wanted: Traced) -> Traced:
    if not isinstance(wanted.content, str):
        return opaque(members, wanted)
    found = select(members, wanted)
    if found.content is ERROR:
        return Traced(False, found.reads)
    return Traced(True if found.content == wanted.content else UNKNOWN, found.whole())


def _zip(keys: Collection, values: Collection) -> Traced:
    if keys.unnamed or values.unnamed or len(keys.entries) != len(values.entries):
        return opaque(Traced(keys), Traced(values))
    entries = []
    for name, entry in zip(keys.entries, values.entries, strict=True):
        key = as_key(name.value)
        entries.append(Entry(key, entry.compute, entry.reads | key.reads))
    return Traced(Collection("map", entries, keys.whole))


def _lookup(table: Traced, key: Traced, *default: Traced) -> Traced:
    found = select(table, key)
    is_certain = found.content is not ERROR and found.content is not UNKNOWN
    return found if is_certain else first_valid([found, *default])


def _coalesce(values: Sequence[Traced]) -> Traced:
    for number, value in enumerate(values):
        if value.content is UNKNOWN:
            break
        if value.content not in (None, ""):
            return value.reading(_reads(values[:number]))
    return opaque(*values)


def _compare_with_null(function: str, left: Traced, right: Traced) -> Traced:
    """Compare a value with null, which reads none of its elements."""
    if UNKNOWN in (left.content, right.content):
        return opaque(left, right)
    is_equal = left.content is right.content
    return Traced(is_equal == (function == "=="), left.reads | right.reads)


def _plain(value: Traced) -> Value:
    """Return a scalar or a list of scalars without its sources."""
    collection = value.content
    if not isinstance(collection, Collection):
        return collection
    if collection.kind != "list" or collection.unnamed:
        return UNKNOWN
    return [_plain(entry.value) for entry in collection.entries]


def _reads(values: Sequence[Traced]) -> Reads:
    return NOTHING.union(*(value.reads for value in values))
