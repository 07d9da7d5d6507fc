"""The functions that join several collections: `merge`, `concat`, `flatten` and `setproduct`.

Each takes the list of its arguments, which a loop may have made, as in `merge([for ...]...)`.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import product
from math import prod
from typing import Final

from pyengine.client.configuration.syntax.conversion import UNKNOWN
from pyengine.client.configuration.values.tracing.sources import NOTHING, Reads, bundle, origin
from pyengine.client.configuration.values.tracing.traced import (
    Collection,
    Entry,
    Kind,
    Traced,
    collection_of,
    in_order,
    known,
    listed,
    opaque,
    reads_of,
    tuple_of,
)
from pyengine.client.configuration.values.tracing.unification import unify_elements, unify_joined

_MAX_PRODUCT: Final = 100_000


def merge(outer: Collection, place: object) -> Collection:
    """Return the result of `merge`. `place` tells this call from others."""
    parts = list(_parts(outer, "map"))
    maps = [part for part, _ in parts]
    merged = _joined("map", outer, maps)
    given = reads_of([entry.value for entry in outer.entries]) if not outer.shape else NOTHING

    def shape_at(key: str) -> Reads:
        """Any argument after the one that has a key could override its element."""
        reads = given
        for part in reversed(maps):
            reads |= part.deciding(key)
            if key in part.by_key and part.by_key[key].is_certain:
                break
        return reads

    rivals: dict[object, list[Entry]] = defaultdict(list)
    for _, entries in parts:
        for entry in entries:
            rivals[entry.key.content].append(entry)
    has_unnamed = bool(rivals.pop(UNKNOWN, None))
    for key, (*earlier, entry) in rivals.items():
        if outer.shape:  # with all arguments as its sources, two new keys would always conflict
            deciding = origin(place, key, entry.reads, *(each.reads for each in earlier))
        else:
            deciding = shape_at(str(key))
        winner = replace(entry, reads=entry.reads | deciding)
        if earlier and (not entry.is_certain or outer.unnamed):
            winner.compute = known(opaque(*(each.value for each in (*earlier, entry))))
        if has_unnamed:
            winner.is_certain = False
        merged.entries.append(winner)
    merged.entries += _overridable(outer, parts) if has_unnamed else []
    merged.shape_at = None if outer.shape else shape_at
    return merged


def concatenate(outer: Collection) -> Collection:
    """Return the result of `concat`. It converts the elements unless an argument is a tuple."""
    joined = chain(outer)
    return joined if joined.is_uniform is False else unify_joined(joined, outer)


def flatten(outer: Collection) -> Collection:
    """Return the result of `flatten`."""
    lists = replace(outer, entries=list(map(_as_flat_list, outer.entries)))
    return replace(chain(lists), is_uniform=False)


def chain(outer: Collection) -> Collection:
    """Return the elements of all lists or sets in a list, as they are."""
    parts = list(_parts(outer, "list"))
    joined = _joined("list", outer, [part for part, _ in parts])
    is_ordered = not outer.unnamed and not any(part.unnamed for part, _ in parts)
    chained = listed((entry for _, own in parts for entry in own), joined, is_ordered=is_ordered)
    return replace(chained, is_uniform=joined.is_uniform)


def multiply(factors: Sequence[Traced]) -> Traced:
    """Return the result of `setproduct`."""
    collections = [unify_elements(collection_of(factor, "set")) for factor in factors]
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
    # With a set among the factors, the result is a set of tuples, which has no order.
    is_list = all(collection.kind == "list" for collection in collections)
    result = listed(entries, like, is_ordered=is_list)
    result = replace(result, kind="list" if is_list else "set", is_uniform=True)
    return Traced(result, reads_of(factors))


def _overridable(outer: Collection, parts: Sequence[tuple[Collection, list[Entry]]]) -> list[Entry]:
    """Return the entries of `merge` whose key is unknown. Any key of a later map may be theirs."""
    found: list[Entry] = []
    later = bundle(outer.shape | reads_of([entry.value for entry in outer.entries]))
    for part, entries in reversed(parts):
        unnamed = (entry for entry in entries if entry.key.content is UNKNOWN)
        found += (replace(entry, reads=entry.reads | later) for entry in unnamed)
        later = bundle(later | part.shape)
    return found


def _as_flat_list(entry: Entry) -> Entry:
    value = entry.value
    if isinstance(value.content, Collection) and value.content.kind != "map":
        flat = Traced(flatten(value.content), value.reads)
    else:
        flat = value if value.content is UNKNOWN else tuple_of([value]).reading(value.reads)
    return entry.with_value(known(flat))


def _parts(outer: Collection, kind: Kind) -> Iterator[tuple[Collection, list[Entry]]]:
    """Yield each collection in a list, and its entries with the sources of that collection."""
    for holder in in_order(outer):
        value = holder.value
        if value.content is None:
            continue
        part = collection_of(value, kind)
        if not holder.is_certain:
            part = replace(part, is_uniform=None)
        entries = [
            replace(
                entry,
                reads=entry.reads | value.reads,
                is_certain=entry.is_certain and holder.is_certain,
            )
            for entry in in_order(part)
        ]
        yield part, entries


def _joined(kind: Kind, outer: Collection, parts: Sequence[Collection]) -> Collection:
    """Return the union of the collections in a list, without its entries.

    If a loop has made that list, the collections nest.
    """
    given = reads_of([entry.value for entry in outer.entries])
    shape = outer.shape.union(given, *(part.shape for part in parts))
    if outer.shape and outer.source is None:
        combinations: tuple[Reads, ...] = (shape,)
    else:
        combinations = tuple(each for part in parts for each in part.combinations)
    is_uniform = False if any(part.is_uniform is False for part in parts) else None
    return Collection(kind, [], shape, combinations=combinations, is_uniform=is_uniform)
