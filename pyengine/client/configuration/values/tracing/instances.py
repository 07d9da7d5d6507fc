"""Collect the sources that some instances read, with those of the module calls around them.

A new block reads all keys of its loops, since the merged code would have an instance for a
colleague's key, too.
"""

from collections import defaultdict
from collections.abc import Container, Iterable
from pathlib import Path

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, enclosing, node_of, parent, show
from pyengine.client.configuration.values.tracing.data_sources import DataSources, instance_keys
from pyengine.client.configuration.values.tracing.default_tags import trace_default_tags
from pyengine.client.configuration.values.tracing.definitions import Definitions
from pyengine.client.configuration.values.tracing.files import Files
from pyengine.client.configuration.values.tracing.scopes import Scope, ScopeOfNewBlock
from pyengine.client.configuration.values.tracing.sources import Source
from pyengine.client.configuration.values.tracing.traced import Collection, collection_of
from pyengine.client.configuration.values.variables import Variables


class Trace:
    """The sources and the loops of some instances."""

    def __init__(
        self,
        configuration: Configuration,
        variables: Variables,
        started_in: Path,
        data: DataSources | None,
    ) -> None:
        self._configuration = configuration
        self._definitions = Definitions(configuration, variables)
        files = Files(configuration, started_in)
        self._root = Scope(configuration, self._definitions, files, data)
        self._root_for_new = ScopeOfNewBlock(configuration, self._definitions, files, data)
        # The block that was traced last.
        self.block = ""
        self.reads: set[Source] = set()
        # The loop of each block and call, by its node and the keys of the calls around it.
        self.loops: dict[tuple[Node, tuple[object, ...]], Collection] = {}
        # The modules around each new or deleted block.
        self.modules: set[str] = set()

    def add(self, address: str, *, is_removed: bool = False, is_new: bool = False) -> None:
        """Add the sources of an instance, and of the instances of the calls around it."""
        node, keys = node_of(address), instance_keys(address)
        self.block = show(node)
        blocks = [*map(parent, enclosing(node.module)), node]
        scope = self._root_for_new if is_new else self._root
        for depth, (block, key) in enumerate(zip(blocks, keys, strict=True)):
            if block not in self._configuration:
                return
            self.reads |= scope.reads_of_key(block, key, is_removed=is_removed)
            loop = scope.loop(block)
            if loop and is_new:
                self.reads |= loop.reads | collection_of(loop, "map").shape
            if loop and isinstance(loop.content, Collection):
                self.loops[block, keys[:depth]] = loop.content
                if is_removed and key not in loop.content.by_key:
                    return
            if not is_removed:
                self.reads |= scope.reads_of_body(block, key)
            if block.kind == "module":
                scope = scope.called(block, key)
                if is_new or node not in self._configuration:
                    self.modules.add(block.called_module)

    def add_default_tags(
        self, blocks: Iterable[Node], unbound: Container[str]
    ) -> dict[str, list[str]]:
        """Add the sources of some blocks' default tags. Return the tags by each source's label."""
        prefixes = tuple({f"provider.{block.key.partition('_')[0]}" for block in blocks})
        tags = defaultdict(set)
        for provider in self._configuration.root("provider"):
            if not provider.key.startswith(prefixes):
                continue
            self.block = show(provider)
            found = trace_default_tags(provider, self._definitions, self._root.evaluator)
            self.reads |= found[None]
            for tag, sources in found.items():
                if tag and tag not in unbound:
                    self.reads |= sources
                    for source in sources - found[None]:
                        tags[source.describe()].add(tag)
        return {label: sorted(names) for label, names in tags.items()}
