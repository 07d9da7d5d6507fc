"""Compute the value of a term, and the sources of each of its parts.

Terraform has accepted the configuration, so kl may compute one element and ignore the others. That
does not hold for the arguments of `try` and `can`, where an error in any part decides the result.
These are *guarded*: a value is known only if it certainly succeeds, ERROR if it certainly fails,
and otherwise opaque. References, selections and functions of scalars can be certain.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, Protocol

from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value
from pyengine.client.configuration.syntax.expressions import ANY, is_file_function
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.syntax.terms import Term
from pyengine.client.configuration.values.tracing import functions, joins
from pyengine.client.configuration.values.tracing.files import DECODERS, Files
from pyengine.client.configuration.values.tracing.sources import (
    NOTHING,
    Aspect,
    Bundle,
    Reads,
    Source,
    bundle,
    digest_of,
    origin,
)
from pyengine.client.configuration.values.tracing.traced import (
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
    reads_of,
    select,
    tuple_of,
    written_list,
    written_map,
)

# Loops inside loops take quadratic time, and Terraform evaluates them much faster.
_MAX_ELEMENTS: Final = 500_000
_JOINS: Final = ("merge", "concat", "setunion", "setproduct", "zipmap")
# These may ignore an error in an operand.
_LAZY: Final = ("?", "&&", "||")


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
    # Each constructor that `terms.split_constructors` has taken out of the term, with its source.
    holes: Sequence[tuple[terms.Tuple | terms.Object, Source]] = ()
    is_guarded: bool = False

    def binding(self, names: Mapping[str, Traced]) -> "Evaluator":
        """Return an evaluator that knows further names."""
        bound = {**self.bound, **names}
        return Evaluator(self.names, self.files, self.budget, bound, self.holes, self.is_guarded)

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
            holes.append((constructor, own))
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
                return select(self.value(base), self.value(key), may_fail=self.is_guarded)
            case terms.Call("try" | "can"):
                return self._catch(term)
            case terms.Call():
                return self._call(term)
            case terms.Unparsed(_, parts):
                return opaque(*map(self.value, parts))
        collection = self._construct(term)
        return opaque(collection) if self.is_guarded else collection

    def _construct(self, term: Term) -> Traced:
        match term:
            case terms.For():
                return self._loop(term)
            case terms.Hole(number):
                return Traced(self._written_collection(*self.holes[number]))
            case terms.Tuple(items):
                return tuple_of(list(map(self.value, items)))
        assert isinstance(term, terms.Object)
        entries = [Entry(Traced(key), partial(self.value, own)) for key, own in term.fields.items()]
        return Traced(Collection("map", entries, is_uniform=False))

    def _written_collection(self, term: terms.Tuple | terms.Object, source: Source) -> Collection:
        if isinstance(term, terms.Object):
            return written_map(source, term.fields, self.written)
        collection = written_list(source, term.items, self.written, _name_parts)
        if not all(isinstance(item, terms.Literal | terms.Object) for item in term.items):
            collection.shape_at = None  # the names of its elements are not their values
        return collection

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

    def _catch(self, term: terms.Call) -> Traced:
        """Evaluate `try` or `can`. Earlier errors count, since an edit could end them."""
        guarded = replace(self, is_guarded=True)
        if term.expands or not term.arguments:
            return opaque(*map(guarded.value, term.arguments))
        if term.function == "can":
            value = guarded.value(term.arguments[0])
            if value.content is UNKNOWN:
                return opaque(value)
            return Traced(value.content is not ERROR, value.reads)

        tried: list[Traced] = []
        for number, candidate in enumerate(term.arguments, 1):
            value = (guarded if number < len(term.arguments) else self).value(candidate)
            if value.content is not ERROR and value.content is not UNKNOWN:
                break
            tried.append(value)
        if any(each.content is UNKNOWN for each in tried):
            return opaque(*tried, value)
        return value.reading(reads_of(tried))

    def _call(self, term: terms.Call) -> Traced:
        arguments = list(map(self.value, term.arguments))
        if not self.is_guarded:
            result = self._apply(term, arguments)
            return opaque(result) if result.content is ERROR else result

        contents = [argument.content for argument in arguments]
        if ERROR in contents and term.function in _LAZY:
            return opaque(*arguments)
        if ERROR in contents:
            return Traced(ERROR, reads_of(arguments))
        result = self._apply(term, arguments)
        if UNKNOWN in contents or not _is_surely_valid(term.function, contents, result.content):
            return opaque(result, *arguments)
        return result if term.function in DECODERS else result.reading(reads_of(arguments))

    def _apply(self, term: terms.Call, arguments: list[Traced]) -> Traced:
        """Return the result of a function, which may read a file or decode its text."""
        function = term.function
        if is_file_function(function) and arguments:
            path = as_key(arguments[0]).content
            if path is UNKNOWN:
                path = ANY if term.expands else self._pattern(term.arguments[0])
            return self.files.call(function, path, arguments)
        if term.expands:
            *leading, given = arguments
            if leading:
                joined = joins.chain(tuple_of([tuple_of(leading), given]).content)
                given = Traced(joined, given.reads)
            return self.budget.spend(functions.call_expanded(function, given, digest_of(term)))
        match function, arguments:
            case "abspath", [Traced(str(path)) as given]:
                return Traced(self.files.absolute(path), given.reads)
            case "split", [Traced(str(separator)) as first, Traced(str()) as given] if (
                separator and given.text
            ):
                return self.files.decode(function, given, separator).reading(first.reads)
            case _, [Traced(str()) as given] if function in DECODERS and given.text:
                return self.files.decode(function, given)
            case "trimspace" | "chomp", [given] if given.text:  # it still has the file's lines
                trimmed = given.text._replace(trims=(*given.text.trims, function))
                return functions.call(function, arguments)._replace(text=trimmed)
        result = functions.call(function, arguments)
        if result.content is UNKNOWN and function in ("template", "?", "coalesce"):
            return result._replace(beginning=functions.beginning(function, arguments))
        return self.budget.spend(result) if function in _JOINS else result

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
        collection = collection_of(self.budget.spend(over), "list")
        keeps_keys = _keeps_keys(term, collection) and collection.shape_at is not None
        # A group reads the whole shape, so it needs no origin.
        place = digest_of(term.key) if term.key and not (keeps_keys or term.groups) else None
        entries, dropped = [], set[Source]()
        # The sources of the condition, for each key or name in the collection.
        conditions: dict[object, Reads] = defaultdict(frozenset)
        for entry, inner in self.iterations(term, collection):
            condition = inner.value(term.condition) if term.condition else Traced(content=True)
            name = as_key(entry.value) if keeps_keys and collection.kind == "list" else entry.key
            conditions[name.content] |= condition.whole()
            if condition.content is False:
                dropped |= condition.reads
                continue
            key = as_key(inner.value(term.key)) if term.key else Traced(UNKNOWN)
            reads = entry.reads | condition.whole() | key.reads
            if place and key.content is not UNKNOWN:
                reads |= origin(place, key.content, entry.reads)
            has_unknown_order = term.groups and collection.unnamed is not None
            is_certain = entry.is_certain and condition.content is True and not has_unknown_order
            compute = partial(inner.value, term.value)
            entries.append(Entry(key.reading(reads), compute, reads, is_certain))

        shape = collection.shape.union(*conditions.values())
        combinations = (shape,) if term.condition else collection.combinations
        shape |= bundle(frozenset(dropped), Bundle.DROPPED)
        if term.key is None:
            like = replace(collection, shape=shape, combinations=combinations)
            result = listed(entries, like, is_ordered=not collection.unnamed)
            is_splat = isinstance(term.collection, terms.Call) and term.collection.function == "[*]"
            result.is_uniform = collection.is_uniform if is_splat else False
            return Traced(result, over.reads)

        result = Collection("map", entries, shape, combinations=combinations, is_uniform=False)
        if keeps_keys:
            result.shape_at = lambda key: collection.deciding(key) | conditions.get(key, NOTHING)
        else:
            result.shape = shape.union(*(entry.key.reads for entry in entries))
            # A computed key is usually the name of its element. An index depends on all others.
            has_index = collection.kind == "list" and len(term.names) == 2
            result.removal = (lambda _: collection.shape) if has_index else collection.absence
        return Traced(functions.grouped(result, as_lists=term.groups), over.reads)

    def iterations(
        self, term: terms.For, collection: Collection
    ) -> Iterator[tuple[Entry, "Evaluator"]]:
        """Yield each entry, and an evaluator that knows the names of the loop."""
        *key_name, value_name = term.names
        for entry in in_order(collection):
            names = {value_name: entry.value}
            if key_name and collection.kind == "set":
                names[key_name[0]] = opaque(entry.value) if collection.unnamed else entry.key
            elif key_name and collection.kind == "list":
                # An element has another position after an edit of any earlier one.
                names[key_name[0]] = entry.key.reading(collection.bundled_shape)
            elif key_name:
                names[key_name[0]] = entry.key
            yield entry, self.binding(names)


def _is_surely_valid(function: str, arguments: Sequence[Value], result: Value) -> bool:
    """Return whether a known result shows that a call succeeds. Most types are not checked."""
    if isinstance(result, Collection):
        return function in (*DECODERS, "fileset")
    takes_any_type = function in ("length", "==", "!=")
    return takes_any_type or not any(isinstance(each, Collection) for each in arguments)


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
