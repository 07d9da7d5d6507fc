"""Evaluate the paths in calls such as `file("${path.module}/${var.env}.yml")`.

`fingerprints` hashes the files that a block reads, so that kl can skip the block while they are
unchanged. The parser gives each path only as a pattern, with the placeholder `ANY` for computed
text. This module replaces such a pattern by the real paths.

The hash of a wrong file would let kl skip a block whose real file was edited. So a path counts only
if its value is exact in every instance of the block and of its module. Any other path keeps `ANY`,
and its block is always planned.
"""

import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import TYPE_CHECKING, Final

from pyengine import hcl
from pyengine._workflows.configuration.addresses import Node, parent
from pyengine._workflows.configuration.evaluation import UNKNOWN, Value, Values, arguments
from pyengine._workflows.configuration.expressions import ANY, FILE_CALL, MODULE
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.items import Item, UnreadableError
from pyengine._workflows.configuration.syntax import NativeFile
from pyengine._workflows.configuration.value_flow import native_texts
from pyengine._workflows.configuration.variables import Variables

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

# A file function and the pattern of its path, as in `Item.files`.
FileRead = tuple[str, str]

_SUPPORTED_KINDS: Final = (
    "resource",
    "data",
    "local",
    "output",
    "var",
    "provider",
    "module",
    "argument",
)
# A `for` expression or a dynamic block gives another meaning to a name that the evaluator knows.
_SHADOWING: Final = re.compile(
    rb"""\b(?: for \s+ (?: [^\s,]+ \s*,\s* )? | dynamic [\s"]+ | iterator \s*= [\s("]* )
    (?: var | local | path | each | count ) \b""",
    re.VERBOSE,
)


class ComputedPaths:
    """Finds the files that the items of a configuration read with the given variables."""

    def __init__(self, configuration: Configuration, variables: Variables) -> None:
        self._configuration = configuration
        self._root_values = Values(configuration, variables)
        self._module_instances = cache(self._list_module_instances)

    def of_calls(self, node: Node, item: Item) -> Sequence[FileRead]:
        """Return the files that an item's functions read."""
        is_computed = any(ANY in pattern for _, pattern in item.files)
        calls = self._parse_calls(node, item) if is_computed else None
        if not calls:
            return item.files

        reads = []
        for function, expression in calls:
            # A block that tests for a file usually passes the path on, to a provider or a
            # downloaded module, so the content counts too.
            effective_function = "file" if function == "fileexists" else function
            reads += [(effective_function, path) for path in self._paths(node, expression)]
        # `fileset("", "*")` lists a directory, although its empty path names no file.
        return [*reads, *(read for read in item.files if read[0] == "fileset")]

    def of_argument(self, node: Node, name: str) -> Sequence[FileRead]:
        """Return the files that an optional argument of a resource names."""
        given = arguments(self._configuration.module(node.module), node.key)
        return [("file", path) for path in self._paths(node, given.get(name, "null"))]

    def of_expression(self, node: Node, expression: str) -> list[str] | None:
        """Return the paths that an expression in an item has, or None if they are not certain."""
        texts = native_texts(self._configuration, node)
        if not texts or any(map(_SHADOWING.search, texts)):
            return None
        paths = self._paths(node, f"({expression}\n)")
        return None if any(ANY in path for path in paths) else paths

    def _parse_calls(self, node: Node, item: Item) -> list[tuple[str, str]] | None:
        """Return each file function in an item, with the expression of its path.

        Returns None if that list could be wrong or incomplete, as for an overridden block.
        """
        if node.kind not in _SUPPORTED_KINDS:
            return None
        directory = self._configuration.module(node.module)
        file, *overrides = directory.files_of(node.key)
        if overrides or file.is_json:
            return None

        try:  # the parsed text has no comments
            text = NativeFile(directory.sources[file.name][item.start : item.end] + b"\n").text
        except UnreadableError:
            return None
        calls = list(_file_calls(hcl.syntax_tree(text), text))
        agrees_with_plain_scan = len(calls) == len(FILE_CALL.findall(text))
        return calls if agrees_with_plain_scan and not _SHADOWING.search(text) else None

    def _paths(self, node: Node, expression: str) -> list[str]:
        """Return the paths that an expression has in all instances of an item."""
        paths = set()
        for value in self._evaluate(node, expression):
            if value in (None, ""):  # an optional file that is not set
                continue
            if not isinstance(value, str) or MODULE in value:
                return [ANY]
            paths.add(value)
        return sorted(paths)

    def _evaluate(self, node: Node, expression: str) -> Iterator[Value]:
        """Yield the value of an expression in each instance of an item and of its module."""
        for module in self._module_instances(node.module):
            value = module.of(expression)
            if value is not UNKNOWN:  # it depends on neither `each` nor `count`
                yield value
                continue
            # An argument of a module call gets `each` and `count` from that call.
            block = parent(node.called_module) if node.kind == "argument" else node
            given = arguments(self._configuration.module(node.module), block.key)
            # Terraform also validates a block without instances, and may then read the file.
            for instance in list(module.instances(given)) or [module]:
                yield instance.of(expression)

    def _list_module_instances(self, module: str) -> list[Values]:
        return list(self._root_values.in_module(module, with_disabled=True))


def _file_calls(root: "Syntax", text: bytes) -> Iterator[tuple[str, str]]:
    """Yield the name and the first argument of each call of a file function."""
    todo = [root]
    while todo:
        syntax = todo.pop()
        todo += syntax.named_children
        if syntax.type != "function_arguments" or syntax.parent is None:
            continue
        if call := FILE_CALL.match(text, syntax.parent.start_byte):
            start, end = syntax.named_children[0].byte_range
            # Only between parentheses may an expression have line breaks.
            yield call[1].decode(), f"({text[start:end].decode(errors='replace')}\n)"
