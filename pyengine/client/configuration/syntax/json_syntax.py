"""Read a file in Terraform's JSON syntax, and write it again without some of its items.

A repeated key is one more block, and cut lines must stay. So the document is read as a tree of byte
ranges. Any `a.b` in a string counts as a reference, which can only keep too much.
"""

import re
from collections.abc import Iterator, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from typing import Final

import msgspec

from pyengine.client.configuration.syntax.expressions import (
    DOTTED,
    UNKNOWN_CALL,
    called_name,
    file_calls,
    may_name_configuration,
    reference_at,
    template_code,
)
from pyengine.client.configuration.syntax.items import Reference, UnreadableError
from pyengine.client.configuration.syntax.language import LABELS
from pyengine.client.configuration.syntax.native_syntax import Edit, NativeFile, PathUse, blank

_TOKEN: Final = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"|[][{}]|[^][{}\s,:"]+')
_PATH_MODULE: Final = re.compile(rb"(?<!\$)\$\{(path\.module)\}")


@dataclass(slots=True)
class _Value:
    """A JSON value with its byte offsets in the file."""

    # The value's key in the enclosing object, or "" if it is not in an object.
    key: str
    # Where the key begins, or the value if it has no key.
    start: int
    # Where the value itself begins.
    inner: int
    end: int
    children: list["_Value"] = field(default_factory=list)


class JsonFile:
    """A parsed file."""

    def __init__(self, source: bytes) -> None:
        """Parse the source. Raises UnreadableError."""
        self.source = source
        try:
            msgspec.json.decode(source.decode(), type=dict[str, msgspec.Raw])
            tokens = _TOKEN.finditer(source)
            self._root = _read(next(tokens), tokens)
        except (ValueError, RecursionError) as exc:
            offset = re.search(r"(?:byte|position) (\d+)\b", str(exc))
            raise UnreadableError(int(offset[1]) if offset else 0) from exc

    def elements(self, blocks: Sequence[str] = tuple(LABELS)) -> list["JsonElement"]:
        """Return the top-level blocks and arguments."""
        return JsonElement(self.source, "", [], self._root).members(blocks)

    def path_uses(self) -> Iterator[PathUse]:
        """Yield where `path.module` stands alone in an interpolation."""
        return (("module", *match.span(1)) for match in _PATH_MODULE.finditer(self.source))

    def without(self, starts: AbstractSet[int]) -> list[Edit]:
        """Return the edits that remove the elements that begin at some offsets."""
        root = self._root
        edits = self._without(root, starts)
        return [blank(self.source, root.inner + 1, root.end - 1)] if edits is None else edits

    def _without(self, value: _Value, starts: AbstractSet[int]) -> list[Edit] | None:
        """Return the edits inside a value, or None if the whole value must be removed.

        That includes a value that becomes empty, since Terraform refuses `{"resource": {"x": {}}}`.
        """
        if value.start in starts:
            return None
        edits, has_kept, position = [], False, value.inner + 1
        for inner in value.children:
            found = self._without(inner, starts)
            if found is None:  # the comma before it goes, too
                edits.append(blank(self.source, position, inner.end))
            else:
                if not has_kept:  # it is now the first, so no comma may precede it
                    separator = self.source[position : inner.start]
                    edits.append((position, inner.start, separator.replace(b",", b" ")))
                edits += found
                has_kept = True
            position = inner.end
        return edits if has_kept or not value.children else None


class JsonElement:
    """A block or an argument in JSON syntax. `element.Element` describes the methods."""

    is_block = True  # JSON does not distinguish blocks from arguments

    def __init__(self, source: bytes, name: str, labels: list[str], value: _Value) -> None:
        self._source, self._value = source, value
        self.name, self.labels = name, labels
        self.start, self.end = value.start, value.end

    @property
    def json(self) -> bytes:
        return self._source[self._value.inner : self.end]

    @property
    def value(self) -> str:
        return _unquoted(self.json).decode()

    @property
    def template(self) -> str:
        return self.value

    def members(self, blocks: Sequence[str] = ()) -> list["JsonElement"]:
        found = []
        for part in self._listed(self._value):
            for member in part.children:
                if member.key == "//":  # a comment
                    continue
                if member.key in blocks:
                    for labels, body in self._bodies(member, LABELS.get(member.key, 0)):
                        found.append(JsonElement(self._source, member.key, labels, body))
                else:
                    found.append(JsonElement(self._source, member.key, [], member))
        return found

    def text(self) -> bytes:
        # The length keeps "1" apart from 1, and one string apart from two.
        tokens = _TOKEN.findall(self._source, self.start, self.end)
        return b"".join(b"%d;%s;" % (len(token), _unquoted(token)) for token in tokens)

    def references(self) -> list[Reference]:
        text = self.text()
        found = (reference_at(text, match.start()) for match in DOTTED.finditer(text))
        return [reference for reference in found if reference]

    def guesses(self) -> list[Reference]:
        return []  # `references` is a plain scan already

    def unknown_calls(self) -> list[str]:
        tokens = _TOKEN.findall(self._source, self.start, self.end)
        templates = (_unquoted(token) for token in tokens if b"::" in token)
        return [name for template in templates for name in _unknown_calls(template)]

    def contains(self, text: bytes) -> bool:
        return text in self.text()

    def strings(self) -> bytes:
        return self._source[self.start : self.end]

    def uncuttable_reason(self) -> str | None:
        text = self.text()
        if re.search(rb"\babspath\s*\(", text):
            return "calls abspath() in a JSON file"
        if any(may_name_configuration(pattern) for _, pattern in file_calls(text)):
            return "reads a computed path in a JSON file"
        return None

    def _bodies(self, value: _Value, labels: int) -> Iterator[tuple[list[str], _Value]]:
        """Yield each block with its labels. Every level may be a list, and null is no block."""
        for part in self._listed(value):
            if not self._source.startswith((b"{", b"null"), part.inner):
                raise UnreadableError(part.inner)
            if labels:
                for inner in part.children:
                    for others, body in self._bodies(inner, labels - 1):
                        yield [inner.key, *others], body
            elif self._source.startswith(b"{", part.inner):
                yield [], part

    def _listed(self, value: _Value) -> list[_Value]:
        return value.children if self._source.startswith(b"[", value.inner) else [value]


def _read(first: re.Match[bytes], tokens: Iterator[re.Match[bytes]]) -> _Value:
    """Read the value that begins with the token `first`. The document must be valid JSON."""
    value = _Value("", first.start(), first.start(), first.end())
    if first[0] in (b"{", b"["):
        while (token := next(tokens))[0] not in (b"}", b"]"):
            inner = _read(next(tokens) if first[0] == b"{" else token, tokens)
            if first[0] == b"{":
                inner.key, inner.start = _unquoted(token[0]).decode(), token.start()
            value.children.append(inner)
        value.end = token.end()
    return value


def _unquoted(token: bytes) -> bytes:
    return msgspec.json.decode(token, type=str).encode() if token.startswith(b'"') else token


def _unknown_calls(template: bytes) -> list[str]:
    """Return the functions of an unknown namespace that a template calls."""
    guesses = [called_name(call) for call in UNKNOWN_CALL.finditer(template_code(template))]
    if not guesses:
        return []
    # The scan also matches text in a nested string, such as the SQL cast "price::numeric(9, 2)".
    try:
        elements = NativeFile(b"value = <<KL_END\n%s\nKL_END\n" % template).elements()
    except UnreadableError:
        return guesses
    return [name for element in elements for name in element.unknown_calls()]
