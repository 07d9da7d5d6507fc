"""Find the words of an object's values that are committed in a file which its block reads.

The readers of a review can read the repository, so such a word is no secret from them, even if it
looks random, as a package's version or a commit's ID does. Only git's copy at HEAD counts: a job or
git-crypt may have put secrets into the working copy. The server still masks a value that is marked
or named like a secret.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Final

from pyengine.client import git
from pyengine.client.configuration.files.file_reads import File, FileReads
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.values.file_sets import Listing
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.policies.plan_json import Json, ResourceChange, decode_values

# Separates the words inside the strings of a JSON or YAML document.
_QUOTING: Final = re.compile(r"""\\[nrt]|[\s\\"',]""")
# A larger file is probably an archive. Its words stay hidden.
_MAX_FILE_BYTES: Final = 1 << 20


def find_committed_words(
    root: RootModule, flags: Sequence[str], resources: Collection[ResourceChange]
) -> dict[str, set[str]]:
    """Return the committed words in the old and new values of these objects, by address."""
    files = _files_by_block(root, flags, {node_of(resource.address) for resource in resources})
    words_in = cache(partial(_read_words, root.directory))
    found: dict[str, set[str]] = defaultdict(set)
    for resource in resources:
        if paths := files.get(node_of(resource.address)):
            values = [decode_values(raw) for raw in (resource.change.before, resource.change.after)]
            found[resource.address] |= words_in(paths).intersection(_words_of(values))
    return found


def _files_by_block(
    root: RootModule, flags: Sequence[str], blocks: set[Node]
) -> dict[Node, frozenset[Path]]:
    """Return the files that each block reads, itself or through its dependencies."""
    configuration = root.configuration
    blocks = {block for block in blocks if block in configuration}
    reads = FileReads(configuration, Variables(root.directory, flags))
    files: dict[Node, set[Path]] = defaultdict(set)
    for node, read in reads.of_items(configuration.closure(blocks)):
        if isinstance(read, File):
            files[node].add(read.path)
        elif isinstance(read, Listing):
            files[node].update(read.paths)

    def files_of(block: Node) -> frozenset[Path]:
        sources = files.keys() & configuration.closure([block])
        return frozenset(path for source in sources for path in files[source])

    return {block: files_of(block) for block in blocks} if files else {}


def _read_words(directory: Path, paths: Collection[Path]) -> set[str]:
    small = [path for path in paths if path.is_file() and path.stat().st_size <= _MAX_FILE_BYTES]
    return set(_words_of(git.committed_text(directory, small)))


def _words_of(value: Json) -> Iterator[str]:
    """Yield the words of all strings, both with and without their quotes."""
    if isinstance(value, str):
        yield from value.split()
        yield from filter(None, _QUOTING.split(value))
    elif isinstance(value, dict | list):
        for member in value.values() if isinstance(value, dict) else value:
            yield from _words_of(member)
