"""Resolve the references in one instance of a module, and find what its instances read.

The search follows local values, variables, the arguments and outputs of modules, and the arguments
and attributes of data sources. It stops at resources, because an apply locks those that it reads.
An ephemeral variable is no source. default_tags.py covers the provider blocks.
"""

from collections.abc import Callable
from functools import cache, partial
from typing import Final, NamedTuple

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, parent
from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value, convert
from pyengine.client.configuration.values.tracing.data_sources import DataSources, question_of
from pyengine.client.configuration.values.tracing.definitions import Definition, Definitions
from pyengine.client.configuration.values.tracing.evaluator import Budget, Evaluator
from pyengine.client.configuration.values.tracing.files import Files
from pyengine.client.configuration.values.tracing.functions import call as call_function
from pyengine.client.configuration.values.tracing.sources import (
    NOTHING,
    Bundle,
    Reads,
    without_keys,
)
from pyengine.client.configuration.values.tracing.traced import (
    Collection,
    Entry,
    Traced,
    collection_of,
    known,
    opaque,
)
from pyengine.client.configuration.values.tracing.variable_types import parse_type, with_type

Key = int | str | None
# The instances of a larger `count` are not listed, so a reference to one reads all of them.
_MAX_COUNT: Final = 100_000


class ModuleInstance(NamedTuple):
    """An instance of a module call."""

    module: str = ""
    # The keys of the calls around it, and then its own. Each may be UNKNOWN.
    keys: tuple[Value, ...] = ()
    # Evaluates its arguments. The root module has none.
    evaluator: Evaluator | None = None


