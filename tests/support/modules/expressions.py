"""Random expressions with each function that configuration/values/tracing follows, and others.

An expression has a kind, which only makes it likely to be valid:

    S  a scalar      L  a list or a set of scalars      O  a collection of objects
    B  a condition   M  a map of scalars                R  one of those objects
    I  an index
"""

import json
import re
from collections.abc import Mapping, Sequence
from itertools import accumulate
from random import Random

# @S stands for an expression of a kind. In a loop, `v` is an element and `r` an object, and the
# expressions inside it may use them.
FORMS = {
    "S": (
        "@M[@S]", "@M.a", "@L[@I]", "tolist(@L)[@I]", "element(@L, @I)", "@R.team", "@R.port",
        "try(@M[@S], @S)", "try(@L[@I], @S)", "try(@R.key, @S)", "try(@S, @S, @S)",
        "@O.*.port[@I]", "([@O, @O][*][*].team)[@I][0]",
        "lookup(@M, @S)", "try(lookup(@M, @S), @S)", "coalesce(@I, @S)",
        "try([@S, @R.key][0], @S)", "lookup(@M, @S, @S)", 'lookup(@R, "key", @S)',
        "coalesce(@S, @S)", "(@B ? @S : @S)", "length(@L)", "length(@M)", "length(@O)", "@I", "@B",
        'join(",", @L)', 'format("%s-%v", @S, @S)', 'format("%d%%", @I)', '"${@S}"', '"${@S}${@S}"',
        "lower(@S)", "upper(@S)", "trimspace(@S)", "chomp(@S)", "trimprefix(@S, @S)",
        "trimsuffix(@S, @S)", "replace(@S, @S, @S)", 'basename("${@S}/${@S}")', "md5(@S)",
        'dirname("${@S}/${@S}")', "sha1(@S)", "sha256(@S)", "pathexpand(@S)", "tostring(@S)",
        "tonumber(@S)", "nonsensitive(sensitive(@S))", "title(@S)", "jsonencode(@M)",
        "one([for r in @O : r.port if r.team == @S])",
        "(<<EOT\n${@S}\nEOT\n)", "(<<-EOT\n  %{ for v in @L ~}\n  ${v}${@S}\n  %{ endfor }\nEOT\n)",
        '"%{ if @B }${@S}%{ else }${@S}%{ endif }"',
    ),
    "B": (
        "(@S == @S)", "(@S != null)", '(@S != "")', "(@S == 1)", "(@L == null)", "(@I < @I)",
        "(@I >= 1)", "(@I <= @I)", "(length(@L) > 2)", "contains(@L, @S)", "contains(keys(@M), @S)",
        "can(@M[@S])", "can(@L[@I])", "can(@S)", "can(@L)", "can(@M)", "(@B && @B)", "(@B || @B)",
        "!@B", "startswith(@S, @S)", "endswith(@S, @S)", "tobool(@B)", "@R.live",
    ),
    "I": ("0", "1", "(length(@L) - 1)", "(@I + 1)", "(@B ? 1 : 0)"),
    "L": (
        "[@S, @S]", "toset(@L)", "tolist(@L)", "sort(@L)", "distinct(@L)", "compact(@L)",
        "reverse(@L)", "concat(@L, @L)", "concat(tolist(@L), tolist(@L))", "concat(@L, [@L]...)",
        "setunion(@L, @L)", "setsubtract(@L, @L)", "flatten([@L, @S])", "keys(@M)", "values(@M)",
        "flatten([for r in @O : [r.team, @S]])", 'split(",", "${@S},${@S}")', "(@B ? @L : @L)",
        "(@B ? @L : [])", "try(@L, @L)", "coalesce(@L, @L)", "@S[*]", "@O[*].team", "@O.*.port",
        "[for r in @O : r.team]", "[for r in @O : r.port if @B]", "[for v in @L : v if @B]",
        "[for v in @L : v if v != @S]", "[for v in @L : @S]", "[for k, v in @L : k]",
        "[for p in setproduct(@L, @L) : p[0]]", "{ for k, r in @O : r.team => k... }[@S]",
    ),
    "M": (
        "{ a = @S, b = @S }", "{ (@S) = @S, b = @S }", "merge(@M, @M)", "tomap(@M)",
        "merge([for r in @O : { (r.team) = r.port }]...)", "merge(@M, (@B ? @M : {}))",
        "merge([for v in @L : { for k, w in @M : k => v }]...)", "zipmap(@L, @L)",
        "zipmap(keys(@M), values(@M))", "(@B ? @M : @M)", "(@B ? @M : {})", "try(@M, @M)",
        "{ for v in @L : v => @S }", "{ for k, v in @L : v => k }",
        "{ for v in @L : v => v if @B }",
        "{ for k, v in @M : k => v if @B }", "{ for k, v in @M : lower(k) => v }",
        "{ for k, v in @M : title(k) => v }", "{ for k, r in @O : k => r.team }",
        "{ for r in @O : r.port => r.team }",
    ),
    "R": (
        "[for r in @O : r][@I]", "{ for r in @O : r.port => r }[@S]", "{ team = @S, port = @S }",
        "merge(@R, @R)", "merge({ key = @S }, @R)", "(@B ? @R : @R)", "try(@R, @R)",
        "coalesce(@R, @R)", "lookup({ for k, r in @O : k => r }, @S, @R)", "one([@R])",
        "jsondecode(jsonencode(@R))",
    ),
    "O": (
        "[@R, @R]", "{ a = @R, b = @R }", "@R[*]", "[for r in @O : r if @B]", "(@B ? @O : @O)",
        "{ for k, r in @O : k => @R }", "{ for k, r in @O : k => r if r.team == @S }",
        "tolist([for r in @O : r])", "toset([for r in @O : r])", "distinct([for r in @O : @R])",
        "tomap({ for k, r in @O : k => r })", "(@B ? { for k, r in @O : k => r } : {})",
    ),
}  # fmt: skip
_CONSTANTS = {
    "S": ('"a"', '"b"', "80"),
    "B": ("true", "false"),
    "I": ("0", "1"),
    "L": ('["b", "a"]', "[]"),
    "M": ('{ a = "b", b = 1 }', "{}"),
    "R": ('{ team = "a", port = 80, live = true }',),
    "O": ('[{ team = "b", port = 1, live = true }, { team = "a", port = 2, live = false }]',),
}
_PIECES = (
    "a", "b", "prod", "dev", "Z", "1", "0", "01", "-1", "1.50", "true", "", " ", "  ", "/", "#",
    "//", "/*", "é", "e\u0301", "\u0301", "e", r"\u0301", r"\U0001F600", r"\n", r"\\", r"\"",
    r"\u0024{", "$${", "%%{", "$$${x}", "$", "%", "$$", "{", "}", "~", "...", "\t", "\u00a0",
)  # fmt: skip
_ODD_SCALARS = (
    "0", "1", "007", "999999", "1000000", "12345678901234567890123", "1.50", "-1", "true", "null",
    "tostring(null)", '"01"', '"true"',
)  # fmt: skip
_KEYS = ("a", "b", "c", "a", "b", '"a"', '"1"', "1", "01", "true", '"é"', '"e\u0301"', '("b")')
_VERBS = ("%s", "%s", "%d", "%v", "%v", "%%%s", "%q", "%03d", "%[1]s", "e%s")
_LINES = ("a", "  b", "\tc", "   ", "", "    d\\n", "  $${x}", '  "', "  EO", "  ${1}", " # e")
_PRIMITIVE = ("string", "string", "number", "bool")

