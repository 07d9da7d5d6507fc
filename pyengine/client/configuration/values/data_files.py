"""Match the paths of data files, such as a template, YAML or a function's code.

files/file_reads.py combines this with evaluated paths. Here, paths are only patterns, in which
`ANY` stands for computed text and `MODULE` for `path.module`.
"""

import os
import re
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.expressions import (
    ANY,
    CONFIGURATION,
    FILE_CALL,
    MODULE,
    PATH,
    PATH_NAME,
    path_pattern,
    template_code,
)

_MOST_FILES: Final = 10_000
_NO_TEMPLATES: Final = (*CONFIGURATION, ".zip", ".jar", ".gz", ".tfstate")
_LETTER_OR_DIGIT: Final = re.compile(r"[^\W_]")
_STRING: Final = re.compile(rb'(?:([\w-]+)"?\s*[=:]\s*)?(%s)' % PATH)


def is_vague(pattern: str) -> bool:
    """Return whether a pattern has no part of a name, as that of a wholly computed path."""
    return not _LETTER_OR_DIGIT.search(pattern)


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
    expression = expression_of(configuration, module, pattern)
    return any(re.fullmatch(expression, str(each)) for each in (path, path.resolve()))


def expression_of(configuration: Configuration, module: str, pattern: str) -> str:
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


def reads_further_files(configuration: Configuration, module: str, pattern: str) -> bool:
    """Return whether a template may read further files."""
    try:
        found = templates(configuration, module, pattern)
    except OSError:
        return True
    return found is None or any(FILE_CALL.search(template_code(text)) for text in found)


def named_paths(key: str, text: bytes) -> Iterator[str]:
    """Yield the patterns of the strings that look like paths."""
    for name, expression in _STRING.findall(text):
        pattern = path_pattern(expression)
        is_path = PATH_NAME.search(name.decode()) or PATH_NAME.search(key.partition(".")[2])
        if not is_vague(pattern):
            looks_like_path = "/" in pattern or ("." in pattern and ANY not in pattern)
            if is_path or looks_like_path:
                yield pattern
        elif is_path and pattern[:1] in (MODULE, "."):
            # For example, "${path.module}/${var.name}", or `source_dir = path.module`.
            may_mean_any_file = ANY in pattern or name == b"source_dir"
            if may_mean_any_file:
                yield f"{pattern}{ANY}"
