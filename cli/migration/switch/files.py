"""Replace backend blocks and the arguments of readers. All other bytes are preserved."""

import codecs
import json
import re
import shutil
from collections.abc import Iterator, Sequence
from difflib import unified_diff
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from cli.configuration.evaluation import Values
from cli.configuration.json_syntax import JsonElement, JsonFile
from cli.configuration.syntax import Edit, NativeElement, NativeFile, edited
from pyengine import textfile
from pyengine.errors import KilolockError

Element = NativeElement | JsonElement
_ADDRESSES: Final = ("address", "lock_address", "unlock_address")
_COMMENT: Final = re.compile(rb"(?:#|//)[^\r\n]*|/\*.*?\*/", re.DOTALL)
_WORKSPACE: Final = re.compile(rb"(?<![\w.-])(?:terraform|tofu)\s*\.\s*(?:workspace|env)(?![\w-])")
_SECRET: Final = re.compile(
    r"""(?i)((?:(?:secret|access|customer)_key|secret|token|password)"?\s*[=:]\s*)"(?:[^"\\]|\\.)*\""""
)
_OTHER_BACKEND: Final = re.compile(rb'[=:]\s*"(?!s3"|local")\w+"\s*\Z')
_ENCODINGS: Final = ("UTF-8", "UTF-16LE", "UTF-16BE", "UTF-32LE", "UTF-32BE")


class TextFile:
    """A file, which need not exist yet, with its pending edits."""

    def __init__(self, path: Path) -> None:
        self.path, self.source = path, _content(path)
        self.edits: list[Edit] = []

    @property
    def result(self) -> bytes:
        """Return the content after the edits."""
        return edited(self.source, self.edits)

    def append(self, text: str) -> None:
        """Add a paragraph, in the file's encoding and with its line endings."""
        old = textfile.decode(self.result, str(self.path))
        encoding = next(name for name in _ENCODINGS if self.result.endswith(old.encode(name)))
        text = ("" if not old else "\n" if old.endswith("\n") else "\n\n") + text
        text = text.replace("\n", "\r\n") if "\r\n" in old else text
        self.edits.append((len(self.source), len(self.source), text.encode(encoding)))

    def diff(self, name: str) -> str:
        """Return the edits as a unified diff, without the credentials that backends may have."""
        old, new = (textfile.decode(each, name).splitlines() for each in (self.source, self.result))
        lines = unified_diff(old, new, f"a/{name}", f"b/{name}", n=1, lineterm="")
        return _SECRET.sub(r"\1(sensitive)", "\n".join(lines))

    def require_unchanged(self) -> None:
        """Raise `migration_failed` if the file was saved since it was read."""
        if _content(self.path) != self.source:
            raise KilolockError("migration_failed", f"{self.path} has just changed; try again")

    def save(self) -> None:
        """Replace the file atomically."""
        with TemporaryDirectory(dir=self.path.parent, prefix=".") as scratch:
            new = Path(scratch, "new")
            new.write_bytes(self.result)
            if self.path.exists():
                shutil.copymode(self.path, new)
            new.replace(self.path)


