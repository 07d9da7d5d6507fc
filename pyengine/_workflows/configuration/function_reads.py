"""Find the function calls that bring a value from outside into an expression, for value_flow.py."""

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from pyengine._workflows.configuration.addresses import Node, show
from pyengine._workflows.configuration.expressions import ANY, FILE_CALL, file_calls
from pyengine._workflows.configuration.items import Item
from pyengine._workflows.configuration.value_leaves import Leaf

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

# These depend on the time of the plan, on the place of the checkout, or on unknown files.
# `timestamp` and `uuid` are not among them: a plan shows their results as unknown.
SURROUNDINGS: Final = re.compile(
    rb"\b(plantimestamp|abspath|pathexpand|direxists)\s*\(|\bpath\s*\.\s*cwd\b"
)
# In OpenTofu, the template of `templatestring` may call `file`.
_TEMPLATE_STRING: Final = re.compile(rb"\btemplatestring\s*\(")


class FileRead(NamedTuple):
    """The call of a file function in an item."""

    item: Node
    function: str
    # The pattern of the path (expressions.py).
    pattern: str
    # If the path is computed, its expression. It is empty if kl cannot isolate that.
    expression: str = ""

    @property
    def is_literal(self) -> bool:
        """Return whether the pattern is the path itself."""
        return ANY not in self.pattern

    def describe(self) -> str:
        """Return the call as it is written. The value of its path may be a secret."""
        return f"{self.function}({' '.join(self.expression.split()) or '...'}) in {show(self.item)}"


class Untraced(NamedTuple):
    """A value that no plan records."""

    name: str
    # Without either flag, it is the result of a function.
    is_ephemeral: bool = False
    # It comes from syntax that kl does not know.
    is_unknown: bool = False


def files_in_leaf(item: Node, leaf: Leaf) -> Iterator[FileRead]:
    """Yield the calls of file functions in a leaf of an item."""
    calls = zip(FILE_CALL.finditer(leaf.text), file_calls(leaf.text), strict=True)
    for match, (function, pattern) in calls:
        if ANY not in pattern:
            yield FileRead(item, function, pattern)
            continue
        start = leaf.syntax.start_byte + match.start()
        name = leaf.syntax.named_descendant_for_byte_range(start, start + 1)
        if name is None or name.type != "template_literal":  # which is only prose
            yield FileRead(item, function, pattern, _path_after(name, function))


def files_in_item(node: Node, item: Item) -> Iterator[FileRead]:
    """Yield the calls of file functions in an item that has no leaves."""
    return (FileRead(node, function, pattern) for function, pattern in item.files)


def untraced_calls(item: Node, text: bytes, *, is_tofu: bool) -> Iterator[Untraced]:
    """Yield the other functions in a text whose result may differ between two plans."""
    for match in SURROUNDINGS.finditer(text):
        yield Untraced(f"{match[1].decode()}()" if match[1] else "path.cwd")
    if is_tofu and _TEMPLATE_STRING.search(text):
        yield Untraced(f"templatestring(...) in {show(item)}")


def _path_after(name: "Syntax | None", function: str) -> str:
    """Return the arguments that give the path, for the name of a called function."""
    arguments = name and name.next_named_sibling
    if arguments is None or arguments.type != "function_arguments":
        return ""
    path = arguments if function == "fileset" else arguments.named_children[0]
    return (path.text or b"").decode(errors="replace")
