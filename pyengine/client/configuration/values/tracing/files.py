"""The functions that read files. A path that kl cannot compute reads each file that it may mean."""

import os
import posixpath
import re
import unicodedata
from collections.abc import Sequence
from dataclasses import replace
from functools import cache, cached_property
from pathlib import Path
from typing import Final

from pyengine.client import git
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value
from pyengine.client.configuration.syntax.expressions import ANY, NO_DATA
from pyengine.client.configuration.values.data_files import (
    expression_of,
    literal_path,
    reads_further_files,
    walk,
)
from pyengine.client.configuration.values.file_sets import FileSet
from pyengine.client.configuration.values.named_files import content_digest
from pyengine.client.configuration.values.tracing.documents import decode, trace_data
from pyengine.client.configuration.values.tracing.functions import to_set
from pyengine.client.configuration.values.tracing.sources import (
    ABSENT,
    NOTHING,
    Aspect,
    Reads,
    Source,
    bundle,
)
from pyengine.client.configuration.values.tracing.traced import ERROR, Text, Traced, as_key, opaque

DECODERS: Final = ("yamldecode", "jsondecode", "csvdecode", "split")
_CHART_FILE: Final = "Chart.yaml"


class Files:
    """The data files of one root module. Each is read and decoded once."""

    def __init__(self, configuration: Configuration, started_in: Path) -> None:
        self._configuration = configuration
        # The value of `path.cwd`.
        self.started_in = started_in
        self._source = cache(self._make_source)
        self._matching = cache(self._find_matching)
        self._list = cache(self._search)
        self._chart = cache(self._find_chart)
        self._text = cache(self._read_text)
        self._decoded = cache(self._decode)
        self._reads_further = cache(lambda path: reads_further_files(configuration, "", path))

    def call(self, function: str, pattern: str, arguments: Sequence[Traced]) -> Traced:
        """Return the result of a file function. `pattern` is its path, with ANY where unknown."""
        given = opaque(*arguments)
        if function == "fileset":
            return self._list(pattern, as_key(arguments[-1]).content).reading(given.reads)
        if function == "templatefile" and self._reads_further(pattern):
            given = given.reading(self._matching(ANY))
        if ANY in pattern:
            return given.reading(self._matching(pattern))

        path = literal_path(self._configuration, "", pattern)
        source = self._source(path)
        source.owner = source.owner or _find_owner(arguments[0].reads)
        exists = source.content != ABSENT
        if function == "fileexists":
            return Traced(exists, given.reads | {source.presence if exists else source})
        if function == "file":
            return Traced(
                self._text(path) if exists else ERROR, given.reads | {source}, Text(source)
            )
        return given.reading(frozenset([source]))

    def of_chart(self, chart: Value, repository: Value) -> Reads:
        """Return the files of the local chart that the arguments of a Helm release may name."""
        if isinstance(repository, str) and "://" in repository:
            names = [chart] if isinstance(chart, str) else []
        elif isinstance(chart, str) and isinstance(repository, str | None):
            names = [chart, posixpath.join(repository or "", chart)]
        else:
            names = [str(path.parent) for path in self._candidates if path.name == _CHART_FILE]
        paths = {literal_path(self._configuration, "", name) for name in names}
        return NOTHING.union(*map(self._chart, paths))

    def absolute(self, path: str) -> str:
        """Return the result of `abspath`."""
        return os.path.normpath(self._configuration.directory.absolute() / path)

    def decode(self, function: str, given: Traced, separator: str = "") -> Traced:
        """Return the parts of a file's text. They do not read the whole file."""
        assert given.text is not None
        parts = self._decoded(given.text, given.content, function, separator)
        return parts.reading(given.reads - {given.text.source})

    def _decode(self, text: Text, content: str, function: str, separator: str) -> Traced:
        data = content.split(separator) if function == "split" else decode(function, content)
        parts = trace_data(data, text.source.child((function, separator, *text.trims), data))
        if function in ("split", "csvdecode") and isinstance(data, list):
            parts.content.is_uniform = True
        return parts

    def _make_source(self, path: Path) -> Source:
        name = os.path.relpath(path, self._configuration.directory)
        digest = content_digest(path)
        # The path of a missing file may be a secret that was passed by mistake, or inside `try`.
        label = os.fsencode(name).decode(errors="replace") if digest else "a missing file"
        return Source(("file", os.fsencode(name)), digest or ABSENT, f"{label}: ")

    def _read_text(self, path: Path) -> object:
        try:
            return unicodedata.normalize("NFC", path.read_bytes().decode())
        except (OSError, UnicodeDecodeError):
            return UNKNOWN

    def _search(self, directory: str, pattern: object) -> Traced:
        """Return the result of `fileset`."""
        root = self._configuration.directory
        if ANY in directory or not isinstance(pattern, str):
            listing = None
        else:
            listing = FileSet(root, directory, pattern).search()
        if listing is None:
            files = self._matching(f"{directory}/{ANY}")
            names = {file.step for file in files}
            step = ("files", os.fsencode(directory))
            return Traced(UNKNOWN, frozenset([Source(step, names, "a list of files")]))

        label = os.path.relpath(listing.file_set.absolute_pattern, root)
        source = Source(("files", os.fsencode(label)), listing.names, label)
        found = trace_data(listing.names, source)
        # A listing may have more files than Terraform finds.
        entries = [replace(entry, is_certain=False) for entry in found.content.entries]
        return Traced(to_set(replace(found.content, entries=entries)), found.reads)

    def _find_chart(self, path: Path) -> Reads:
        if os.path.isfile(path):  # noqa: PTH113 - never raises
            return frozenset([self._source(path)])
        if not os.path.isfile(path / _CHART_FILE):  # noqa: PTH113
            return NOTHING
        files = frozenset(map(self._source, walk(path, follow_links=True)))
        label = os.path.relpath(path, self._configuration.directory)
        names = Source(("chart", os.fsencode(label)), {file.step for file in files}, label)
        return bundle(files | {names})

    def _find_matching(self, pattern: str) -> Reads:
        expression = re.compile(expression_of(self._configuration, "", pattern))
        paths = (path for path in self._candidates if expression.fullmatch(str(path)))
        return frozenset(map(self._source, paths))

    @cached_property
    def _candidates(self) -> set[Path]:
        """Return the tracked files and those below the modules, except Terraform's own."""
        configuration = self._configuration
        paths = git.list_tracked(configuration.directory)
        for module in configuration.modules:
            paths.update(walk(configuration.module(module).path))
        return {path for path in paths if not path.name.endswith(NO_DATA)}


def _find_owner(path: Reads) -> Source | None:
    """Return the element of a collection, if a path is computed from nothing but its name."""
    elements = set()
    for source in path:
        if all(each.is_spelled for each in source.lineage()):
            continue
        is_key = source.step is Aspect.PRESENCE
        is_in_list = source.parent is not None and isinstance(source.parent.content, list)
        if not (is_key or is_in_list):
            return None
        elements.add(source.parent if is_key else source)
    return elements.pop() if len(elements) == 1 else None
