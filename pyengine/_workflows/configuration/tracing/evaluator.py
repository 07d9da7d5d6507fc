"""Compute the value of a term, and the sources of each of its parts."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, Protocol

from pyengine._workflows.configuration import terms
from pyengine._workflows.configuration.conversion import UNKNOWN, convert
from pyengine._workflows.configuration.expressions import ANY
from pyengine._workflows.configuration.items import FallbackError
from pyengine._workflows.configuration.terms import Term
from pyengine._workflows.configuration.tracing import functions
from pyengine._workflows.configuration.tracing.files import DECODERS, Files, reads_file
from pyengine._workflows.configuration.tracing.sources import NOTHING, Aspect, Reads, Source
from pyengine._workflows.configuration.tracing.traced import (
    ERROR,
    Collection,
    Entry,
    Traced,
    as_key,
    collection_of,
    in_order,
    listed,
    name_first,
    opaque,
    select,
    written_list,
    written_map,
)

# Loops inside loops take quadratic time, and Terraform evaluates them much faster.
_MAX_ELEMENTS: Final = 500_000
_JOINS: Final = ("merge", "concat", "setunion", "setsubtract", "setproduct", "zipmap")


class Budget:
    """Limits the elements that the loops and the joins of one trace visit."""

    def __init__(self) -> None:
        self._remaining = _MAX_ELEMENTS

    def spend(self, value: Traced) -> Traced:
        """Count the elements of a value, and return it. Raises FallbackError beyond the limit."""
        if isinstance(value.content, Collection):
            self._remaining -= len(value.content.entries)
        if self._remaining < 0:
            raise FallbackError("the loops have too many elements to trace")
        return value


class Names(Protocol):
    """Resolves the references of a module's instance."""

    def look_up(self, address: str) -> Traced:
        """Return the value for an address such as "local.tags"."""
        ...

    def look_up_elements(self, address: str) -> Traced:
        """Return that value for a `for` expression, which also needs the keys of a resource."""
        ...