Names = Mapping[str, Sequence[str]]


class Expressions:
    """Generates random expressions, about half of which are valid."""

    def __init__(self, seed: int, *, oddity: float = 0.05) -> None:
        """`oddity` is the share of the innermost parts that are unusual literals."""
        self.random, self._oddity = Random(seed), oddity

    def of(self, kind: str, depth: int, names: Names) -> str:
        """Return an expression of a kind. `names` has the references that may occur, by kind."""
        if depth <= 0 or self.random.random() < 0.15:
            if kind in "SLM" and self.random.random() < self._oddity:
                return self._literal(kind, 2)
            is_constant = not names.get(kind) or self.random.random() < 0.15
            return self._pick(*_CONSTANTS[kind] if is_constant else names[kind])

        form = self._pick(*FORMS[kind])
        loop = re.search(r"for (?:k, )?([vr]) in @. ", form)

        def fill(hole: re.Match[str]) -> str:
            inner = names
            if loop and hole.start() > loop.end() and _is_inside(form[loop.end() : hole.start()]):
                own = "S" if loop[1] == "v" else "R"
                inner = {**names, own: [*names.get(own, ()), *[loop[1]] * 6]}
            return self.of(hole[1], self.random.randrange(depth), inner)

        return re.sub(r"@([A-Z])", fill, form)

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
            return "S", name, lambda: self._pick(*values)
        _, inner, make = self._type(depth - 1)
        while "any" in inner and (inner != "any" or name == "object"):  # often not convertible
            _, inner, make = self._type(depth - 1)

        def some() -> list[object]:
            return [make() for _ in range(self.random.randrange(4))]

        if name == "map":
            return "M", f"map({inner})", lambda: dict(zip("abc", some(), strict=False))
        if name != "object":
            return "L", f"{name}({inner})", some
        default = json.dumps(make()).replace("${", "$${").replace(r"\b", "")
        text = f"object({{a = {inner}, b = optional({inner}, {default}), c = optional(string)}})"
        more = ({}, {"b": None}, {"c": 1}, {"extra": "x"})
        return "M", text, lambda: {"a": make()} | self._pick(*more, {"b": make()})

    def _literal(self, kind: str, depth: int) -> str:
        """Return a constant with escapes, odd numbers or mixed types."""
        if kind != "S":
            inner = self._pick("S", "S", "L", "M") if depth else "S"
            items = [self._literal(inner, depth - 1) for _ in range(self._pick(0, 1, 2, 2, 3))]
            if kind == "L":
                return f"{self._pick('', 'tolist', 'toset')}([{', '.join(items)}])"
            fields = ", ".join(f"{self._pick(*_KEYS)} = {item}" for item in items)
            return f"{self._pick('', 'tomap')}({{{fields}}})"
        if self.random.random() < 0.05:
            lines = "".join(f"{line}\n" for line in self.random.sample(_LINES, 3))
            return f"({self._pick('<<', '<<-')}EOT\n{lines}  EOT\n)"
        text, odd = f'"{self._text()}"', self._pick(*_ODD_SCALARS)
        template = f'"{self._text()}${{{odd}}}{self._text()}"'
        formatted = f'format("{self._pick(*_VERBS)}", {odd})'
        return self._pick(text, text, text, odd, odd, template, formatted)

    def _text(self) -> str:
        pieces = self._pick(_PIECES[:7], _PIECES)
        text = "".join(self.random.choices(pieces, k=self._pick(0, 1, 1, 1, 2, 3)))
        # An interpolation that opens or is escaped by chance would be a syntax error.
        return self._text() if re.search(r"(?<!\$)\$\{|(?<!%)%\{|\$$", text) else text

    def _pick(self, *choices):
        return self.random.choice(choices)


def _is_inside(text: str) -> bool:
    """Return whether the bracket that is open before a text is still open after it."""
    depths = accumulate((letter in "[{") - (letter in "]}") for letter in text)
    return all(depth >= 0 for depth in depths)