class ConfigurationFile(TextFile):
    """A .tf or .tf.json file."""

    def __init__(self, path: Path) -> None:
        """Parse the file. Raises UnreadableError."""
        super().__init__(path)
        # Spaces in place of a byte order mark keep the offsets.
        plain = self.source.removeprefix(codecs.BOM_UTF8).rjust(len(self.source))
        self._parsed = JsonFile(plain) if path.suffix == ".json" else NativeFile(plain)
        # JSON of the wrong shape is noticed only here.
        self.backends, self.old_readers = list(self._backends()), list(self._old_readers())

    def _backends(self) -> Iterator[tuple[Element, str, dict[str, Any]]]:
        """Yield each backend or cloud block with its type and its constant arguments."""
        for block in self._parsed.elements():
            for member in block.members(("backend",)) if block.name == "terraform" else ():
                if member.name == "cloud":
                    yield member, "cloud", {}
                elif member.name == "backend" and isinstance(member, JsonElement):
                    for inner in member.members():
                        text = b"{%s}" % inner.strings()
                        yield inner, *Values(None, None).backend(text, is_json=True)
                elif member.name == "backend":
                    yield member, *Values(None, None).backend(member.strings(), is_json=False)

    def reader(self, name: str) -> dict[str, Element]:
        """Return the arguments of a terraform_remote_state data source."""
        return {
            member.name: member
            for block in self._parsed.elements()
            if block.name == "data" and block.labels == ["terraform_remote_state", name]
            for member in block.members()
        }

    def _old_readers(self) -> Iterator[str]:
        """Yield the names of the readers that may use s3 or local, also inside `check` blocks."""
        for outer in self._parsed.elements():
            for block in outer.members(("data",)) if outer.name == "check" else [outer]:
                if block.name == "data" and block.labels[:1] == ["terraform_remote_state"]:
                    backends = (each for each in block.members() if each.name == "backend")
                    if not all(_OTHER_BACKEND.search(each.strings()) for each in backends):
                        yield block.labels[-1]

    def workspace_line(self) -> int | None:
        """Return the first line that uses terraform.workspace."""
        parsed = self._parsed
        for match in _WORKSPACE.finditer(self.source):
            if isinstance(parsed, JsonFile) or match.start() in parsed.starts:
                return self.source.count(b"\n", 0, match.start()) + 1
        return None

    def replace_backend(self, block: Element, url: str | None) -> None:
        """Make a backend an http backend. Without a URL, it has no arguments."""
        if isinstance(block, JsonElement):
            body = json.dumps(dict.fromkeys(_ADDRESSES, url) if url else {})
            self.edits.append((block.start, block.end, f'"http": {body}'.encode()))
        else:
            self._replace(block.start, block.end, 'backend "http" ', backend_lines(url))

    def replace_reader(self, members: dict[str, Element], address: Sequence[str]) -> None:
        """Make a reader use the http backend. address: the lines of an expression."""
        for name, member in members.items():
            if isinstance(member, JsonElement):
                values = {"backend": '"http"', "config": f'{{"address": {address[0]}}}'}
                if value := (values | {"workspace": "null"}).get(name):
                    self.edits.append((member.end - len(member.json), member.end, value.encode()))
            elif name == "backend":
                self.edits.append((self._value_start(member), member.end, b'"http"'))
            elif name == "config":
                lines = [f"address = {address[0]}", *address[1:]]
                self._replace(self._value_start(member), member.end, "", lines)
            elif name == "workspace":
                start = len(self.source[: member.start].rstrip(b" \t"))
                if rest := re.compile(rb"[ \t]*\r?\n").match(self.source, member.end):
                    self.edits.append((start, rest.end(), b""))
                else:  # a comment follows
                    self.edits.append((member.start, member.end, b""))

    def _value_start(self, member: NativeElement) -> int:
        return member.end - len(member.expression.encode())

    def _replace(self, start: int, end: int, head: str, lines: Sequence[str]) -> None:
        """Put lines in braces in place of a range, after the comments that were in it."""
        line_start = self.source.rfind(b"\n", 0, start) + 1
        line = self.source[line_start:start]
        indent = line[: len(line) - len(line.lstrip(b" \t"))]
        step = b"\t" if b"\t" in indent else indent or b"  "
        line_end = self.source.find(b"\n", start) + 1 or line_start
        newline = b"\r\n" if self.source[:line_end].endswith(b"\r\n") else b"\n"
        body = [*self._comments(start, end), *(each.encode() for each in lines)]
        inside = b"".join(newline + indent + step + each for each in body)
        closing = newline + indent if body else b""
        self.edits.append((start, end, b"%s{%s%s}" % (head.encode(), inside, closing)))

    def _comments(self, start: int, end: int) -> Iterator[bytes]:
        assert isinstance(self._parsed, NativeFile)
        while match := _COMMENT.search(self.source, start, end):
            is_comment = self._parsed.text[match.start()] == ord(" ")  # and not in a string
            if is_comment:
                yield match[0]
            start = match.end() if is_comment else match.start() + 1


class Files(dict[Path, TextFile]):
    """The files that were read, by their real path."""

    def configuration(self, path: Path) -> ConfigurationFile:
        """Return a configuration file. Raises UnreadableError."""
        file = self.get(path := path.resolve())
        if not isinstance(file, ConfigurationFile):
            file = self[path] = ConfigurationFile(path)
        return file

    def text(self, path: Path) -> TextFile:
        """Return any other file."""
        return self.setdefault(path.resolve(), TextFile(path.resolve()))


def backend_lines(url: str | None) -> list[str]:
    """Return the arguments of an http backend, aligned as by `terraform fmt`."""
    return [f'{name:<14} = "{url}"' for name in _ADDRESSES] if url else []


def _content(path: Path) -> bytes:
    return path.read_bytes() if path.exists() else b""
