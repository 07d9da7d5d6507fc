"""Turn the syntax tree of an expression into a *term*, which has no layout and no comments.

A loop evaluates its body many times, and a term is much faster to walk than the tree. It is also
what kl hashes as the text of an expression.
"""

import re
import textwrap
from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from msgspec import Struct
from msgspec.structs import replace

from pyengine import hcl
from pyengine._workflows.configuration.evaluation import UNKNOWN, constant
from pyengine._workflows.configuration.items import UnreadableError

if TYPE_CHECKING:
    from tree_sitter import Node as Syntax

# The binary operators, from the weakest to the strongest.
_OPERATORS: Final = (
    ("||",),
    ("&&",),
    ("==", "!="),
    ("<", "<=", ">", ">="),
    ("+", "-"),
    ("*", "/", "%"),
)
# The grammar does not group these as HCL does, so their tokens are parsed again.
_OPERATIONS: Final = ("operation", "binary_operation", "unary_operation", "conditional")
_STEPS: Final = ("get_attr", "index", "splat")
_NAME: Final = re.compile(r"[^\W\d][\w-]*")
_KEYWORDS: Final = {"true": True, "false": False, "null": None}
# A larger integer does not fit into the encoding that is hashed.
_MAX_DIGITS: Final = 18
# No configuration can spell this name.
_SPLAT_ELEMENT: Final = "*"


class Term(Struct, frozen=True, tag=True, array_like=True):
    """An expression."""


class Literal(Term, frozen=True):
    """A string, an integer, a boolean or null."""

    value: str | int | bool | None


class Name(Term, frozen=True):
    """The start of a reference, such as `local`, or the variable of a loop."""

    name: str


class Step(Term, frozen=True):
    """`base.key` or `base[key]`."""

    base: Term
    key: Term


class Call(Term, frozen=True):
    """The call of a function. An operator is a function, and so are "?" and "template"."""

    function: str
    arguments: list[Term]
    # The last argument is followed by `...`.
    expands: bool = False


class Tuple(Term, frozen=True):
    """`[a, b]`."""

    items: list[Term]


class Object(Term, frozen=True):
    """`{ a = b }`, with constant keys."""

    fields: dict[str, Term]


class For(Term, frozen=True):
    """A `for` expression. It makes a map if it has a key."""

    names: list[str]
    collection: Term
    value: Term
    key: Term | None = None
    condition: Term | None = None
    # The value is followed by `...`.
    groups: bool = False


class Unparsed(Term, frozen=True):
    """Any other syntax, such as a heredoc, with the expressions inside it."""

    text: str
    parts: list[Term] = []


class Hole(Term, frozen=True):
    """Stands for a tuple or an object that `split_constructors` has taken out."""

    number: int


def parse(text: str) -> Term:
    """Parse an expression in native syntax. Raises UnreadableError."""
    root = hcl.parser().parse(f"x = {text}\n".encode()).root_node
    if root.has_error:
        raise UnreadableError(0)
    (body,) = _children(root, "body")
    return _expression(_children(body.named_children[0], "expression")[0])


def split_constructors(term: Term) -> tuple[Term, list[Tuple | Object]]:
    """Return a term with holes for its tuples and objects, and these constructors.

    The elements of a constructor are data, of which each instance may read another one. In the body
    of a `for`, a constructor is shared by all iterations, so it stays.
    """
    constructors: list[Tuple | Object] = []

    def with_holes(part: Term) -> Term:
        match part:
            case Tuple() | Object():
                constructors.append(part)
                return Hole(len(constructors) - 1)
            case Call():
                return replace(part, arguments=list(map(with_holes, part.arguments)))
            case Step():
                return replace(part, base=with_holes(part.base))
            case For():
                return replace(part, collection=with_holes(part.collection))
        return part

    return with_holes(term), constructors


def _expression(node: "Syntax") -> Term:
    tokens = deque(_tokens(node))
    term = _conditional(tokens)
    if tokens:
        raise UnreadableError(tokens[0].start_byte)
    return term


def _tokens(node: "Syntax") -> Iterator["Syntax"]:
    """Yield the operands, steps and operators of an expression. Parentheses stay a unit."""
    for child in node.children:
        is_branch = node.type == "conditional" and child.type == "expression"
        if is_branch or child.type in _OPERATIONS:
            yield from _tokens(child)
        elif child.type not in ("comment", "(", ")"):
            yield child


def _conditional(tokens: deque["Syntax"]) -> Term:
    condition = _binary(tokens, 0)
    if not tokens or tokens[0].type != "?":
        return condition
    tokens.popleft()
    if_true = _conditional(tokens)
    tokens.popleft()  # the colon
    return Call("?", [condition, if_true, _conditional(tokens)])


def _binary(tokens: deque["Syntax"], level: int) -> Term:
    if level == len(_OPERATORS) or len(tokens) == 1:
        return _operand(tokens)
    term = _binary(tokens, level + 1)
    while tokens and tokens[0].type in _OPERATORS[level]:
        operator = tokens.popleft().type
        term = Call(operator, [term, _binary(tokens, level + 1)])
    return term


