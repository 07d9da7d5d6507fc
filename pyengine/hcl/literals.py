"""Read the literal values of an HCL file: a backend block, a lock file, a CLI configuration.

Blocks, their labels and objects all become nested bodies, as in HCL's JSON syntax.
"""

import json
import re
from dataclasses import dataclass, field
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from pyengine.errors import KilolockError

if TYPE_CHECKING:
    from tree_sitter import Node, Parser

_WRAPPERS: Final = ("expression", "literal_value", "collection_value", "template_expr")
_ESCAPE: Final = re.compile(r'\\(?:[nrt"\\]|u[0-9a-fA-F]{4}|U00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4})')
# The grammar knows an exponent only after a decimal point.
_EXPONENT: Final = re.compile(rb"(?<![\w.\\])\d+[eE][+-]?\d+\b")
# It takes a key in parentheses for a call of the name that ends the line before.
_COMPUTED_KEY: Final = re.compile(rb"(?m)^([ \t]*)\((.*?)\)(?=[ \t]*(?:=(?![=>])|:))")
_HEREDOC: Final = re.compile(rb"(?ms)<<-?([\w\x80-\xff-]+)\r?\n(.*?)^[ \t]*\1[ \t]*\r?$")
_HCL1_TOKEN: Final = re.compile(
    r"(?P<comment>(?:#|//)[^\n]*|/\*.*?\*/)"
    r"|<<-?(\w+)\n.*?^[ \t]*\2$"  # a heredoc
    r'|"(?:[^"\\\n]|\\.)*"|[\w.-]+|\S',
    re.DOTALL | re.MULTILINE,
)


@dataclass(frozen=True)
class Body:
    """Names with their values, in order. Names may repeat. A computed value is None."""

    entries: list[tuple[str, Any]]
    # The source text of each argument. Only a body in native syntax has it.
    expressions: dict[str, str] = field(default_factory=dict, compare=False)

    def values(self, name: str) -> list[Any]:
        """Return every value of a name. A list counts as its elements."""
        found = (value for key, value in self.entries if key == name)
        return [one for value in found for one in (value if isinstance(value, list) else [value])]

    def strings(self, name: str) -> list[str]:
        """Return the values of a name that are strings."""
        return [value for value in self.values(name) if isinstance(value, str)]

    def blocks(self, name: str, *deeper: str) -> list["Body"]:
        """Return the bodies at a path of block types and labels."""
        found = [value for value in self.values(name) if isinstance(value, Body)]
        return [inner for body in found for inner in body.blocks(*deeper)] if deeper else found

    def literals(self) -> dict[str, Any]:
        """Return the literal values. The last one of a name wins."""
        return {
            name: value.literals() if isinstance(value, Body) else value
            for name, value in self.entries
            if value is not None
        }


def parse(text: str, name: str, *, recover: bool = False) -> Body:
    """Parse the file `name`, in native or JSON syntax. Raises `invalid_configuration`.

    With `recover`, top-level blocks that have syntax errors are left out.
    """
    try:
        if text.lstrip().startswith("{"):
            body: Body = json.loads(text, object_pairs_hook=Body, parse_float=str)
            return body
        source = text.replace("\r\n", "\n").encode() + b"\n"
        root = syntax_tree(source)
        if root.has_error and not recover:
            raise _invalid(name, f"syntax error near line {_error_line(root)}")
        return _body(root, source)
    except json.JSONDecodeError as exc:
        raise _invalid(name, f"syntax error near line {exc.lineno}") from None
    except RecursionError:
        raise _invalid(name, "the file is nested too deeply") from None


def parse_hcl1(text: str, name: str, *, with_labels: bool = False) -> Body:
    """Parse a file in HCL 1, by default without labels. Raises `invalid_configuration`.

    HCL 1 allows quoted names and commas in blocks, which HCL 2 allows only in objects. So the
    parser gets the file as one object, with `name = {` in place of `name "label" {`. A label that
    is kept becomes a nested object, as in JSON.
    """
    if text.lstrip().startswith("{"):
        return parse(text, name)
    previous, has_name = "", False
    # The labels before the next brace, and the number of labels of each open block.
    labels: list[str] = []
    depths: list[int] = []

    def respell(match: re.Match[str]) -> str:
        nonlocal previous, has_name
        token = match[0]
        is_word = bool(re.match(r'["\w]', token))
        if is_word and has_name and with_labels:
            labels.append(token)
        if match["comment"] or (is_word and has_name):
            return "\n" * token.count("\n")
        spelled = "= {" if token == "{" and has_name else token  # noqa: S105 - no password
        if spelled.endswith("{"):
            spelled += "".join(f" {label} = {{" for label in labels)
            depths.append(len(labels))
            labels.clear()
        elif spelled == "}" and depths:
            spelled += "}" * depths.pop()
        previous, has_name = token, is_word and previous != "="
        return re.sub(r"([$%])\{", r"\1\1{", spelled)  # HCL 1 evaluates no templates

    respelled = _HCL1_TOKEN.sub(respell, text.replace("\r\n", "\n"))
    for body in parse(f"file = {{ {respelled}\n}}", name).blocks("file"):
        return body
    raise _invalid(name, "unbalanced braces")