@dataclass(frozen=True)
class Evaluator:
    """Evaluates terms at one place of a module's instance."""

    names: Names
    files: Files
    budget: Budget
    # `each`, `count`, and the variables of the loops around the term.
    bound: Mapping[str, Traced] = field(default_factory=dict)
    # Computes each constructor that `terms.split_constructors` has taken out of the term.
    holes: Sequence[Callable[[], Traced]] = ()

    def binding(self, names: Mapping[str, Traced]) -> "Evaluator":
        """Return an evaluator that knows further names."""
        return Evaluator(self.names, self.files, self.budget, {**self.bound, **names}, self.holes)

    def written(self, term: Term, source: Source) -> Traced:
        """Return the value of a term that is written at a source.

        Every use reads the term's text, except the elements of its tuples and objects, which are
        sources of their own.
        """
        form, constructors = terms.split_constructors(term)
        if not constructors:
            return self.value(term).reading(frozenset([source]))
        holes = []
        for number, constructor in enumerate(constructors):
            own = source if constructor is term else source.child(("part", number), constructor)
            holes.append(partial(self._constructor, constructor, own))
        value = replace(self, holes=holes).value(form)
        return value.reading(frozenset([source.child(Aspect.FORM, form)]))

    def value(self, term: Term) -> Traced:
        """Return the value of a term, without the source that has the term's own text."""
        match term:
            case terms.Literal(value):
                return Traced(value)
            case terms.Name(name):
                return self.bound.get(name, Traced(UNKNOWN))
            case terms.Step(base, key):
                if address := self._address(term):
                    return self.names.look_up(address)
                return select(self.value(base), self.value(key))
            case terms.Call():
                return self._call(term)
            case terms.For():
                return self._loop(term)
            case terms.Hole(number):
                return self.holes[number]()
            case terms.Tuple(items):
                return functions.tuple_of(list(map(self.value, items)))
            case terms.Object(fields):
                entries = [Entry(Traced(key), partial(self.value, fields[key])) for key in fields]
                return Traced(Collection("map", entries))
        assert isinstance(term, terms.Unparsed)
        return opaque(*map(self.value, term.parts))

    def _constructor(self, term: terms.Tuple | terms.Object, source: Source) -> Traced:
        if isinstance(term, terms.Object):
            return Traced(written_map(source, term.fields, self.written))
        collection = written_list(source, term.items, self.written, _name_parts)
        if not all(isinstance(item, terms.Literal | terms.Object) for item in term.items):
            collection.shape_at = None  # the names of its elements are not their values
        return Traced(collection)

    def _address(self, term: Term) -> str | None:
        """Return the address that a term spells, if it is a whole reference without steps."""
        match term:
            case terms.Step(terms.Name(kind), terms.Literal(name)) if kind not in self.bound:
                return f"{kind}.{name}"
            case terms.Step(
                terms.Step(terms.Name("data"), terms.Literal(kind)), terms.Literal(name)
            ) if "data" not in self.bound:
                return f"data.{kind}.{name}"
        return None

    def _call(self, term: terms.Call) -> Traced:
        function = term.function
        if function == "?":
            return self._choose(*term.arguments)
        arguments = list(map(self.value, term.arguments))
        if reads_file(function) and arguments:
            pattern = ANY if term.expands else self._pattern(term.arguments[0])
            return self.files.call(function, pattern, arguments)
        if term.expands:
            if len(arguments) > 1:
                arguments[-1] = functions.call(
                    "concat", [functions.tuple_of(arguments[:-1]), arguments[-1]]
                )
            return self.budget.spend(functions.call_expanded(function, arguments[-1]))
        if function in _JOINS:
            return self.budget.spend(functions.call(function, arguments))
        return self._apply(function, arguments)

    def _apply(self, function: str, arguments: Sequence[Traced]) -> Traced:
        """Return the result of a function, which may catch an error or decode a file's text."""
        match function, arguments:
            case "try", _:
                return functions.first_valid(arguments)
            case "can", [value]:
                if functions.may_hide_error(value):
                    return opaque(value)
                return Traced(value.content is not ERROR, value.reads)
            case "abspath", [Traced(str(path)) as given]:
                return Traced(self.files.absolute(path), given.reads)
            case "split", [Traced(str(separator)) as first, Traced(str()) as text] if (
                separator and text.file
            ):
                return self.files.decode(function, text, separator).reading(first.reads)
            case _, [Traced(str()) as text] if function in DECODERS and text.file:
                return self.files.decode(function, text)
            case "trimspace" | "chomp", [text]:  # its lines still are those of the file
                return functions.call(function, arguments)._replace(file=text.file)
        return functions.call(function, arguments)

    def _choose(self, condition: Term, if_true: Term, if_false: Term) -> Traced:
        decision = self.value(condition)
        is_true = convert(decision.content, "bool")
        if isinstance(is_true, bool):
            return self.value(if_true if is_true else if_false).reading(decision.reads)
        return functions.either(self.value(if_true), self.value(if_false)).reading(decision.whole())

    def _pattern(self, term: Term) -> str:
        """Return a path, with ANY for each piece that is unknown."""
        if isinstance(term, terms.Call) and term.function == "template":
            return "".join(map(self._pattern, term.arguments))
        text = as_key(self.value(term)).content
        return ANY if text is UNKNOWN else text

    def _loop(self, term: terms.For) -> Traced:
        """Evaluate a `for` expression. An element with an unknown condition is uncertain."""
        address = self._address(term.collection)
        over = self.names.look_up_elements(address) if address else self.value(term.collection)
        if over.content is ERROR:
            return over
        collection = collection_of(self.budget.spend(over), "list")
        entries = []
        # The sources of the condition, for each key of the collection.
        conditions: dict[object, Reads] = defaultdict(frozenset)
        for entry in in_order(collection):
            inner = self._iteration(term, entry)
            condition = inner.value(term.condition) if term.condition else Traced(content=True)
            conditions[entry.key.content] |= condition.whole()
            if condition.content is False:
                continue
            key = as_key(inner.value(term.key)) if term.key else Traced(UNKNOWN)
            reads = entry.reads | condition.whole() | key.reads
            is_certain = entry.is_certain and condition.content is True
            compute = partial(inner.value, term.value)
            entries.append(Entry(key.reading(reads), compute, reads, is_certain))

        shape = collection.shape.union(*conditions.values())
        combinations = (shape,) if term.condition else collection.combinations
        if term.key is None:
            like = replace(collection, shape=shape, combinations=combinations)
            return Traced(listed(entries, like, is_ordered=not collection.unnamed), over.reads)

        result = Collection("map", entries, shape, combinations=combinations)
        if _keeps_keys(term, collection) and collection.shape_at:
            result.shape_at = lambda key: collection.deciding(key) | conditions.get(key, NOTHING)
        else:
            result.shape = shape.union(*(entry.key.reads for entry in entries))
            # A computed key is usually the name of its element. An index depends on all others.
            has_index = collection.kind == "list" and len(term.names) == 2
            result.removal = (lambda _: collection.shape) if has_index else collection.absence
        return Traced(functions.grouped(result, as_lists=term.groups), over.reads)

    def _iteration(self, term: terms.For, entry: Entry) -> "Evaluator":
        *key_name, value_name = term.names
        return self.binding({value_name: entry.value} | dict.fromkeys(key_name, entry.key))


def _keeps_keys(term: terms.For, collection: Collection) -> bool:
    """Return whether a `for` gives each element the name that it has in the collection."""
    if collection.kind == "map":
        return len(term.names) == 2 and term.key == terms.Name(term.names[0])
    return term.key == terms.Name(term.names[-1])


def _name_parts(item: Term) -> Sequence[object]:
    """Return the parts that may name an element of a tuple. Without any, its position does."""
    if isinstance(item, terms.Literal):
        return [item.value]
    if not isinstance(item, terms.Object):
        return []
    return [
        part.value if isinstance(part, terms.Literal) else part
        for part in name_first(item.fields)
        if not isinstance(part, terms.Tuple | terms.Object)
    ]