def _operand(tokens: deque["Syntax"]) -> Term:
    first = tokens.popleft()
    if first.type in ("!", "-"):
        return Call(first.type, [_operand(tokens)])
    term = _primary(first)
    while tokens and tokens[0].type in _STEPS:
        term = _step(term, tokens.popleft())
    return term


def _step(base: Term, node: "Syntax") -> Term:
    inner = next(child for child in node.named_children if child.type != "comment")
    match inner.type:
        case "identifier":
            return Step(base, Literal(_text(inner)))
        case "new_index":
            return Step(base, _expression(_children(inner, "expression")[0]))
        case "full_splat":
            value: Term = Name(_SPLAT_ELEMENT)
            for step in _children(inner, *_STEPS):
                value = _step(value, step)
            return For([_SPLAT_ELEMENT], Call("[*]", [base]), value)
    return Unparsed(_text(node), [base, *_expressions_below(node)])


def _primary(node: "Syntax") -> Term:
    match node.type:
        case "expression":
            return _expression(node)
        case "literal_value" | "collection_value" | "template_expr" | "for_expr":
            return _primary(node.named_children[0])
        case "variable_expr":
            return Name(_text(node))
        case "string_lit" | "quoted_template":
            return _template(node)
        case "tuple":
            return Tuple(list(map(_expression, _children(node, "expression"))))
        case "object":
            return _object(node)
        case "function_call":
            return _call(node)
        case "for_tuple_expr" | "for_object_expr":
            return _for(node)
    return _literal(node)


def _literal(node: "Syntax") -> Term:
    """Parse a keyword or an integer. Anything else stays unparsed."""
    text = _text(node)
    if text in _KEYWORDS:
        return Literal(_KEYWORDS[text])
    if text.isdecimal() and len(text) <= _MAX_DIGITS:
        return Literal(int(text))
    if node.type == "heredoc_template":
        opening, *lines, _ = text.splitlines()
        body = "\n".join(lines)
        text = textwrap.dedent(body) if opening.startswith("<<-") else body
    return Unparsed(text, list(_expressions_below(node)))


def _template(node: "Syntax") -> Term:
    """Parse a quoted string. One with a directive or a `~` marker stays unparsed."""
    source, position = node.text or b"", 1
    pieces: list[Term] = []
    for part in _children(node, "template_interpolation", "template_directive"):
        before = source[position : part.start_byte - node.start_byte].decode()
        inner = _children(part, "expression")
        has_marker = _text(part).startswith("${~") or _text(part).endswith("~}")
        if not inner or has_marker or before.endswith("$"):
            return Unparsed(_text(node), list(_expressions_below(node)))
        pieces += [_string(before), _expression(inner[0])]
        position = part.end_byte - node.start_byte
    pieces.append(_string(source[position:-1].decode()))

    pieces = [piece for piece in pieces if piece != Literal("")] or [Literal("")]
    return pieces[0] if len(pieces) == 1 else Call("template", pieces)


def _string(text: str) -> Term:
    value = constant(f'"{text}"')
    return Unparsed(text) if value is UNKNOWN else Literal(value)


def _object(node: "Syntax") -> Term:
    keys: list[Term] = []
    values = []
    for element in _children(node, "object_elem"):
        key, value = _children(element, "expression")
        keys.append(Literal(_text(key)) if _NAME.fullmatch(_text(key)) else _expression(key))
        values.append(_expression(value))
    names = [key.value for key in keys if isinstance(key, Literal) and isinstance(key.value, str)]
    if len(names) == len(keys):
        return Object(dict(zip(names, values, strict=True)))
    return Call("zipmap", [Tuple(keys), Tuple(values)])


def _call(node: "Syntax") -> Term:
    function = "".join(_text(node).partition("(")[0].split()).removeprefix("core::")
    for given in _children(node, "function_arguments"):
        arguments = list(map(_expression, _children(given, "expression")))
        return Call(function, arguments, expands=bool(_children(given, "ellipsis")))
    return Call(function, [])


def _for(node: "Syntax") -> Term:
    (head,) = _children(node, "for_intro")
    *key, value = map(_expression, _children(node, "expression"))
    conditions = [_children(each, "expression")[0] for each in _children(node, "for_cond")]
    return For(
        names=list(map(_text, _children(head, "identifier"))),
        collection=_expression(_children(head, "expression")[0]),
        value=value,
        key=key[0] if key else None,
        condition=_expression(conditions[0]) if conditions else None,
        groups=bool(_children(node, "ellipsis")),
    )


def _expressions_below(node: "Syntax") -> Iterator[Term]:
    for child in node.named_children:
        if child.type == "expression":
            yield _expression(child)
        else:
            yield from _expressions_below(child)


def _children(node: "Syntax", *types: str) -> list["Syntax"]:
    return [child for child in node.named_children if child.type in types]


def _text(node: "Syntax") -> str:
    return (node.text or b"").decode(errors="replace").strip()