class Scope:
    """One instance of a module."""

    def __init__(
        self,
        configuration: Configuration,
        definitions: Definitions,
        files: Files,
        data: DataSources | None = None,
        call: ModuleInstance | None = None,
    ) -> None:
        """Without `data`, the attributes of data sources are opaque."""
        self._configuration, self._definitions, self._files = configuration, definitions, files
        self._data = data or DataSources()
        self._module, self._keys, self._caller = ModuleInstance() if call is None else call
        self.evaluator = Evaluator(self, files, self._caller.budget if self._caller else Budget())
        self._values: dict[str, Traced] = {}
        self.loop = cache(self._evaluate_loop)
        self.called = cache(self._enter)

    def reads_of_body(self, block: Node, key: Key) -> Reads:
        """Return the sources of a resource's instance, or of the providers that a call passes."""
        instance = self._instance(block, self._entry(block, key))

        def argument(name: str) -> Traced:
            term = self._definitions.argument(block, name).term
            return Traced(None) if term is None else instance.value(term)

        if block.kind == "module":
            return argument("providers").whole()
        reads = self._body(block, instance).whole()
        if block.type == "helm_release":
            reads |= self._files.of_chart(argument("chart").content, argument("repository").content)
        return reads

    def reads_of_key(self, block: Node, key: Key, *, is_removed: bool) -> Reads:
        """Return the sources that make an instance of a resource or a call exist, or not exist.

        The other keys of its loop do not count, so that two branches can add a key each.
        """
        loop = self.loop(block) or self._enabled(block)
        if loop is None:
            return NOTHING
        if self._configuration.repetition(block) != "for_each":
            # A shorter list moves the position of an element that another branch has appended.
            return loop.reads if is_removed else without_keys(loop.reads)
        collection = loop.content
        if not isinstance(key, str) or not isinstance(collection, Collection):
            return loop.whole()

        # A condition such as `length(var.names) > 0` may read the loop's own keys.
        reads = without_keys(loop.reads) | (loop.reads - collection.shape)
        entry = collection.by_key.get(key)
        if collection.unnamed and not (entry and entry.is_certain):
            reads |= collection.unnamed.reads
        if entry:
            return reads | entry.reads
        if not is_removed:
            return reads if collection.unnamed else loop.whole()
        if collection.removal:
            reads |= collection.removal(key)
        # No source stands for the absence of a combined key. loop_inputs.py covers those.
        if collection.shape_at:
            return reads | without_keys(collection.shape_at(key))
        return reads | {source for source in collection.shape if source.step is Bundle.DROPPED}

    def look_up(self, address: str) -> Traced:
        """Return the value for an address such as "local.tags"."""
        if address not in self._values:
            self._values[address] = Traced(UNKNOWN)  # ends the recursion in a cycle
            self._values[address] = self._resolve(address)
        return self._values[address]

    def look_up_elements(self, address: str) -> Traced:
        """Return that value for a `for` expression, which also needs the keys of a resource."""
        node = Node(self._module, address)
        if node.kind == "resource" and node in self._configuration:
            return self._instances(node, lambda _: Traced(UNKNOWN))
        return self.look_up(address)

    def _enabled(self, block: Node) -> Traced | None:
        """Return the value of OpenTofu's `enabled`, if a block has it."""
        if self._configuration.fact(block, "enabled") is None:
            return None
        return _evaluate(self.evaluator, self._definitions.enabled(block))

    def _evaluate_loop(self, block: Node) -> Traced | None:
        """Return the value of a block's `for_each` or `count`."""
        repetition = self._configuration.repetition(block)
        if not repetition:
            return None
        loop = _evaluate(self.evaluator, self._definitions.argument(block, repetition))
        is_list = isinstance(loop.content, Collection) and loop.content.kind == "list"
        return call_function("toset", [loop]) if is_list else loop

    def _entry(self, block: Node, key: Key) -> Entry | None:
        """Return the element of a block's loop that has made an instance."""
        loop = self.loop(block)
        if loop is None:
            return None
        collection = collection_of(loop, "map")
        if not isinstance(key, str):
            return Entry(Traced(key), known(opaque(loop)))
        if collection.kind == "set":
            return collection.by_key.get(key) or Entry(Traced(key), known(Traced(key)))
        entry = collection.by_key.get(key)
        if entry and not collection.unnamed:
            return entry
        candidates = list(filter(None, (collection.unnamed, entry.value if entry else None)))
        # An edit can rename the element that has this key, so these stand for its `origin`.
        versions = collection.versions.items()
        origins = frozenset(root.child(("origin", key), digest) for root, digest in versions)
        return Entry(Traced(key), known(opaque(*candidates or [loop]).reading(origins)))

    def _instance(self, block: Node, entry: Entry | None) -> Evaluator:
        if entry is None:
            return self.evaluator
        if self._configuration.repetition(block) == "count":
            name, fields = "count", [Entry(Traced("index"), known(entry.key))]
        else:
            name = "each"
            fields = [
                Entry(Traced("key"), known(entry.key)),
                Entry(Traced("value"), lambda: entry.value),
            ]
        return self.evaluator.binding({name: Traced(Collection("map", fields))})

    def _enter(self, call: Node, key: Key) -> "Scope":
        """Return an instance of a module that this one calls."""
        return self._inside(call, self._entry(call, key))

    def _inside(self, call: Node, entry: Entry | None) -> "Scope":
        inner = ModuleInstance(
            call.called_module, self._keys_of(entry), self._instance(call, entry)
        )
        return type(self)(self._configuration, self._definitions, self._files, self._data, inner)

    def _keys_of(self, entry: Entry | None) -> tuple[Value, ...]:
        return (*self._keys, entry.key.content if entry else None)

    def _resolve(self, address: str) -> Traced:
        node = Node(self._module, address)
        if address == "path.module":
            return Traced(self._configuration.module_path(self._module))
        constants = {
            "path.root": ".",
            "path.cwd": str(self._files.started_in),
            "terraform.workspace": "default",  # the http backend has no other
        }
        if node not in self._configuration:
            return Traced(constants.get(address, UNKNOWN))
        match node.kind:
            case "local":
                return _evaluate(self.evaluator, self._definitions.argument(node, "value"))
            case "output":
                value = _evaluate(self.evaluator, self._definitions.argument(node, "value"))
                return self._typed(node, value) if self._has(node, "type") else value
            case "var":
                return self._variable(node)
            case "module" if self._configuration.module(node.called_module).files:
                return self._instances(node, partial(self._outputs, node))
            case "data":
                return self._instances(node, partial(self._data_source, node))
        return Traced(UNKNOWN)

    def _variable(self, node: Node) -> Traced:
        definitions = self._definitions
        if self._configuration.fact(node, "ephemeral") == "true":
            return Traced(UNKNOWN)
        if self._caller is None:
            given, evaluator = definitions.root_variable(node), self.evaluator
        else:
            given, evaluator = definitions.argument(parent(self._module), node.name), self._caller
        value = _evaluate(evaluator, given)

        nullable = definitions.argument(node, "nullable")
        if given.term is None or (value.content in (None, UNKNOWN) and nullable.term):
            setting = _evaluate(self.evaluator, nullable)
            default = _evaluate(self.evaluator, definitions.argument(node, "default"))
            if not self._has(node, "default"):
                default = opaque(default)
            if given.term is None:
                value = default.reading(value.reads)
            elif value.content is None and convert(setting.content, "bool") is False:
                value = default.reading(value.reads, setting.reads)
            elif setting.content is not True:
                value = opaque(value, default, setting)
        return self._typed(node, value)

    def _typed(self, node: Node, value: Traced) -> Traced:
        """Convert the value of a variable or an output. A type can have defaults, too."""
        term, source = self._definitions.argument(node, "type")
        # Terraform converts the default of a variable once more for each override of its type.
        is_exact = term is None or len(self._configuration.items(node)) == 1
        converted = with_type(value, parse_type(term)) if is_exact else opaque(value)
        return converted.reading(frozenset([source]))

    def _has(self, node: Node, argument: str) -> bool:
        return self._definitions.argument(node, argument).term is not None

    def _instances(self, block: Node, compute: Callable[[Entry | None], Traced]) -> Traced:
        """Return the value of a module call or a data source, given that of one instance."""
        loop = self.loop(block)
        if loop is None:
            enabled = self._enabled(block) or Traced(content=True)
            if not isinstance(enabled.content, bool):
                return opaque(compute(None), enabled)
            value = compute(None) if enabled.content else Traced(None)
            return value.reading(without_keys(enabled.reads) if enabled.content else enabled.reads)

        if self._configuration.repetition(block) == "for_each":
            keys = collection_of(loop, "map")
            entries = [entry.with_value(partial(compute, entry)) for entry in keys.entries]
            return Traced(Collection("map", entries, keys.shape, keys.shape_at), loop.reads)

        is_listed = type(loop.content) is int and loop.content <= _MAX_COUNT
        entries = []
        for index in range(loop.content) if is_listed else [UNKNOWN]:
            entry = Entry(Traced(index), known(Traced(index)), is_certain=is_listed)
            entries.append(entry.with_value(partial(compute, entry)))
        return Traced(Collection("list", entries, loop.reads), without_keys(loop.reads))

    def _outputs(self, call: Node, entry: Entry | None) -> Traced:
        inner = self._inside(call, entry)
        entries = [
            Entry(Traced(key.removeprefix("output.")), partial(inner.look_up, key))
            for key in self._configuration.module(call.called_module).keys("output")
        ]
        return Traced(Collection("map", entries))

    def _data_source(self, block: Node, entry: Entry | None) -> Traced:
        body = self._body(block, self._instance(block, entry))
        question = question_of(self._configuration, block, body)
        return self._data.value(block, self._keys_of(entry), question).reading(body.whole())

    def _body(self, block: Node, instance: Evaluator) -> Traced:
        term, source = self._definitions.body(block)
        assert term is not None
        return instance.value(term).reading(frozenset([source]))


class ScopeOfNewBlock(Scope):
    """A scope in which a reference to a resource also reads the keys of its loop.

    No colleague's checkout has a new block, so their plans cannot show that a new key affects it.
    """

    def _resolve(self, address: str) -> Traced:
        node = Node(self._module, address)
        if node.kind == "resource" and node in self._configuration:
            return self.look_up_elements(address)
        return super()._resolve(address)


def _evaluate(evaluator: Evaluator, definition: Definition) -> Traced:
    term, source = definition
    return Traced(None, frozenset([source])) if term is None else evaluator.written(term, source)
