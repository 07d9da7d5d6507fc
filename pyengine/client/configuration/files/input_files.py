"""Match files with the items that read them, by the answers of file_reads.py."""

import os
import re
from collections import defaultdict
from collections.abc import Collection, Container, Iterable
from pathlib import Path

from pyengine.client import git
from pyengine.client.configuration.files.file_reads import (
    File,
    FileInput,
    FileReads,
    Pattern,
    Unknown,
)
from pyengine.client.configuration.files.unknown_files import find_unknown_files
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.expressions import CONFIGURATION, LOADED_BY_NAME, NO_DATA
from pyengine.client.configuration.values.data_files import expression_of, is_vague
from pyengine.client.configuration.values.file_sets import Listing
from pyengine.client.configuration.values.variables import Variables
from pyengine.provider.lockfile import LOCK_FILE


def users_of_file(configuration: Configuration, variables: Variables, path: Path) -> set[Node]:
    """Return the items that may read a data file, or that name it or a directory around it."""
    by_node = defaultdict(list)
    for node, read in FileReads(configuration, variables).of_items():
        by_node[node].append(read)
    users = {
        node
        for node, reads in by_node.items()
        if any(map(_may_be_any_file, reads))
        or _find_listed(reads, [path])
        or _find_matching(configuration, _patterns(reads), [path])
    }
    if path.resolve() in find_unknown_files(configuration):
        users.update(filter(configuration.unknown_reads, configuration.nodes()))
    return users


def find_inputs(
    configuration: Configuration,
    variables: Variables,
    paths: Collection[Path],
    nodes: Container[Node] | None = None,
) -> set[Path]:
    """Return the files that declare some items, or that they read. The default is all items.

    The paths are absolute, and may name deleted files. An edit of any other file, such as a README,
    cannot be the cause of a planned change. Nor does the lock file count, because `init` edits it.
    """
    paths = [path for path in paths if not path.is_relative_to(configuration.data)]
    if not paths:
        return set()
    directories = {configuration.module(module).path for module in configuration.modules}
    loaded = {*_declaring_files(configuration, nodes), *variables.files, *variables.unreadable}
    loaded |= find_unknown_files(configuration, nodes)

    found, others = set(), []
    for path in paths:
        has_loaded_name = path.parent in directories and path.name.endswith(LOADED_BY_NAME)
        is_submodule = path.is_dir() and any(each.is_relative_to(path) for each in directories)
        if path.resolve() in loaded or is_submodule or (has_loaded_name and not path.exists()):
            found.add(path)
        elif path.name != LOCK_FILE:
            others.append(path)
    if others:
        reads = [read for _, read in FileReads(configuration, variables).of_items(nodes)]
        found |= _find_read(configuration, reads, others)
    return found


def _find_read(
    configuration: Configuration, reads: list[FileInput], paths: list[Path]
) -> set[Path]:
    """Return the files that count as read.

    This is stricter than `users_of_file`. A log or a plan file is never merged, so a run with such
    an input would be missing from every checkout.
    """
    patterns = {pattern for pattern in _patterns(reads) if not is_vague(pattern.text)}
    data_files = [path for path in paths if not path.name.endswith(CONFIGURATION)]
    found = _find_listed(reads, paths) | _find_matching(configuration, patterns, data_files)
    if any(map(_may_be_any_file, reads)):
        possible = {path for path in paths if not (path.name.endswith(NO_DATA) or path.is_dir())}
        if possible - found:
            tracked = git.list_tracked(configuration.directory)
            found.update(path for path in possible if path in tracked or not path.exists())
    return found


def _may_be_any_file(read: FileInput) -> bool:
    return isinstance(read, Unknown) and not read.has_pattern


def _patterns(reads: Iterable[FileInput]) -> set[Pattern]:
    return {read for read in reads if isinstance(read, Pattern)}


def _find_listed(reads: Iterable[FileInput], paths: Collection[Path]) -> set[Path]:
    """Return the paths that are among the evaluated files. Either may be a link to the other."""
    files, found = set[Path](), set[Path]()
    for read in reads:
        if isinstance(read, File):
            files.add(read.path)
        elif isinstance(read, Listing):
            files.update(read.paths)
            found.update(filter(read.file_set.matches, paths))
    if real_paths := set(map(os.path.realpath, files)):
        found.update(path for path in paths if os.path.realpath(path) in real_paths)
    return found


def _find_matching(
    configuration: Configuration, patterns: Collection[Pattern], paths: Collection[Path]
) -> set[Path]:
    """Return the paths that some patterns can mean, alone or with a directory around them."""
    if not (patterns and paths):
        return set()
    expressions = {each: expression_of(configuration, each.module, each.text) for each in patterns}
    of_files = re.compile("|".join(expressions.values()))
    of_directories = re.compile(
        "|".join(expressions[each] for each in patterns if each.may_be_directory)
    )

    def fits(expression: re.Pattern[str], path: Path) -> bool:
        return any(map(expression.fullmatch, (str(path), os.path.realpath(path))))

    found = set()
    for path in paths:
        around = (each for each in path.parents if not configuration.directory.is_relative_to(each))
        if fits(of_files, path) or any(fits(of_directories, each) for each in around):
            found.add(path)
    return found


def _declaring_files(configuration: Configuration, nodes: Container[Node] | None) -> set[Path]:
    """Return the real paths of the configuration files that have any of the items."""
    found = set()
    for module in configuration.modules:
        directory = configuration.module(module)
        for file in directory.files:
            if nodes is None or any(Node(module, key) in nodes for key in file.all_keys):
                found.add(directory.path / file.name)
    return {path.resolve() for path in found}
