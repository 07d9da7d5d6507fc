"""Find the items that may read a data file, such as a template, YAML or a function's code.

`kl plan -f FILE` plans those items. Paths are not evaluated here, but matched as patterns, in which
`ANY` stands for computed text and `MODULE` for `path.module`.
"""

import os
import re
from collections.abc import Container, Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Final

from pyengine._workflows.configuration.addresses import Node
from pyengine._workflows.configuration.expressions import (
    ANY,
    CONFIGURATION,
    FILE_CALL,
    MODULE,
    PATH,
    PATH_NAME,
    path_pattern,
    template_code,
)
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.variables import Variables

_MOST_FILES: Final = 10_000
_NO_TEMPLATES: Final = (*CONFIGURATION, ".zip", ".jar", ".gz", ".tfstate")
_LETTER_OR_DIGIT: Final = re.compile(r"[^\W_]")
_STRING: Final = re.compile(rb'(?:([\w-]+)"?\s*[=:]\s*)?(%s)' % PATH)


def users_of_file(configuration: Configuration, variables: Variables, path: Path) -> set[Node]:
    """Return the items that may read a file, or that name it or a directory around it."""
    around = _with_directories(configuration, path)
    found = set()
    for node, text, calls in _items(configuration, variables):
        module = node.module
        # A template that reads further files may read any file.
        patterns = [
            ANY if function == "templatefile" and _includes(configuration, module, each) else each
            for function, each in calls
        ]
        reads_file = any(matches(configuration, module, pattern, path) for pattern in patterns)
        if reads_file or _names_any(configuration, node, text, around):
            found.add(node)
    return found


def find_named(
    configuration: Configuration,
    variables: Variables,
    paths: Iterable[Path],
    nodes: Container[Node] | None,
) -> set[Path]:
    """Return the files that some items read or name, alone or with a directory around them.

    Unlike `users_of_file`, this needs evidence: a path that is wholly computed names no file.
    """
    patterns = set()
    for node, text, calls in _items(configuration, variables, nodes):
        for pattern in (*(each for _, each in calls), *_named_paths(node.key, text)):
            if _LETTER_OR_DIGIT.search(pattern):
                patterns.add((node.module, pattern))
    expressions = {_expression_of(configuration, module, pattern) for module, pattern in patterns}
    is_named = re.compile("|".join(expressions)).fullmatch
    return {
        path
        for path in paths
        if any(is_named(str(each)) for each in _with_directories(configuration, path))
    }


def _with_directories(configuration: Configuration, path: Path) -> list[Path]:
    """Return a file with the directories around it, except those around the root module."""
    return [path, *(p for p in path.parents if not configuration.directory.is_relative_to(p))]


def _names_any(configuration: Configuration, node: Node, text: bytes, paths: list[Path]) -> bool:
    """Return whether a string in an item's text can mean one of the paths."""
    for pattern in _named_paths(node.key, text):
        if any(matches(configuration, node.module, pattern, path) for path in paths):
            return True
    return False


def literal_path(configuration: Configuration, module: str, pattern: str) -> Path:
    """Return the absolute form of a pattern."""
    text = pattern.replace(MODULE, configuration.module_path(module))
    if text.startswith("~/"):
        text = f"{Path.home()}{text[1:]}"
    return Path(os.path.normpath(configuration.directory / text))


def matches(configuration: Configuration, module: str, pattern: str, path: Path) -> bool:
    """Return whether a path pattern in a module can mean an absolute path."""
    if ANY not in pattern:
        return os.path.realpath(literal_path(configuration, module, pattern)) == str(path.resolve())
    expression = _expression_of(configuration, module, pattern)
    return any(re.fullmatch(expression, str(each)) for each in (path, path.resolve()))


