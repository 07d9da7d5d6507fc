"""Answer which files an item reads: with files, with patterns, or with "unknown".

| Answer        | -changed (fingerprints) | -f (input_files) | Reverts (input_files)        |
|---------------|-------------------------|------------------|------------------------------|
| File, Listing | hashes the files        | matches them     | matches them                 |
| Pattern       | -                       | matches it       | matches it, if not vague     |
| Unknown       | always plans the block  | matches any file | matches any tracked file     |

All three ask here, so a file that -changed hashes is also an input for the other two.
"""

import os
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pyengine.client.configuration.files.always_planned import RUN_PROGRAMS
from pyengine.client.configuration.files.computed_paths import ComputedPaths, FileCall
from pyengine.client.configuration.graph.bodies import all_members, has_only_blocks, read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.expressions import ANY, PATH_NAME, literal_paths
from pyengine.client.configuration.syntax.items import Item
from pyengine.client.configuration.values.data_files import (
    is_vague,
    literal_path,
    named_paths,
    reads_further_files,
)
from pyengine.client.configuration.values.file_sets import Listing
from pyengine.client.configuration.values.named_files import NamedFiles
from pyengine.client.configuration.values.variables import Variables

# The argument that names the file which the provider of such a resource type reads.
_FILE_ARGUMENTS: Final = {"okta_app_oauth": "logo"}
# The arguments of always planned types that can be paths, although `PATH_NAME` does not match them.
_OTHER_PATH_NAMES: Final = frozenset(
    ("background_image", "config_bundle", "favicon", "keyring", "logo", "repository")
)
COMPUTED_PATH: Final = "reads a computed path that kl cannot evaluate"
_URL_SCHEMES: Final = ("http://", "https://", "oci://", "s3://", "gs://")


@dataclass(frozen=True)
class File:
    """One file, which need not exist."""

    path: Path
    # The function that reads it. None if a string names it, so that a provider may read it.
    function: str | None = None


@dataclass(frozen=True)
class Pattern:
    """A path as it is written (values/data_files.py). It also finds deleted and unread files."""

    module: str
    text: str
    # A string may name a directory around the file. The argument of a function may not.
    may_be_directory: bool


@dataclass(frozen=True)
class Unknown:
    """Files that kl cannot list."""

    # The end of a sentence about the item.
    reason: str
    # The item's patterns cover these files.
    has_pattern: bool = False


FileInput = File | Listing | Pattern | Unknown


