"""Find what the default tags of a provider read, tag by tag.

Nothing else in a provider block counts, and no attribute of a data source. So an engineer's own
token or identity is no source. A tag is named as in `unbound_attributes`, such as "tags.team".
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from pyengine.client.configuration.graph.bodies import has_only_blocks, is_dynamic, nested_blocks
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.conversion import UNKNOWN
from pyengine.client.configuration.values.tracing.data_sources import data_source_of
from pyengine.client.configuration.values.tracing.definitions import Definitions
from pyengine.client.configuration.values.tracing.evaluator import Evaluator
from pyengine.client.configuration.values.tracing.sources import Reads, Source, unbundle
from pyengine.client.configuration.values.tracing.traced import Collection, Traced, opaque

# The settings of a provider that become values of its objects, and the attribute that they add to.
_DEFAULTS: Final = {"default_tags": "tags", "default_labels": "labels"}


def trace_default_tags(
    provider: Node, definitions: Definitions, evaluator: Evaluator
) -> dict[str | None, set[Source]]:
    """Return the sources of each tag's value. Those at None decide which tags there are."""
    loop, source = definitions.argument(provider, "for_each")
    each = Traced(UNKNOWN) if loop is None else opaque(evaluator.written(loop, source))
    found: dict[str | None, set[Source]] = defaultdict(set)
    for setting, attribute in _DEFAULTS.items():
        term, source = definitions.argument(provider, setting)
        if term is None:
            found[None].add(source)
            continue
        tags = _map_in(term) if setting == "default_tags" else term
        value = evaluator.binding({"each": each}).written(tags or term, source)
        for key, reads in _split(value if tags else opaque(value)):
            own = (source for source in unbundle(reads) if not data_source_of(source))
            found[key and f"{attribute}.{key}"].update(own)
    return found


def _map_in(member: terms.Term) -> terms.Term | None:
    """Return the argument `tags` of a `default_tags` block, if that block is written out once."""
    if has_only_blocks(member) and not is_dynamic(member):
        match list(nested_blocks(member)):
            case [terms.Object(fields)]:
                return fields.get("tags")
    return None


def _split(value: Traced) -> Iterator[tuple[str | None, Reads]]:
    """Yield all sources of a map, each with the key whose value reads it, or else with None."""
    yield None, value.reads
    if isinstance(value.content, Collection):
        yield None, value.content.shape
        for entry in value.content.entries:
            key = entry.key.content
            for source in unbundle(entry.reads):
                if source.parent and source.parent.step == key:  # a tag's key is no secret
                    source.parent.is_spelled = True
            yield None, entry.reads | entry.key.reads
            yield key if isinstance(key, str) else None, entry.value.whole()
