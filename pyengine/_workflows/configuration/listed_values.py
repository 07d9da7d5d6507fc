"""Follow the names that `fileset` returns through `for` and `for_each`, to the paths they form.

A listing may have more files than Terraform finds, and kl ignores the `if` of a `for` expression.
So such a collection is not an exact value, but a `Superset`. A loop over it yields at least the
real paths. Any other use, such as an index or `join`, is UNKNOWN.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Self

from pyengine._workflows.configuration import terms
from pyengine._workflows.configuration.evaluation import UNKNOWN, Value, Values
from pyengine._workflows.configuration.file_sets import FileSet, Listing

# The evaluator would not notice that a loop gives these names another meaning.
_RESERVED_NAMES: Final = frozenset({"var", "local", "path"})


@dataclass(frozen=True, eq=False)
class Superset:
    """A collection that has some or all of these elements, in any order."""

    # Each is a string or UNKNOWN, because a type conversion could change any other value.
    values: Sequence[Value]
    # For a map, the key of each value.
    keys: Sequence[Value] | None = None
    # For the direct result of `fileset`, the search that has found it.
    listing: Listing | None = None


@dataclass(frozen=True)
class ListedValues(Values):
    """An evaluator that also knows `fileset`."""

    # All modules share this cache, so that they see the same files.
    listings: dict[FileSet, Listing | None] = field(default_factory=dict)

    def instances(self, given: Mapping[str, terms.Term]) -> Iterator[Self]:
        """Yield the values in each instance that a block may have."""
        collection = self.of(given.get("for_each"))
        if not isinstance(collection, Superset):
            yield from super().instances(given)
            return
        keys = collection.keys or collection.values
        for key, value in zip(keys, collection.values, strict=True):
            yield replace(self, bound={"each": {"key": key, "value": value}})

    def iterations(self, names: Sequence[str], collection: Value) -> Iterator[Self]:
        """Yield the values in each iteration of `for NAMES in COLLECTION`.

        Any collection but a `Superset` has one iteration, in which the names are UNKNOWN.
        """
        if not isinstance(collection, Superset):
            collection = Superset([] if collection in ([], frozenset()) else [UNKNOWN])
        for index, value in enumerate(collection.values):
            bound = {**self.bound, names[-1]: value}
            if len(names) == 2:
                bound[names[0]] = collection.keys[index] if collection.keys else UNKNOWN
            yield replace(self, bound=bound)

    def _call(self, function: str, values: Sequence[Value]) -> Value:
        match function, values:
            case "fileset", [str(directory), str(pattern)]:
                return self._list(directory, pattern)
            case "toset" | "tolist" | "sort", [Superset(keys=None) as collection]:
                return collection
        return super()._call(function, values)

    def _list(self, directory: str, pattern: str) -> Value:
        assert self.configuration is not None
        file_set = FileSet(self.configuration.directory, directory, pattern)
        if file_set not in self.listings:
            self.listings[file_set] = file_set.search()
        listing = self.listings[file_set]
        return Superset(listing.names, listing=listing) if listing else UNKNOWN

    def _value(self, term: terms.Term) -> Value:
        return self._loop(term) if isinstance(term, terms.For) else super()._value(term)

    def _loop(self, term: terms.For) -> Value:
        """Evaluate a `for` expression over a `Superset`."""
        collection = self._value(term.collection)
        is_supported = _RESERVED_NAMES.isdisjoint(term.names) and not term.groups
        if not is_supported or not isinstance(collection, Superset):
            return UNKNOWN

        iterations = list(self.iterations(term.names, collection))
        keys = self._strings(term.key, iterations) if term.key else None
        return Superset(self._strings(term.value, iterations), keys)

    @classmethod
    def _strings(cls, term: terms.Term, iterations: Sequence[Self]) -> list[Value]:
        """Return the string that a term has in each iteration, or else UNKNOWN."""
        if _has_loop(term):  # nested loops would take quadratic time
            return [UNKNOWN for _ in iterations]
        values = (cls._value(iteration, term) for iteration in iterations)
        return [value if isinstance(value, str) else UNKNOWN for value in values]


def _has_loop(term: terms.Term) -> bool:
    match term:
        case terms.Call(_, parts) | terms.Tuple(parts):
            return any(map(_has_loop, parts))
        case terms.Object(fields):
            return any(map(_has_loop, fields.values()))
        case terms.Step(base, key):
            return _has_loop(base) or _has_loop(key)
    return isinstance(term, terms.For)
