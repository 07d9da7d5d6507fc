"""The attributes of data sources, with the values that a plan has read.

Each instance is a source, and so is each attribute and each key of a map. The state does not tell
a list from a set, so such a value is opaque. A data source that only the apply reads has no values,
and differs from every answer that another plan has.

Each instance of a module reads its own copy of a data source, so a new instance has a copy that no
colleague's plan has. Its alias is therefore the question that it asks: the name of its block, its
provider and its arguments. The plan has recorded the arguments that kl cannot compute.
"""

import re
from collections.abc import Callable, Iterable
from functools import cache, partial
from typing import Final, NamedTuple

from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import (
    Node,
    enclosing,
    node_of,
    parse_target,
    show,
)
from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value
from pyengine.client.configuration.values.tracing.sources import ABSENT, Source
from pyengine.client.configuration.values.tracing.traced import (
    Text,
    Traced,
    is_complete,
    known,
    opaque,
    plain,
    written_map,
)

# Returns the address and the attributes of each instance of a data source.
ReadInstances = Callable[[Node], Iterable[tuple[str, dict[str, Value]]]]

_STEP: Final = "data source"
# This argument says where an archive goes. It has the hash of the archive's ID, and not of its own
# text, which can differ between copies and between checkouts.
_DESTINATION: Final = "output_path"
# Such a string may stand for a number.
_FRACTION: Final = re.compile(r"-?[0-9]+[.eE][-+.0-9eE]+")


class Question(NamedTuple):
    """What an instance of a data source asks."""

    block_key: str
    provider: str
    # Any part may be UNKNOWN.
    arguments: dict[str, Value]

    def completed(self, answer: dict[str, Value]) -> "Question":
        """Return the question with the arguments that the answer repeats, for the unknown ones."""
        arguments = {
            name: value if is_complete(value) else answer.get(name)
            for name, value in self.arguments.items()
        }
        return self._replace(arguments=arguments)


class DataSources:
    """The data sources of one plan."""

    def __init__(self, read: ReadInstances = lambda _: ()) -> None:
        self._read = read
        self._sources = cache(self._make_sources)
        self._deferred = cache(partial(_make_source, ABSENT))
        self._values: dict[Source, Traced] = {}

    def value(self, block: Node, keys: tuple[Value, ...], question: Question | None) -> Traced:
        """Return an instance, given its key after those of the module calls around it."""
        sources = self._sources(block)
        if UNKNOWN in keys:
            return opaque(*(self._values[sources[own]] for own in sources if _may_be(keys, own)))
        if keys not in sources:
            return Traced(UNKNOWN, frozenset([self._deferred(block, keys)]))
        source = sources[keys]
        if question and not source.alias:
            assert isinstance(source.content, dict)
            source.alias = question.completed(source.content)
        return self._values[source]

    def _make_sources(self, block: Node) -> dict[tuple[Value, ...], Source]:
        sources = {}
        for address, attributes in self._read(block):
            keys = instance_keys(address)
            path = attributes.get(_DESTINATION)
            has_path = isinstance(path, str)
            answer = attributes | {_DESTINATION: attributes.get("id")} if has_path else attributes
            source = sources[keys] = _make_source(answer, block, keys)
            self._values[source] = value = _trace(answer, source)
            if has_path:
                entry = value.content.by_key[_DESTINATION]
                entry.compute = known(Traced(path, entry.compute().reads))
        return sources


def question_of(configuration: Configuration, block: Node, body: Traced) -> Question | None:
    """Return what an instance of a data source asks, or None if kl cannot tell."""
    arguments = {
        name: value for name, value in plain(body).items() if name not in ("provider", _DESTINATION)
    }
    provider = configuration.providers.of(block)
    blocks = configuration.providers.blocks_of_state(provider) if provider.alias else ()
    # OpenTofu can give each copy another instance of the provider.
    if any("for_each" in read_body(configuration, b) for b in blocks):
        return None
    return Question(block.key, str(provider), arguments)


def instance_keys(address: str) -> tuple[int | str | None, ...]:
    """Return the key of each module call in the address of an instance, and then its own."""
    target = parse_target(address)
    keys = [key for _, key in target.steps]
    calls = keys[1 : 2 * len([*enclosing(target.node.module)]) : 2]  # each has two steps
    return tuple(
        key.replace("$${", "${").replace("%%{", "%{") if isinstance(key, str) else key
        for key in (*calls, keys[-1])
    )


def data_source_of(source: Source) -> Node | None:
    """Return the data source of whose value a source is a part."""
    step = next(source.lineage()).step
    return node_of(step[1]) if isinstance(step, tuple) and step[0] == _STEP else None


def has_type(value: Value) -> bool:
    """Return whether a value has the form in which a state stores one of a dynamic type."""
    return isinstance(value, dict) and value.keys() == {"value", "type"}


def _make_source(answer: object, block: Node, keys: tuple[Value, ...]) -> Source:
    return Source((_STEP, show(block), keys), answer, show(block))


def _may_be(keys: tuple[Value, ...], actual: tuple[Value, ...]) -> bool:
    return all(key in (UNKNOWN, own) for key, own in zip(keys, actual, strict=True))


def _trace(value: Value, source: Source) -> Traced:
    if isinstance(value, dict) and not has_type(value):
        collection = written_map(source, value, _trace)
        collection.is_data, collection.is_uniform = True, None
        return Traced(collection, frozenset([source.presence]))
    if isinstance(value, str) and not _FRACTION.fullmatch(value):
        return Traced(value, frozenset([source]), Text(source))
    is_exact = value is None or isinstance(value, int)
    return Traced(value if is_exact else UNKNOWN, frozenset([source]))
