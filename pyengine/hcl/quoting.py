"""Write strings, and the templates of JSON files, as quoted strings of the native syntax."""

import re
from collections.abc import Iterator
from typing import Final

# HCL has no \b and \f, so JSON's escapes do not fit.
_ESCAPES: Final = {code: f"\\u{code:04x}" for code in range(32)} | str.maketrans(
    {"\n": r"\n", "\r": r"\r", "\t": r"\t", '"': r"\"", "\\": r"\\"}
)
_OPENING: Final = re.compile(r"(?<!\$)\$\{|(?<!%)%\{")
_IN_STRING: Final = re.compile(rf'\\.|(?P<open>{_OPENING.pattern})|(?P<close>")')
_IN_CODE: Final = re.compile(
    r'(?P<open>["{])|(?P<close>\})|/\*.*?\*/|(?:#|//)[^\n]*'
    r"|<<-?(?P<marker>[\w-]+)\r?\n.*?^[ \t]*(?P=marker)[ \t]*\r?$",
    re.DOTALL | re.MULTILINE,
)


def quoted(text: str) -> str:
    """Return a string literal whose value is the text."""
    return re.sub(r"([$%])\{", r"\1\1{", f'"{text.translate(_ESCAPES)}"')


def quoted_template(text: str) -> str:
    """Return a template in quotes. Only text outside its interpolations takes escapes."""
    pieces, position = [], 0
    for start, end in interpolations(text):
        pieces += [text[position:start].translate(_ESCAPES), text[start:end]]
        position = end
    return f'"{"".join(pieces)}{text[position:].translate(_ESCAPES)}"'


def interpolations(template: str) -> Iterator[tuple[int, int]]:
    """Yield where each interpolation and directive of a template starts and ends."""
    position = 0
    while opening := _OPENING.search(template, position):
        position = _end_of_code(template, opening.end())
        yield opening.start(), position


def _end_of_code(text: str, position: int) -> int:
    """Return where an interpolation ends. Braces in strings and comments do not count."""
    opened = ["{"]
    while opened:
        token = (_IN_STRING if opened[-1] == '"' else _IN_CODE).search(text, position)
        if token is None:
            return len(text)
        position = token.end()
        if token["open"]:
            opened.append(token["open"])
        elif token["close"]:
            opened.pop()
    return position
