"""Hash the text that all instances of a block share, for sql/functions/plans/stale_causes.sql.

Two branches that add a key each must get the same hash. So `for_each` and `count` do not count, nor
do comments, formatting and the order of arguments.
"""

from collections import defaultdict
from collections.abc import Iterable
from functools import cache
from hashlib import blake2b
from typing import Final

from pyengine._workflows.configuration.addresses import Node, enclosing, parent, show
from pyengine._workflows.configuration.directory import ModuleDirectory
from pyengine._workflows.configuration.element import Element
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.json_syntax import JsonFile
from pyengine._workflows.configuration.syntax import NativeElement, NativeFile

# "//" is a comment in JSON syntax.
_IGNORED: Final = ("for_each", "count", "//")


def hash_texts(configuration: Configuration, blocks: Iterable[Node]) -> dict[str, str]:
    """Return the hashes of some resources and of the module calls around them, by address.

    The hash of one that the configuration lacks is empty.
    """
    nodes = {each for node in blocks for each in (node, *map(parent, enclosing(node.module)))}
    read_blocks = cache(_read_blocks)
    hashes = dict.fromkeys(map(show, nodes), "")
    for node in nodes:
        if node not in configuration:
            continue
        directory = configuration.module(node.module)
        digest = blake2b(digest_size=8)
        for file in directory.files_of(node.key):  # with its overrides
            for block in read_blocks(directory, file.name)[node.key]:
                digest.update(_shared_text(block))
        hashes[show(node)] = digest.hexdigest()
    return hashes


def _read_blocks(directory: ModuleDirectory, name: str) -> dict[str, list[Element]]:
    """Return the resources and module calls of a file, by their keys."""
    source = directory.sources[name]
    blocks: dict[str, list[Element]] = defaultdict(list)
    for block in (JsonFile(source) if name.endswith(".json") else NativeFile(source)).elements():
        if block.name in ("resource", "module"):
            key = ".".join([block.name, *block.labels]).removeprefix("resource.")
            blocks[key].append(block)
    return blocks


def _shared_text(block: Element) -> bytes:
    parts: list[bytes] = []
    for member in sorted(block.members(), key=lambda member: member.name):
        if member.name not in _IGNORED:
            parts += member.tokens() if isinstance(member, NativeElement) else [member.text()]
    return b"\0".join(parts)
