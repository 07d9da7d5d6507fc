"""Hash the text that all instances of a block share, for sql/functions/plans/stale_causes.sql.

Two branches that add a key each must get the same hash. So `for_each` and `count` do not count, nor
do comments, formatting and the order of arguments. In a module call without keys, an argument that
supplies the keys of a `for_each` inside the module stands for that `for_each`. One that only the
result or the condition of a `for` reads, such as a map of defaults, is shared text.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator
from functools import cache
from hashlib import blake2b
from typing import Final

from pyengine._workflows.configuration.addresses import Node, enclosing, parent, show
from pyengine._workflows.configuration.directory import ModuleDirectory
from pyengine._workflows.configuration.element import Element
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.items import Reference
from pyengine._workflows.configuration.json_syntax import JsonFile
from pyengine._workflows.configuration.syntax import NativeElement, NativeFile

# "//" is a comment in JSON syntax.
_IGNORED: Final = ("for_each", "count", "//")
# The expressions in a JSON file are not parsed, so one with a `for` supplies no keys.
_FOR: Final = re.compile(rb"[\[{](?:\s|\\[nrt])*for\b")


def hash_texts(configuration: Configuration, blocks: Iterable[Node]) -> dict[str, str]:
    """Return the hashes of some resources and of the module calls around them, by address.

    The hash of one that the configuration lacks is empty.
    """
    nodes = {each for node in blocks for each in (node, *map(parent, enclosing(node.module)))}
    read_blocks, parse = cache(_read_blocks), cache(NativeFile)

    def blocks_of(node: Node) -> Iterator[Element]:
        directory = configuration.module(node.module)
        for file in directory.files_of(node.key):  # with its overrides
            yield from read_blocks(directory, file.name)[node.key]

    hashes = dict.fromkeys(map(show, nodes), "")
    for node in nodes:
        if node not in configuration:
            continue
        ignored: set[str] = set(_IGNORED)
        if node.kind == "module" and not configuration.repetition(node):
            sources = _find_key_sources(configuration, node.called_module, blocks_of)
            ignored |= _trace_to_variables(configuration, node.called_module, sources, parse)
        digest = blake2b(digest_size=8)
        for block in blocks_of(node):
            digest.update(_shared_text(block, ignored))
        hashes[show(node)] = digest.hexdigest()
    return hashes


def _find_key_sources(
    configuration: Configuration, module: str, blocks_of: Callable[[Node], Iterable[Element]]
) -> set[Node]:
    """Return the items that supply the keys of a `for_each` in or below a module."""
    found: set[Node] = set()
    for node in configuration.nodes("resource", "module", below=module):
        if configuration.repetition(node) != "for_each":
            continue
        # The last override wins.
        members = {member.name: member for block in blocks_of(node) for member in block.members()}
        loop = members["for_each"]
        if isinstance(loop, NativeElement):
            found |= _resolve(configuration, node, loop.key_sources())
        elif not _FOR.search(loop.text()):
            found |= _resolve(configuration, node, loop.references())
    return found


def _trace_to_variables(
    configuration: Configuration,
    module: str,
    start: set[Node],
    parse: Callable[[bytes], NativeFile],
) -> set[str]:
    """Return the names of a module's variables from which some items inside it get their keys.

    The arguments of a resource or a provider, and the `count` of a call, are often shared settings,
    so the search ends there.
    """
    names, seen, todo = set(), set(start), list(start)
    while todo:
        node = todo.pop()
        if node.kind == "var" and node.module == module:
            names.add(node.name)
        elif node.kind in ("var", "local", "argument", "output", "data"):
            new = _key_sources_of(configuration, node, parse) - seen
            seen |= new
            todo += new
    return names


def _key_sources_of(
    configuration: Configuration, node: Node, parse: Callable[[bytes], NativeFile]
) -> set[Node]:
    """Return the dependencies of an item, except those that only a `for` reads for each element."""
    needed = {dependency for dependency, _ in configuration.edges(node, guesses=False)}
    if node.kind == "var":
        return needed
    directory = configuration.module(node.module)
    file, item = directory.files_of(node.key)[-1], configuration.items(node)[-1]
    source = directory.sources[file.name]
    if file.is_json:
        return set() if _FOR.search(source, item.start, item.end) else needed
    return _resolve(configuration, node, parse(source).key_sources_between(item.start, item.end))


def _resolve(configuration: Configuration, node: Node, references: list[Reference]) -> set[Node]:
    edges = (edge for each in references for edge in configuration.resolve(node.module, each))
    return {source for source, _ in edges}


def _read_blocks(directory: ModuleDirectory, name: str) -> dict[str, list[Element]]:
    """Return the resources and module calls of a file, by their keys."""
    source = directory.sources[name]
    blocks: dict[str, list[Element]] = defaultdict(list)
    for block in (JsonFile(source) if name.endswith(".json") else NativeFile(source)).elements():
        if block.name in ("resource", "module"):
            key = ".".join([block.name, *block.labels]).removeprefix("resource.")
            blocks[key].append(block)
    return blocks


def _shared_text(block: Element, ignored: Container[str]) -> bytes:
    parts: list[bytes] = []
    for member in sorted(block.members(), key=lambda member: member.name):
        if member.name not in ignored:
            parts += member.tokens() if isinstance(member, NativeElement) else [member.text()]
    return b"\0".join(parts)
