"""Turn the syntax tree of an expression into a *term*, which has no layout and no comments.

`tracing` computes the value of a term, and `demands` finds what it reads. A term is also what kl
hashes as the text of an expression.
"""

import re
import textwrap
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from functools import reduce
from typing import TYPE_CHECKING, Final

from msgspec import Struct
from msgspec.structs import replace

from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value, concatenate, convert
from pyengine.client.configuration.syntax.expressions import is_file_function
from pyengine.client.configuration.syntax.items import UnreadableError
from pyengine.hcl import literals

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
# A quoted string without escapes or interpolations, which needs no parser.
_PLAIN_STRING: Final = re.compile(r'"[^"\\$%\n]*"')
_MENTION: Final = re.compile(r"(?P<name>[^\W\d][\w-]*(?:\s*\.\s*[\w-]+){0,2})(?P<call>\s*\()?")
_KEYWORDS: Final = {"true": True, "false": False, "null": None}
# A larger integer does not fit into the encoding that is hashed.
_MAX_INTEGER: Final = 2**63 - 1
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
    # For a file function, the arguments that give its path.
    written: str = ""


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
    """Any other syntax, such as a template with a directive, with the expressions inside it."""

    text: str
    parts: list[Term] = []


class Hole(Term, frozen=True):
    """Stands for a tuple or an object that `split_constructors` has taken out."""

    number: int


def parse(text: str) -> Term:
    """Parse an expression in native syntax. Of invalid text, kl knows only what it may mention."""
    if _PLAIN_STRING.fullmatch(text):
        return _string(text[1:-1])
    source = f"x = {text}\n".encode(errors="replace")
    root = literals.syntax_tree(source)
    with suppress(UnreadableError, RecursionError):
        if not root.has_error:
            (body,) = _children(root, "body")
            return _Parser(source).expression(_children(body.named_children[0], "expression")[0])
    return Unparsed(text, list(_mentions(source)))


def walk(term: Term) -> Iterator[Term]:
    """Yield a term and all terms inside it."""
    yield term
    for part in parts_of(term):
        yield from walk(part)


def parts_of(term: Term) -> list[Term]:
    """Return the terms directly inside a term."""
    match term:
        case Step(base, key):
            return [base, key]
        case Call(_, parts) | Tuple(parts) | Unparsed(_, parts):
            return parts
        case Object(fields):
            return list(fields.values())
        case For(_, collection, value, key, condition):
            return [part for part in (collection, value, key, condition) if part]
    return []


def constant(term: Term) -> Value:
    """Return the value of a term that is written out. Any other part is UNKNOWN."""
    match term:
        case Literal(value):
            return value
        case Tuple(items):
            return list(map(constant, items))
        case Object(fields):
            return {name: constant(inner) for name, inner in fields.items()}
    return UNKNOWN


def reference(address: str) -> Term:
    """Return the term for an address such as "local.tags"."""
    name, *steps = address.split(".")
    term: Term = Name(name)
    for step in steps:
        term = Step(term, Literal(step))
    return term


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


