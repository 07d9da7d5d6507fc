"""Values that remember their sources, and the rules by which a use of a value reads them.

- An element that is selected, or that a loop visits, reads nothing of the other elements.
- A key that is not found reads its own absence.
- Any other use of a collection reads all of it.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Final, Literal, NamedTuple, TypeVar

from pyengine._workflows.configuration.conversion import UNKNOWN, Value, convert
from pyengine._workflows.configuration.tracing.sources import (
    ABSENT,
    NOTHING,
    Aspect,
    Reads,
    Source,
    digest_of,
)

T = TypeVar("T")
Kind = Literal["map", "list", "set"]
# The content of an expression that fails, as inside `try`.
ERROR: Final = object()


class Traced(NamedTuple):
    """A value."""

    # A Collection, a string, an integer, a boolean, None, UNKNOWN or ERROR.
    content: Value
    # The sources that every use of the value, or of a part of it, reads.
    reads: Reads = NOTHING
    # For the result of `file`, that file.
    file: Source | None = None

    def reading(self, *more: Reads) -> "Traced":
        """Return the same value with further sources."""
        return Traced(self.content, self.reads.union(*more), self.file)

    def whole(self) -> Reads:
        """Return the sources of the value with all its parts."""
        if isinstance(self.content, Collection):
            return self.reads | self.content.whole
        return self.reads


@dataclass
class Entry:
    """An element of a collection. Its value is computed on first use."""

    # The key in a map, the value in a set, or the position in a list. It may be UNKNOWN.
    key: Traced
    compute: Callable[[], Traced]
    # The sources that have put it into the collection.
    reads: Reads = NOTHING
    # False if Terraform's collection may lack it, or may have several elements in its place.
    is_certain: bool = True
    # Where it is written, unless an expression has made it.
    source: Source | None = None

    @cached_property
    def value(self) -> Traced:
        """Return the value, with the sources of the entry."""
        return self.compute().reading(self.reads)

    def with_value(self, compute: Callable[[], Traced]) -> "Entry":
        """Return an entry with the same key, and another value."""
        return replace(self, compute=compute)


@dataclass
class Collection:
    """A map, a list or a set, with at least the elements that Terraform's has."""

    kind: Kind
    entries: list[Entry]
    # The sources that decide which elements it has.
    shape: Reads = NOTHING
    # Returns the sources that decide about one key, if that takes less than `shape`.
    shape_at: Callable[[str], Reads] | None = None
    # Where it is written, unless an expression has made it.
    source: Source | None = None
    # It is a part of a data file without anchors, so its elements refer to nothing else.
    is_data: bool = False
    # The shape of each nested loop or filter that has made its elements (loop_inputs.py).
    combinations: tuple[Reads, ...] = ()
    # Returns the further sources that a plan reads if it removes the instance of a key.
    removal: Callable[[str], Reads] | None = None
    # The results of functions such as `keys`, which the body of a loop may call for each element.
    results: dict[str, Traced | None] = field(default_factory=dict, init=False)

    @cached_property
    def by_key(self) -> dict[object, Entry]:
        """Return the entries whose key is known. A later one wins."""
        known = (entry for entry in self.entries if entry.key.content is not UNKNOWN)
        return {entry.key.content: entry for entry in known}

    @cached_property
    def unnamed(self) -> Traced | None:
        """Return one opaque value for all entries whose key is unknown, if there are any."""
        values = [entry.value for entry in self.entries if entry.key.content is UNKNOWN]
        return opaque(*values) if values else None

    @cached_property
    def whole(self) -> Reads:
        """Return the sources of all its parts."""
        own = frozenset([self.source]) if self.source else self.shape
        if self.is_data:
            return own
        return own.union(*(entry.value.whole() for entry in self.entries))

    def deciding(self, key: str) -> Reads:
        """Return the sources whose edit could add an element with a key, or replace it."""
        if self.shape_at:
            return self.shape_at(key)
        return NOTHING if key in self.by_key else self.shape

    def absence(self, name: str) -> Reads:
        """Return the sources that say that no element with a name is written."""
        reads = self.shape_at(name) if self.shape_at else NOTHING
        return frozenset(source for source in reads if source.content == ABSENT)


def opaque(*inputs: Traced) -> Traced:
    """Return a value that kl cannot compute, and that therefore reads its inputs whole."""
    return Traced(UNKNOWN, NOTHING.union(*(value.whole() for value in inputs)))


def known(value: Traced) -> Callable[[], Traced]:
    """Return `Entry.compute` for a value that is computed already."""
    return lambda: value


def collection_of(value: Traced, kind: Kind) -> Collection:
    """Return the elements of a value. One unnamed entry stands for those of an opaque value."""
    if isinstance(value.content, Collection):
        return value.content
    entry = Entry(opaque(value), known(opaque(value)), value.reads, is_certain=False)
    return Collection(kind, [entry], value.reads)