class FileReads:
    """The files that the items of a configuration read with the given variables."""

    def __init__(self, configuration: Configuration, variables: Variables) -> None:
        self._configuration, self._variables = configuration, variables
        self._computed_paths = ComputedPaths(configuration, variables)
        self._named_files = NamedFiles(configuration)
        # The strings for which `of_strings` has found files so far.
        self.naming_files: set[str] = set()

    def of_items(self, nodes: Container[Node] | None = None) -> Iterator[tuple[Node, FileInput]]:
        """Yield every answer for some items, or for all. The other methods give parts of this."""

        def is_wanted(node: Node) -> bool:
            return node in self._configuration if nodes is None else node in nodes

        for node, item, text in self._items(is_wanted):
            for read in self._of_item(node, item, text):
                yield node, read
        for name, texts in self._variables.texts.items():
            if is_wanted(node := Node("", f"var.{name}")):
                for read in (*self.of_value(node), *_patterns_in(node, texts[-1])):
                    yield node, read

    def of_calls(self, node: Node, item: Item) -> Iterator[File | Listing | Unknown]:
        """Yield what an item's file functions read."""
        has_pattern = not any(is_vague(pattern) for _, pattern in item.files)
        paths = self._computed_paths.of_calls(node, item)
        yield from self._locate(node, paths, has_pattern=has_pattern)
        listings = self._computed_paths.listings(node, item)
        if listings is None:
            yield Unknown("calls fileset() for files that kl cannot list", has_pattern)
        else:
            yield from listings

    def computed_names(self, node: Node, item: Item) -> list[str]:
        """Return the paths that an item's file functions get, as Terraform would spell them."""
        return [path for _, path in self._computed_paths.of_calls(node, item)]

    def of_strings(self, node: Node, strings: Iterable[str]) -> Iterator[File | Unknown]:
        """Yield the existing files that constant strings name, such as those in `Item.paths`."""
        for string in strings:
            paths = self._named_files.find(node.module, string)
            if paths is None:
                yield Unknown("names a directory with too many files to hash", not is_vague(string))
            elif paths:
                self.naming_files.add(string)
                yield from map(File, paths)

    def of_value(self, variable: Node) -> Iterator[File | Unknown]:
        """Yield the files that the given value of a root variable names."""
        if assignments := self._variables.texts.get(variable.name):
            yield from self.of_strings(variable, literal_paths(assignments[-1], variable.name))

    def of_argument(self, node: Node) -> Iterator[File | Unknown]:
        """Yield the file that a resource's provider is known to read."""
        name = _FILE_ARGUMENTS.get(node.type) if node.kind == "resource" else None
        if name and (term := read_body(self._configuration, node).get(name)):
            paths = self._computed_paths.of_term(node, term)
            calls = [("file", path) for path in ([ANY] if paths is None else paths)]
            yield from self._locate(node, calls, has_pattern=False)

    def of_provider(self, node: Node) -> Iterator[File | Unknown]:
        """Yield the files that the path arguments of an always planned resource name."""
        if node.type in RUN_PROGRAMS:
            yield Unknown("may read files that kl cannot list")
            return
        if node.type == "kubernetes_manifest":  # its paths are those of URLs and containers
            return
        for term in _path_arguments(read_body(self._configuration, node)):
            paths = self._computed_paths.of_term(node, term)
            if paths is None:
                yield Unknown("has a computed path that kl cannot evaluate")
            for path in paths or ():
                files = list(self.of_strings(node, [f"{path}/"]))
                located = literal_path(self._configuration, node.module, path)
                if not files and os.path.exists(located):  # noqa: PTH110 - never raises
                    yield Unknown("names a path outside the repository")
                yield from files

    def _of_item(self, node: Node, item: Item, text: bytes) -> Iterator[FileInput]:
        if item.files:
            calls = list(self.of_calls(node, item))
            yield from calls
            for _, pattern in item.files:
                yield Pattern(node.module, pattern, may_be_directory=False)
            for template in _templates_of(item, calls):
                if reads_further_files(self._configuration, node.module, template):
                    yield Unknown("has a template that reads further files")
        yield from self.of_strings(node, item.paths)
        yield from self.of_argument(node)
        if node.kind != "module":  # the text of a call has its source and its arguments
            yield from _patterns_in(node, text)

    def _locate(
        self, node: Node, paths: Iterable[FileCall], *, has_pattern: bool
    ) -> Iterator[File | Unknown]:
        for function, path in paths:
            if ANY in path:
                yield Unknown(COMPUTED_PATH, has_pattern)
            else:
                yield File(literal_path(self._configuration, node.module, path), function)

    def _items(self, is_wanted: Callable[[Node], bool]) -> Iterator[tuple[Node, Item, bytes]]:
        """Yield some items, each with its text."""
        for module in self._configuration.modules:
            directory = self._configuration.module(module)
            for file in directory.files:
                if not any(is_wanted(Node(module, key)) for key in file.all_keys):
                    continue  # decoding its items would take time
                for item in file.items():
                    if is_wanted(node := Node(module, item.key)):
                        yield node, item, directory.sources[file.name][item.start : item.end]


def _path_arguments(body: Mapping[str, terms.Term]) -> Iterator[terms.Term]:
    """Yield the arguments whose names suggest a path, also nested ones."""
    for name, member in all_members(body):
        is_path = PATH_NAME.search(name) or name in _OTHER_PATH_NAMES
        if is_path and not has_only_blocks(member) and not _is_url(member):
            yield member


def _is_url(term: terms.Term) -> bool:
    match term:
        case terms.Literal(str(text)) | terms.Call("template", [terms.Literal(str(text)), *_]):
            return text.startswith(_URL_SCHEMES)
    return False


def _patterns_in(node: Node, text: bytes) -> Iterator[Pattern]:
    for pattern in named_paths(node.key, text):
        yield Pattern(node.module, pattern, may_be_directory=True)


def _templates_of(item: Item, calls: Iterable[FileInput]) -> set[str]:
    """Return the paths of an item's templates, and their patterns if some paths are unknown."""
    found = set()
    for read in calls:
        if isinstance(read, File) and read.function == "templatefile":
            found.add(str(read.path))
        elif isinstance(read, Unknown) and read.has_pattern:
            found.update(path for function, path in item.files if function == "templatefile")
    return found
