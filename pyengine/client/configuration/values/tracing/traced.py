"""Values that remember their sources, and the rules by which a use of a value reads them.

- An element that is selected, or that a loop visits, reads nothing of the other elements.
- A key that is not found reads its own absence if the keys are written out, and otherwise
  everything that decides about the keys.
- Any other use of a collection reads all of it.

For example, cfg.yml has `buckets: { a: { size: 1, on: true }, b: { size: 2, on: false } }`, and

    active = { for name, bucket in local.cfg.buckets : name => bucket if bucket.on }

| Expression                  | Reads                                   | From                   |
|-----------------------------|-----------------------------------------|------------------------|
| `local.active.a.size`       | the presence of a, a.on and a.size      | `Entry.reads`, `value` |
| `try(local.active.b, null)` | b.on                                    | `deciding`, `shape_at` |
| `try(local.active.c, null)` | the absence of c                        | `deciding`, `shape_at` |
| `length(local.active)`      | the keys of buckets, a.on and b.on      | `shape`                |
| `jsonencode(local.active)`  | the shape, and all of a                 | `whole`                |

With `upper(name)` as the key, any element could become "C". The map then has no `shape_at`, and a
missing key reads its `shape`. A plan that removes an instance reads less than that, so that it can
apply beside a new key: the `removal` of its key, which is the `absence` of an element of that name.
Because of its filter, the shape of `active` is also one of its `combinations`.

`select` marks "buckets" as spelled, since the configuration names it by a constant. That lets a
message show it, and tells loop_inputs.py, after the evaluation, that it is no element of a table.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Final, Literal, NamedTuple, TypeVar

from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value, convert
from pyengine.client.configuration.values.tracing.sources import (
    ABSENT,
    NOTHING,
    Aspect,
    Reads,
    Source,
    bundle,
    digest_of,
    unbundle,
)

T = TypeVar("T")
Kind = Literal["map", "list", "set"]
# The content of an expression that certainly fails. It exists only inside `try` and `can`.
ERROR: Final = object()
# More sources of one collection are passed on as a bundle.
_MAX_UNBUNDLED: Final = 100


class Text(NamedTuple):
    """Where a string is stored that may be decoded."""

    source: Source
    # The functions that have removed white space from its ends.
    trims: tuple[str, ...] = ()


class Traced(NamedTuple):
    """A value."""

    # A Collection, a string, an integer, a boolean, None, UNKNOWN or ERROR.
    content: Value
    # The sources that every use of the value, or of a part of it, reads.
    reads: Reads = NOTHING
    # For the result of `file`, that file.
    text: Text | None = None
    # For an unknown string that cannot be empty, the text with which it certainly begins.
    beginning: str | None = None

    def reading(self, *more: Reads) -> "Traced":
        """Return the same value with further sources."""
        return Traced(self.content, self.reads.union(*more), self.text, self.beginning)

    def whole(self) -> Reads:
        """Return the sources of the value with all its parts."""
        if isinstance(self.content, Collection):
            return self.reads | self.content.whole
        return self.reads


@dataclass
class Entry:
    """An element of a collection. Its value is computed on first use."""

    # The key in a map, the string in a set, or the position in a list. It may be UNKNOWN.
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
    # True if its elements have one type, False for a tuple or an object, None if kl cannot tell.
    is_uniform: bool | None = None
    # After a conversion, the sources that decide whether it is an object or a map.
    typing: Reads = NOTHING
    # The shape of each nested loop or filter that has made its elements (loop_inputs.py).
    combinations: tuple[Reads, ...] = ()
    # Returns the further sources that a plan reads if it removes the instance of a key.
    removal: Callable[[str], Reads] | None = None
    # The results of functions such as `keys`, which the body of a loop may call for each element.
    results: dict[str, Traced] = field(default_factory=dict, init=False)

    @cached_property
    def by_key(self) -> dict[object, Entry]:
        """Return the entries whose key is known. A later one wins."""
        known = (entry for entry in self.entries if entry.key.content is not UNKNOWN)
        return {entry.key.content: entry for entry in known}

    @cached_property
    def unnamed(self) -> Traced | None:
        """Return one opaque value for all entries whose key is unknown, if there are any."""
        values = [entry.value for entry in self.entries if entry.key.content is UNKNOWN]
        return Traced(UNKNOWN, _bundled(opaque(*values).reads)) if values else None

    @cached_property
    def is_exact(self) -> bool:
        """Return whether Terraform's collection has exactly these keys."""
        entries = self.entries
        return len(self.by_key) == len(entries) and all(entry.is_certain for entry in entries)

    @cached_property
    def plain(self) -> Value:
        """Return the elements without their sources, or UNKNOWN if the keys are not exact."""
        if not self.is_exact:
            return UNKNOWN
        if self.kind == "set":
            return frozenset(self.by_key)
        values = {key: plain(entry.value) for key, entry in self.by_key.items()}
        return values if self.kind == "map" else list(values.values())

    @cached_property
    def whole(self) -> Reads:
        """Return the sources of all its parts."""
        own = frozenset([self.source]) if self.source else self.shape
        if self.is_data:
            return own
        return _bundled(own.union(*(entry.value.whole() for entry in self.entries)))

    @cached_property
    def bundled_shape(self) -> Reads:
        """Return `shape` in the form that each element can read."""
        return _bundled(self.shape)

    @cached_property
    def versions(self) -> dict[Source, bytes]:
        """Return the files and the definitions in which its elements are written, with a hash."""
        lists = (source for source in unbundle(self.shape) if source.step is Aspect.KEYS)
        return {root: digest_of(root.content) for root in {next(each.lineage()) for each in lists}}

    def deciding(self, key: str) -> Reads:
        """Return the sources whose edit could add an element with a key, or replace it."""
        if self.unnamed:
            return self.bundled_shape
        if self.shape_at:
            return self.shape_at(key)
        return NOTHING if key in self.by_key else self.bundled_shape

    def absence(self, name: str) -> Reads:
        """Return the sources that say that no element with a name is written."""
        reads = self.shape_at(name) if self.shape_at else NOTHING
        return frozenset(source for source in reads if source.content == ABSENT)