def as_key(value: Traced) -> Traced:
    """Return a value as the key of a map or the element of a set, which is a string."""
    text = UNKNOWN if value.content is ERROR else convert(value.content, "string")
    return Traced(text if isinstance(text, str) else UNKNOWN, value.whole())


def select(value: Traced, key: Traced) -> Traced:
    """Return `value[key]`."""
    collection = value.content
    if collection is None or collection is ERROR or key.content in (None, ERROR):
        return Traced(ERROR, value.reads | key.reads)
    if not isinstance(collection, Collection):
        return opaque(value, key)
    name = convert(key.content, "number" if collection.kind == "list" else "string")
    if not isinstance(name, str | int):
        return opaque(value, key)

    entry = collection.by_key.get(name)
    if isinstance(name, str):
        reads = value.reads | key.reads | collection.deciding(name)
    else:
        reads = value.reads | key.reads | (entry.key.reads if entry else collection.shape)
    if collection.unnamed or (entry and not entry.is_certain):
        candidates = (collection.unnamed, entry.value if entry else None)
        return opaque(*filter(None, candidates)).reading(reads)
    if entry is None:
        return Traced(ERROR, reads)
    if entry.source and not key.reads:
        entry.source.is_spelled = True
    return entry.value.reading(reads)


def listed(entries: Iterable[Entry], like: Collection, *, is_ordered: bool = True) -> Collection:
    """Return a list with the shape of another collection. A position reads all of that shape."""
    entries = list(entries)
    has_positions = is_ordered and all(entry.is_certain for entry in entries)
    if like.kind != "list" and any(entry.key.content is UNKNOWN for entry in like.entries):
        has_positions = False  # such a collection is sorted by its keys
    numbered = [
        replace(entry, key=Traced(position if has_positions else UNKNOWN, like.shape), source=None)
        for position, entry in enumerate(entries)
    ]
    return Collection("list", numbered, like.shape, combinations=like.combinations)


def in_order(collection: Collection) -> list[Entry]:
    """Return the entries in the order in which Terraform visits them."""
    if collection.kind == "list":
        return collection.entries
    return sorted(collection.entries, key=lambda entry: str(entry.key.content))


def written_map(
    source: Source, fields: Mapping[str, T], trace: Callable[[T, Source], Traced]
) -> Collection:
    """Return a map that is written at a source. `trace` returns the value of one field."""
    entries = []
    for name, written in fields.items():
        child = source.child(name, written, f".{name}")
        reads = frozenset([child.presence])
        entries.append(
            Entry(Traced(name, reads), partial(trace, written, child), reads, source=child)
        )
    return _written("map", source, entries, list(fields))


def written_list(
    source: Source,
    items: Sequence[T],
    trace: Callable[[T, Source], Traced],
    name_parts: Callable[[T], Sequence[object]],
) -> Collection:
    """Return a list that is written at a source.

    Two branches that append an element each use the same position. So an element is named by its
    `name_parts`, and by its position only among those for which they are the same.
    """
    entries, names = [], []
    seen: Counter[object] = Counter()
    for position, name in enumerate(_shortest_names(list(map(name_parts, items)))):
        item = items[position]
        child = source.child((name, seen[name]) if seen[name] else name, item, "[*]")
        seen[name] += 1
        names.append(child.step)
        key = Traced(position, frozenset([source.child(position, child.step, "[*]")]))
        entries.append(Entry(key, partial(trace, item, child), frozenset([child.presence])))
    return _written("list", source, entries, names)


def name_first(fields: Mapping[str, T]) -> list[T]:
    """Return the values of a map's fields in the written order, but that of "name" first."""
    return [fields[key] for key in sorted(fields, key=lambda key: key != "name")]


def _shortest_names(rows: Sequence[Sequence[object]]) -> list[object]:
    """Name each row by as few of its first parts as tell it from the others.

    An edit of a later part then keeps the name, so that two branches can compare the row.
    """
    names: list[object] = [b""] * len(rows)
    ambiguous, length = [number for number, row in enumerate(rows) if row], 1
    while ambiguous:
        for number in ambiguous:
            parts = rows[number][:length]
            is_scalar = length == 1 and isinstance(parts[0], str | int)
            names[number] = convert(parts[0], "string") if is_scalar else digest_of(parts)
        uses = Counter(names[number] for number in ambiguous)
        ambiguous = [
            number for number in ambiguous if uses[names[number]] > 1 and len(rows[number]) > length
        ]
        length += 1
    return names


def _written(
    kind: Kind, source: Source, entries: list[Entry], names: Sequence[object]
) -> Collection:
    present = set(names)

    def shape_at(key: str) -> Reads:
        return NOTHING if key in present else frozenset([source.child(key, ABSENT, "[*]")])

    keys = source.child(Aspect.KEYS, names if kind == "list" else present)
    return Collection(kind, entries, frozenset([keys]), shape_at, source)
