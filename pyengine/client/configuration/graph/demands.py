"""Find which parts of its inputs a term needs, if only a part of its value matters.

Nothing is evaluated. Where a term only assembles or selects, the wanted part passes through it. Any
other term needs its inputs whole:

    merge(local.a, { x = var.x }).y       needs local.a.y
    [for s in data.subnet.all : s.id]     needs data.subnet.all[*].id, and the keys
    jsonencode(local.a)                   needs local.a
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.terms import Term

# Like ALL in a list. Terraform wraps any other value in a list, so there it selects nothing.
SPLAT: Final = "[*]"
# A path that ends with this step takes only the existence of a value.
NO_FIELD: Final = ""
# A path that ends with this step takes nothing, but Terraform evaluates it, which may fail.
NO_VALUE: Final = "(no value)"
_DEEPEST: Final = 20  # ends the search in a cycle

# Functions whose result has each part of their arguments in the same place.
_ASSEMBLING: Final = ("merge", "concat", "try", "coalesce", "tomap", "tolist", "sensitive")
# These move or encode the parts, but keep the names of fields.
_RESHAPING: Final = ("flatten", "toset", "jsonencode", "yamlencode")


class Part(NamedTuple):
    """The part of a value that matters."""

    # The keys that lead to it. ALL stands for each element. The index of a block may be left out.
    path: tuple[str, ...] = ()
    # The dotted paths below it that do not matter. They have no list indexes.
    omitted: frozenset[str] = frozenset()

    @property
    def keys(self) -> tuple[str, ...]:
        """Return the steps before the first index."""
        return tuple(takewhile(lambda step: step not in (ALL, SPLAT), self.path))

    def behind(self, *steps: str) -> "Part":
        """Return the part of X that matters, if this part of X with these steps does."""
        if len(self.path) > _DEEPEST:
            return Part((*steps, *self.path[:_DEEPEST]))
        return Part((*steps, *self.path), self.omitted)

    def below(self, key: str) -> "Part | None":
        """Return the part of one field of a map, or None if that field does not matter."""
        if path := self.in_map().path:
            if path[0] in (key, ALL):
                return self.in_map().rest()
            return EVALUATED if path[-1] == NO_VALUE else None
        if key in self.omitted:
            return None
        inner = (each.partition(".") for each in self.omitted)
        return Part((), frozenset(rest for first, _, rest in inner if first == key and rest))

    def in_list(self) -> "Part":
        """Return the part of each element of a list."""
        return self.rest() if self.path[:1] in ((ALL,), (SPLAT,)) else self

    def in_map(self) -> "Part":
        """Return the same part for a value that is no list."""
        return self.rest().in_map() if self.path[:1] == (SPLAT,) else self

    def rest(self) -> "Part":
        """Return the part of the element that the first step selects."""
        if self.path[:1] == (NO_VALUE,):
            return self
        return Part(self.path[1:], self.omitted) if self.path else WHOLE


WHOLE: Final = Part()
KEYS: Final = Part((ALL, NO_FIELD))
EVALUATED: Final = Part((NO_VALUE,))


class Demand(NamedTuple):
    """A part of a name, such as `a.y` of `local`."""

    name: str
    part: Part


def demands(term: Term, part: Part) -> Iterator[Demand | terms.Call]:
    """Yield what a part of a term needs of its free names, and the calls that it needs."""
    match term:
        case terms.Name(name):
            yield Demand(name, part)
        case terms.Step(base, key):
            yield from demands(key, WHOLE)
            yield from demands(base, part.behind(_step(key)))
        case terms.Tuple(items):
            yield from _of_each(items, part.in_list())
        case terms.Object(fields):
            yield from _of_fields(map(terms.Literal, fields), fields.values(), part)
        case terms.For():
            yield from _of_loop(term, part)
        case terms.Call():
            yield term
            yield from _of_call(term, part)
        case terms.Unparsed(_, parts):
            yield from _of_each(parts, WHOLE)


def _step(key: Term) -> str:
    """Terraform converts between numbers and strings, so a key that may be one stands for any."""
    name = key.value if isinstance(key, terms.Literal) else None
    return name if isinstance(name, str) and name[:1].replace("_", "a").isalpha() else ALL


def _of_each(items: Iterable[Term], part: Part) -> Iterator[Demand | terms.Call]:
    for item in items:
        yield from demands(item, part)


def _of_fields(
    keys: Iterable[Term], values: Iterable[Term], part: Part
) -> Iterator[Demand | terms.Call]:
    for key, value in zip(keys, values, strict=False):
        if _step(key) == ALL:
            yield from _of_each((key, value), WHOLE)
        elif inner := part.below(_step(key)):
            yield from demands(value, inner)


def _of_elements(collection: Term, parts: Iterable[Part]) -> Iterator[Demand | terms.Call]:
    for part in {KEYS, *(part.behind(ALL) for part in parts)}:
        yield from demands(collection, part)


def _of_loop(loop: terms.For, part: Part) -> Iterator[Demand | terms.Call]:
    """A loop takes from its collection what its body takes from the iterator."""
    of_value = part.in_map().rest() if loop.key else part.in_list()
    body = [*demands(loop.value, WHOLE if loop.groups else of_value)]
    body += _of_each(filter(None, (loop.key, loop.condition)), WHOLE)
    uses = []
    for found in body:
        if not isinstance(found, Demand) or found.name not in loop.names:
            yield found
        elif found.name == loop.names[-1]:
            uses.append(found.part)

    match loop.collection:
        case terms.Call("[*]", [base]):
            for use in uses or [Part((NO_FIELD,))]:
                yield from demands(base, use.behind(SPLAT))
        case collection:
            yield from _of_elements(collection, uses)


def _loop_depth(term: Term) -> int:
    """Return how many loops make lists around an object, or 0 for any other term."""
    depth = 0
    while isinstance(term, terms.For) and not term.key:
        term, depth = term.value, depth + 1
    return depth if isinstance(term, terms.Object) else 0


def _of_call(call: terms.Call, part: Part) -> Iterator[Demand | terms.Call]:
    others: Sequence[Term] = ()
    match "" if call.expands else call.function, call.arguments:
        case "?", [condition, *results]:
            yield from _of_each(results, part)
            others = [condition]
        case "lookup", [table, key, *default]:
            yield from demands(terms.Step(table, key), part)
            yield from _of_each(default, part)
        case "keys" | "length", [collection]:
            yield from _of_elements(collection, ())
        case "values", [collection]:
            yield from _of_elements(collection, [part.in_list()])
        case "one" | "element", [collection, *others]:
            yield from _of_elements(collection, [part])
        case "zipmap", [terms.Tuple(keys), terms.Tuple(values)]:
            yield from _of_fields(keys, values, part)
        case "flatten", [nested] if part.path[:1] == (ALL,) and (depth := _loop_depth(nested)):
            yield from demands(nested, part.behind(*[ALL] * (depth - 1)))
        case "try", given if part.path:  # an error in any part decides which argument is taken
            yield from _of_each(given, part)
            yield from _of_each(given[:-1], EVALUATED)
        case function, given:
            keeps_names = call.function in (*_ASSEMBLING, *_RESHAPING) and not part.path
            yield from _of_each(given, part if function in _ASSEMBLING or keeps_names else WHOLE)
    yield from _of_each(others, WHOLE)