def _expression_of(configuration: Configuration, module: str, pattern: str) -> str:
    """Return a regular expression for the absolute paths that a pattern can mean."""
    if ANY not in pattern:
        return re.escape(os.path.realpath(literal_path(configuration, module, pattern)))
    head, _, rest = pattern.partition(ANY)
    if ".." in rest or MODULE in rest:
        head, rest = "", re.split(rf"\.\.|{MODULE}", rest)[-1]
    start = ""
    if head.strip(f"./{MODULE}"):  # otherwise the computed part may lead anywhere
        directory, _, name = head.rpartition("/")
        start = f"{os.path.realpath(literal_path(configuration, module, directory))}/{name}"
    return ".*".join(map(re.escape, [start, *rest.rstrip("/").split(ANY)]))


def _items(
    configuration: Configuration, variables: Variables, nodes: Container[Node] | None = None
) -> Iterator[tuple[Node, bytes, tuple[tuple[str, str], ...]]]:
    """Yield each item with its text and file function calls, then each root variable's value.

    With `nodes`, only those are yielded.
    """

    def is_wanted(node: Node) -> bool:
        return node in configuration if nodes is None else node in nodes

    for module in configuration.modules:
        directory = configuration.module(module)
        for file in directory.files:
            if not any(is_wanted(Node(module, key)) for key in file.all_keys):
                continue  # decoding its items would take time
            for item in file.items():
                text = directory.sources[file.name][item.start : item.end]
                # The text of a call has its source and its arguments.
                if is_wanted(node := Node(module, item.key)):
                    yield node, b"" if node.kind == "module" else text, item.files
    for name, texts in variables.texts.items():
        if is_wanted(node := Node("", f"var.{name}")):
            yield node, texts[-1], ()


def templates(configuration: Configuration, module: str, pattern: str) -> list[bytes] | None:
    """Return the content of each template that a pattern can mean, or None if that is unknown."""
    paths = [literal_path(configuration, module, pattern)]
    if ANY in pattern:
        root, head = configuration.directory, pattern.partition(ANY)[0].rpartition("/")[0]
        repository = repository_of(root)
        start = literal_path(configuration, module, head or MODULE)
        directories = {start} if head.strip(f"./{MODULE}") else {start, repository or root}
        files = (path for directory in directories for path in walk(directory))
        found = list(islice((p for p in files if not p.name.endswith(_NO_TEMPLATES)), _MOST_FILES))
        paths = [path for path in found if matches(configuration, module, pattern, path)]
        if len(found) == _MOST_FILES or not (paths or repository):
            return None
    return [path.read_bytes() for path in paths if path.is_file()]


def repository_of(directory: Path) -> Path | None:
    """Return the top of the git checkout that contains a directory."""
    return next((p for p in (directory, *directory.parents) if (p / ".git").exists()), None)


def walk(top: Path, *, follow_links: bool = False) -> Iterator[Path]:
    """Yield the files below a directory, without those of git, Terraform and npm."""
    for directory, below, names in os.walk(top, followlinks=follow_links):
        below[:] = [name for name in below if name not in (".git", ".terraform", "node_modules")]
        yield from (Path(directory, name) for name in names)


def _includes(configuration: Configuration, module: str, pattern: str) -> bool:
    """Return whether a template may read further files."""
    found = templates(configuration, module, pattern)
    return found is None or any(FILE_CALL.search(template_code(text)) for text in found)


def _named_paths(key: str, text: bytes) -> Iterator[str]:
    """Yield the patterns of the strings that look like paths."""
    for name, expression in _STRING.findall(text):
        pattern = path_pattern(expression)
        is_path = PATH_NAME.search(name.decode()) or PATH_NAME.search(key.partition(".")[2])
        if _LETTER_OR_DIGIT.search(pattern):
            looks_like_path = "/" in pattern or ("." in pattern and ANY not in pattern)
            if is_path or looks_like_path:
                yield pattern
        elif is_path and pattern[:1] in (MODULE, "."):
            # For example, "${path.module}/${var.name}", or `source_dir = path.module`.
            may_mean_any_file = ANY in pattern or name == b"source_dir"
            if may_mean_any_file:
                yield f"{pattern}{ANY}"