class _Parser:
    """Turns the nodes of one syntax tree into terms."""

    def __init__(self, source: bytes) -> None:
        self._source = source

    def expression(self, node: "Syntax") -> Term:
        tokens = deque(_tokens(node))
        term = self._conditional(tokens)
        if tokens:
            raise UnreadableError(tokens[0].start_byte)
        return term

    def _conditional(self, tokens: deque["Syntax"]) -> Term:
        condition = self._binary(tokens, 0)
        if not tokens or tokens[0].type != "?":
            return condition
        tokens.popleft()
        if_true = self._conditional(tokens)
        tokens.popleft()  # the colon
        return Call("?", [condition, if_true, self._conditional(tokens)])

    def _binary(self, tokens: deque["Syntax"], level: int) -> Term:
        if level == len(_OPERATORS) or len(tokens) == 1:
            return self._operand(tokens)
        term = self._binary(tokens, level + 1)
        while tokens and tokens[0].type in _OPERATORS[level]:
            operator = tokens.popleft().type
            term = Call(operator, [term, self._binary(tokens, level + 1)])
        return term

    def _operand(self, tokens: deque["Syntax"]) -> Term:
        first = tokens.popleft()
        if first.type in ("!", "-"):
            return Call(first.type, [self._operand(tokens)])
        term = self._primary(first)
        while tokens and tokens[0].type in _STEPS:
            term = self._step(term, tokens.popleft())
        return term

    def _step(self, base: Term, node: "Syntax") -> Term:
        inner = next(child for child in node.named_children if child.type != "comment")
        match inner.type:
            case "identifier":
                return Step(base, Literal(self._text(inner)))
            case "new_index":
                return Step(base, self.expression(_children(inner, "expression")[0]))
            case "legacy_index":
                return Step(base, Literal(int(self._text(inner).strip(". "))))
            case "full_splat" | "attr_splat":
                return self._splat(base, inner)
        return Unparsed(self._text(node), [base, *self._expressions_below(node)])

    def _splat(self, base: Term, node: "Syntax") -> Term:
        """In `a.*.b[0]`, unlike in `a[*].b[0]`, the index selects from the result."""
        steps = deque(_children(node, *_STEPS))
        value: Term = Name(_SPLAT_ELEMENT)
        while steps and (node.type == "full_splat" or not self._text(steps[0]).startswith("[")):
            value = self._step(value, steps.popleft())
        splat: Term = For([_SPLAT_ELEMENT], Call("[*]", [base]), value)
        return reduce(self._step, steps, splat)

    def _primary(self, node: "Syntax") -> Term:
        match node.type:
            case "expression":
                return self.expression(node)
            case "literal_value" | "collection_value" | "template_expr" | "for_expr":
                return self._primary(node.named_children[0])
            case "variable_expr":
                return Name(self._text(node))
            case "string_lit" | "quoted_template":
                return self._template(node)
            case "tuple":
                return Tuple(list(map(self.expression, _children(node, "expression"))))
            case "object":
                return self._object(node)
            case "function_call":
                return self._call(node)
            case "for_tuple_expr" | "for_object_expr":
                return self._for(node)
        return self._literal(node)

    def _literal(self, node: "Syntax") -> Term:
        """Parse a keyword, an integer or a plain heredoc. Anything else stays unparsed."""
        text = self._text(node)
        if text in _KEYWORDS:
            return Literal(_KEYWORDS[text])
        number = convert(text, "number")
        if number is not UNKNOWN and abs(number) <= _MAX_INTEGER:
            return Literal(number)
        if node.type == "heredoc_template":
            if (value := _unquoted(text)) is not UNKNOWN:
                return Literal(value)
            opening, *lines, _ = text.splitlines()
            body = "\n".join(lines)
            text = textwrap.dedent(body) if opening.startswith("<<-") else body
        return Unparsed(text, list(self._expressions_below(node)))

    def _template(self, node: "Syntax") -> Term:
        """Parse a quoted string. One with a directive or a `~` marker stays unparsed."""
        source, position = self._source, node.start_byte + 1
        pieces: list[Term] = []
        for part in _children(node, "template_interpolation", "template_directive"):
            before = source[position : part.start_byte].decode()
            inner = _children(part, "expression")
            has_marker = self._text(part).startswith("${~") or self._text(part).endswith("~}")
            # HCL reads `$$${` as text, unlike the grammar.
            if not inner or has_marker or before.endswith("$"):
                return Unparsed(self._text(node), list(self._expressions_below(node)))
            pieces += [_string(before), self.expression(inner[0])]
            position = part.end_byte
        pieces.append(_string(source[position : node.end_byte - 1].decode()))

        # HCL does not convert the value of "${x}" to a string.
        if pieces[::2] == [Literal(""), Literal("")]:
            return pieces[1]
        return pieces[0] if len(pieces) == 1 else Call("template", pieces)

    def _object(self, node: "Syntax") -> Term:
        keys: list[Term] = []
        values = []
        for element in _children(node, "object_elem"):
            key, value = _children(element, "expression")
            is_computed = self._follows_parenthesis(key)
            is_name = _NAME.fullmatch(self._text(key)) and not is_computed
            keys.append(_string(self._text(key)) if is_name else self.expression(key))
            values.append(self.expression(value))
        names = [
            key.value for key in keys if isinstance(key, Literal) and isinstance(key.value, str)
        ]
        if len(names) == len(keys):
            return Object(dict(zip(names, values, strict=True)))
        return Call("zipmap", [Tuple(keys), Tuple(values)])

    def _call(self, node: "Syntax") -> Term:
        function = "".join(self._text(node).partition("(")[0].split()).removeprefix("core::")
        for given in _children(node, "function_arguments"):
            arguments = list(map(self.expression, _children(given, "expression")))
            path = given if function == "fileset" else _children(given, "expression")[0]
            written = self._text(path) if is_file_function(function) else ""
            return Call(function, arguments, bool(_children(given, "ellipsis")), written)
        return Call(function, [])

    def _for(self, node: "Syntax") -> Term:
        (head,) = _children(node, "for_intro")
        *key, value = map(self.expression, _children(node, "expression"))
        conditions = [_children(each, "expression")[0] for each in _children(node, "for_cond")]
        return For(
            names=list(map(self._text, _children(head, "identifier"))),
            collection=self.expression(_children(head, "expression")[0]),
            value=value,
            key=key[0] if key else None,
            condition=self.expression(conditions[0]) if conditions else None,
            groups=bool(_children(node, "ellipsis")),
        )

    def _expressions_below(self, node: "Syntax") -> Iterator[Term]:
        for child in node.named_children:
            if child.type == "expression":
                yield self.expression(child)
            elif child.type == "template_for":
                collection, *body = self._expressions_below(child)
                names = _children(_children(child, "template_for_start")[0], "identifier")
                yield For(list(map(self._text, names)), collection, Tuple(body))
            else:
                yield from self._expressions_below(child)

    def _follows_parenthesis(self, node: "Syntax") -> bool:
        """`literals.syntax_tree` may have hidden the parentheses around a key from the parser."""
        line = self._source.rfind(b"\n", 0, node.start_byte) + 1
        return self._source[line : node.start_byte].strip() == b"("

    def _text(self, node: "Syntax") -> str:
        return self._source[node.start_byte : node.end_byte].decode(errors="replace").strip()