def plain(value: Traced) -> Value:
    """Return exactly Terraform's value, in which any part may be UNKNOWN (conversion.py)."""
    return value.content.plain if isinstance(value.content, Collection) else value.content


def beginning_of(value: Traced) -> str | None:
    """Return the text with which a string certainly begins, or None if it may be empty."""
    text = convert(value.content, "string")
    return (text or None) if isinstance(text, str) else value.beginning


def is_complete(value: Value) -> bool:
    """Return whether a plain value has no UNKNOWN part."""
    if isinstance(value, dict | list):
        return all(map(is_complete, value.values() if isinstance(value, dict) else value))
    return value is not UNKNOWN


def constant(value: Value) -> Traced:
    """Return a plain value, which has no sources."""
    if not isinstance(value, dict | list):
        return Traced(value if value is None or isinstance(value, str | int) else UNKNOWN)
    pairs = value.items() if isinstance(value, dict) else enumerate(value)
    entries = [Entry(Traced(key), known(constant(inner))) for key, inner in pairs]
    return Traced(Collection("map" if isinstance(value, dict) else "list", entries))


def tuple_of(values: Sequence[Traced]) -> Traced:
    """Return a tuple whose length does not depend on any source."""
    entries = [Entry(Traced(position), known(value)) for position, value in enumerate(values)]
    return Traced(Collection("list", entries, is_uniform=False))


def reads_of(values: Sequence[Traced]) -> Reads:
    """Return the sources of some values, without those of their elements."""
    return NOTHING.union(*(value.reads for value in values))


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
    """Return a value as the key of a map, which is a string."""
    text = convert(value.content, "string")
    return Traced(text if isinstance(text, str) else UNKNOWN, value.whole())


def select(value: Traced, key: Traced, *, may_fail: bool = False) -> Traced:
    """Return `value[key]`.

    Without `may_fail`, Terraform has found the element, or nothing uses the result. If kl finds
    none, it may therefore be mistaken, and reads the inputs whole.
    """
    collection = value.content
    if may_fail and (collection is None or ERROR in (collection, key.content)):
        return Traced(ERROR, value.reads | key.reads)
    if not isinstance(collection, Collection) or collection.kind == "set":
        return opaque(value, key)
    name = convert(key.content, "number" if collection.kind == "list" else "string")
    if not isinstance(name, str | int):
        return opaque(value, key)

    entry = collection.by_key.get(name)
    if isinstance(name, str):
        reads = value.reads | key.reads | collection.deciding(name)
    else:
        reads = value.reads | key.reads | (entry.key.reads if entry else collection.shape)
    if collection.unnamed or (may_fail and entry and not entry.is_certain):
        candidates = (collection.unnamed, entry.value if entry else None)
        return opaque(*filter(None, candidates)).reading(reads)
    if entry is None:
        return Traced(ERROR, reads) if may_fail else opaque(value, key).reading(reads)
    if entry.source and not key.reads:
        entry.source.is_spelled = True
    return entry.value.reading(reads)


def listed(entries: Iterable[Entry], like: Collection, *, is_ordered: bool = True) -> Collection:
    """Return a list with the shape of another collection. A position reads all of that shape."""
    entries = list(entries)
    has_positions = is_ordered and all(entry.is_certain for entry in entries)
    if like.kind != "list" and any(entry.key.content is UNKNOWN for entry in like.entries):
        has_positions = False  # such a collection is sorted by its keys
    shape = _bundled(like.shape)
    numbered = [
        Entry(
            Traced(position if has_positions else UNKNOWN, shape),
            entry.compute,
            entry.reads,
            has_positions,
        )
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
    return Collection(kind, entries, frozenset([keys]), shape_at, source, is_uniform=False)


def _bundled(reads: Reads) -> Reads:
    return bundle(reads) if len(reads) > _MAX_UNBUNDLED else reads