def syntax_tree(source: bytes) -> "Node":
    """Parse native syntax. Take the text of a node from `source`, not from the node.

    The parser sees a copy of the same length, in which it makes no known mistake.
    """
    copy = _HEREDOC.sub(_without_marker_prefixes, source)
    root = parser().parse(copy).root_node
    if root.has_error:
        copy = _EXPONENT.sub(lambda match: b"0" * len(match[0]), copy)
        copy = _COMPUTED_KEY.sub(rb"\1 \2 ", copy)
        root = parser().parse(copy).root_node
    return root


@cache
def parser() -> "Parser":
    """Return the parser. Most commands never load it."""
    import tree_sitter
    import tree_sitter_hcl

    return tree_sitter.Parser(tree_sitter.Language(tree_sitter_hcl.language()))


def _without_marker_prefixes(heredoc: re.Match[bytes]) -> bytes:
    """Let no line of a heredoc begin like its marker: the grammar loses the next character."""
    first = heredoc[1][:1]
    if not first.isalpha():
        return heredoc[0]
    # Only lines with an interpolation: any other may be the end of another heredoc.
    line = rb"(?m)^([ \t]*)%s(?=.*[$%%]\{)" % first
    body = re.sub(line, rb"\1y" if first == b"x" else rb"\1x", heredoc[2])
    start, end = (offset - heredoc.start() for offset in heredoc.span(2))
    return heredoc[0][:start] + body + heredoc[0][end:]


def _body(parent: "Node", source: bytes) -> Body:
    entries: list[tuple[str, Any]] = []
    expressions: dict[str, str] = {}
    for node in parent.named_children:
        if node.type in ("body", "ERROR"):
            body = _body(node, source)
            entries += body.entries
            expressions |= body.expressions
        elif node.type in ("attribute", "object_elem") and not node.has_error:
            key, value = _children(node, "identifier", "expression")
            entries.append((_name(key, source), _value(value, source)))
            expressions[_name(key, source)] = _text(value, source)
        elif node.type == "block" and not node.has_error:
            body = _body(node, source)
            for label in reversed(_children(node, "identifier", "string_lit")):
                body = Body([(_name(label, source), body)])
            entries += body.entries
    return Body(entries, expressions)


def _value(node: "Node", source: bytes) -> Any:  # noqa: ANN401 - any literal
    if node.type in _WRAPPERS:
        inner = [child for child in node.named_children if child.type != "comment"]
        return _value(inner[0], source) if len(inner) == 1 else None
    if node.type == "object":
        return _body(node, source)
    if node.type == "tuple":
        return [_value(child, source) for child in _children(node, "expression")]
    if node.type in ("string_lit", "quoted_template", "heredoc_template"):
        return _string(node, source)
    if node.type == "bool_lit":
        return _text(node, source) == "true"
    return _text(node, source) if node.type == "numeric_lit" else None


def _string(node: "Node", source: bytes) -> str | None:
    if _children(node, "template_interpolation", "template_directive"):
        return None
    text = re.sub(r"([$%])\1\{", r"\1{", _text(node, source))
    if node.type != "heredoc_template":
        return _ESCAPE.sub(lambda escape: escape[0].encode().decode("unicode_escape"), text[1:-1])
    lines = re.findall(r".*\n", text)[1:]
    if not text.startswith("<<-"):
        return "".join(lines)
    # A tab counts as one space, and a blank line stays as it is.
    indent = min((len(line) - len(line.lstrip()) for line in lines if line.strip()), default=0)
    return "".join(line[indent:] if line.strip() else line for line in lines)


def _name(node: "Node", source: bytes) -> str:
    value = _value(node, source)
    return value if isinstance(value, str) else _text(node, source)


def _children(node: "Node", *types: str) -> list["Node"]:
    return [child for child in node.named_children if child.type in types]


def _text(node: "Node", source: bytes) -> str:
    return source[node.start_byte : node.end_byte].decode().strip()


def _error_line(node: "Node") -> int:
    while inner := next((child for child in node.children if child.has_error), None):
        node = inner
    return node.start_point[0] + 1


def _invalid(name: str, reason: str) -> KilolockError:
    return KilolockError("invalid_configuration", f"cannot read {name}: {reason}")