def _mentions(source: bytes) -> Iterator[Term]:
    """Yield each reference and each call that a plain scan finds, with unknown arguments."""
    for match in _MENTION.finditer(source.decode()):
        name = "".join(match["name"].split())
        if match["call"]:
            yield Call(name, [Unparsed("")], written="?" if is_file_function(name) else "")
        elif "." in name:
            yield reference(name)


def _tokens(node: "Syntax") -> Iterator["Syntax"]:
    """Yield the operands, steps and operators of an expression. Parentheses stay a unit."""
    for child in node.children:
        is_branch = node.type == "conditional" and child.type == "expression"
        if is_branch or child.type in _OPERATIONS:
            yield from _tokens(child)
        elif child.type not in ("comment", "(", ")"):
            yield child


def _string(text: str) -> Term:
    value = _unquoted(f'"{text}"')
    return Unparsed(text) if value is UNKNOWN else Literal(value)


def _unquoted(text: str) -> Value:
    """Return the value of a quoted string or a heredoc, unless it has interpolations."""
    if _PLAIN_STRING.fullmatch(text):
        return concatenate([text[1:-1]])
    if "\r" in text:  # `literals.parse` would drop it
        return UNKNOWN
    return concatenate(
        [literals.parse(f"x = {text}", "a string", recover=True).literals().get("x")]
    )


def _children(node: "Syntax", *types: str) -> list["Syntax"]:
    return [child for child in node.named_children if child.type in types]
