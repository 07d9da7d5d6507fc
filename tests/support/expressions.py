"""Random expressions and variables of the kinds that configuration/evaluation.py knows."""

import json
import re
from random import Random

_PIECES = (
    "a", "b", "prod", "dev", "Z", "1", "0", "01", "-1", "1.50", "true", "", " ", "  ", "/", "#",
    "//", "/*", "é", "e\u0301", "\u0301", "e", r"\u0301", r"\U0001F600", r"\n", r"\\", r"\"",
    r"\u0024{", "$${", "%%{", "$$${x}", "$", "%", "$$", "{", "}", "~", "...", "\t", "\u00a0",
)  # fmt: skip
_NUMBERS = ("0", "1", "2", "007", "999999", "1000000", "12345678901234567890123", "1.50", "-1")
_KEYS = ("a", "b", "c", "a", "b", '"a"', '"1"', "1", "01", "true", '"é"', '"e\u0301"', '("b")')
_INDEXES = ("0", "0", "1", '"0"', '"01"', '"a"', '"b"', '"-1"', "-1", "true", '"é"')
_VERBS = ("%s", "%s", "%d", "%v", "%v", "%%%s", "%q", "%03d", "%[1]s", "e%s")
_LINES = ("a", "  b", "\tc", "   ", "", "    d\\n", "  $${x}", '  "', "  EO", "  ${1}", " # e")
_PRIMITIVE = ("string", "string", "number", "bool")


class Expressions:
    """Generates random expressions, most of which are valid."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        # The references that may occur, by kind.
        self.names: dict[str, list[str]] = {"primitive": [], "list": [], "map": []}

    def any(self, depth: int) -> str:
        """Return an expression of any kind."""
        return self.of(self._pick("primitive", "primitive", "list", "map"), depth)

    def of(self, kind: str, depth: int) -> str:
        """Return an expression that is probably of a kind."""
        if self.names[kind] and self.random.random() < 0.15:
            return self._pick(*self.names[kind])
        if self.random.random() < 0.04:
            return self._pick("null", "tostring(null)", 'lower("A")', 'split(",", "b,a")')
        if depth <= 0 or self.random.random() < 0.25:
            return self._literal(kind, depth)

        def same() -> str:
            return self.of(kind, depth - 1)

        def condition() -> str:
            return self._pick("true", "false", "true", "false", '"true"')

        def holder(outer: str) -> str:
            return self._wrapped(outer, self._collection(outer, same))

        forms = [
            lambda: f"({condition()} ? {same()} : {same()})",
            lambda: f"({condition()} ? {same()} : {condition()} ? {same()} : {same()})",
            lambda: f"coalesce({same()}, {same()})",
            lambda: f"{holder('list')}[{self._pick(*_INDEXES[:5])}]",
            lambda: f"{holder('map')}{self._pick('.a', '.b', '[1]')}",
            lambda: f"lookup({holder('map')}, {self._pick(*_INDEXES)}, {same()})",
            lambda: f"lookup({self.of('map', depth - 1)}, {self._pick(*_INDEXES)}, {same()})",
            lambda: f"{self.of(self._pick('list', 'map'), depth - 1)}[{self._pick(*_INDEXES)}]",
            lambda: f'"${{{same()}}}"',
        ]
        if kind == "primitive":
            forms += 2 * [
                lambda: f'"{self._text()}${{ {same()} }}{self._text()}"',
                lambda: f"join({self._literal(kind, 0)}, {self.of('list', depth - 1)})",
                lambda: (
                    f'format("{self._pick(*_VERBS)}-{self._pick(*_VERBS)}", {same()}, {same()})'
                ),
            ]
        else:
            forms += 4 * [lambda: self._wrapped(kind, same())]
        if kind == "map":
            forms += 2 * [lambda: f"merge({same()}, {same()})"]
        return self._pick(*forms)()

    def typed(self, depth: int) -> tuple[str, str, object]:
        """Return the kind of a type constraint, its text, and a JSON value that converts to it."""
        kind, text, make = self._type(depth)
        return kind, text, make()

    def _type(self, depth: int):
        name = self._pick(*_PRIMITIVE, "any", *(("list", "set", "map", "object") * 2 * bool(depth)))
        if name not in ("list", "set", "map", "object"):
            values = {
                "number": (1, 20, "007", "-3", 1.5, "1e3"),
                "bool": (True, False, "true", "0"),
            }.get(name, ("prod", "dev", "", "${x}", "e\u0301", "\b", 1, 10, True))
            if name == "any":  # a collection needs a common type
                values = self._pick((1, 2), ("a", 1), ("a", True), (True, False))
            return "primitive", name, lambda: self._pick(*values)
        _, inner, make = self._type(depth - 1)
        while "any" in inner and (inner != "any" or name == "object"):  # often not convertible
            _, inner, make = self._type(depth - 1)

        def some() -> list[object]:
            return [make() for _ in range(self.random.randrange(4))]

        if name == "map":
            return "map", f"map({inner})", lambda: dict(zip("abc", some(), strict=False))
        if name != "object":
            return "list", f"{name}({inner})", some
        default = json.dumps(make()).replace("${", "$${").replace(r"\b", "")
        text = f"object({{a = {inner}, b = optional({inner}, {default}), c = optional(string)}})"
        more = ({}, {"b": None}, {"c": 1}, {"extra": "x"})
        return "map", text, lambda: {"a": make()} | self._pick(*more, {"b": make()})

    def _literal(self, kind: str, depth: int) -> str:
        if kind != "primitive":
            inner = (
                self._pick("primitive", "primitive", "list", "map") if depth > 0 else "primitive"
            )
            return self._collection(kind, lambda: self.of(inner, depth - 1))
        if self.random.random() < 0.05:
            lines = "".join(f"{line}\n" for line in self.random.sample(_LINES, 3))
            return f"({self._pick('<<', '<<-')}EOT\n{lines}  EOT\n)"
        return self._pick(*[f'"{self._text()}"'] * 3, self._pick(*_NUMBERS), "true", "1")

    def _collection(self, kind: str, make) -> str:
        items = [make() for _ in range(self._pick(0, 1, 2, 2, 3, 3))]
        if kind == "list":
            return f"[{', '.join(items)}]"
        return f"{{{', '.join(f'{self._pick(*_KEYS)} = {item}' for item in items)}}}"

    def _wrapped(self, kind: str, text: str) -> str:
        functions = ("tolist", "toset", "") if kind == "list" else ("tomap", "")
        return f"{self._pick(*functions)}({text})"

    def _text(self) -> str:
        pieces = self._pick(_PIECES[:7], _PIECES)
        text = "".join(self.random.choices(pieces, k=self._pick(0, 1, 1, 1, 2, 3)))
        # An interpolation that opens or is escaped by chance would be a syntax error.
        return self._text() if re.search(r"(?<!\$)\$\{|(?<!%)%\{|\$$", text) else text

    def _pick(self, *choices):
        return self.random.choice(choices)
