"""Hold the edits of `kl migrate switch` in memory, show them as a diff, and save them.

An edit replaces a range of a file's original bytes, so all other bytes are preserved. `TextFile`
collects the edits of any file. `ConfigurationFile` can also point a backend block or a
terraform_remote_state block at the http backend, in native or JSON syntax.

The old arguments may include credentials, and a diff may end up in a CI log. So a second list of
edits *conceals* them on the old side of the diff. Those edits are never saved.
"""

import codecs
import json
import re
import shutil
from collections.abc import Iterator, Sequence
from difflib import unified_diff
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from pyengine.client import git
from pyengine.client.configuration.syntax.items import Item
from pyengine.client.configuration.syntax.json_syntax import JsonElement, JsonFile
from pyengine.client.configuration.syntax.native_syntax import (
    Edit,
    NativeElement,
    NativeFile,
    blank,
    edited,
)
from pyengine.client.migration.switch.sources import ARGUMENTS
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.errors import KilolockError
from pyengine.facts.secret_names import POSSIBLE, secrecy
from pyengine.hcl.quoting import quoted
from pyengine.text.textfile import decode_leniently

Element = NativeElement | JsonElement
_ADDRESSES: Final = ("address", "lock_address", "unlock_address")
_COMMENT: Final = re.compile(rb"(?:#|//)[^\r\n]*|/\*.*?\*/", re.DOTALL)
_ASSIGNMENT: Final = re.compile(r'''(\b([\w-]+)"?\s*[=:]\s*)"(?:[^"\\]|\\.)*"''')
# The arguments of an old backend whose values a diff shows. Any other may be a credential.
_SHOWN: Final = {"region", "encrypt", "dynamodb_table", "use_lockfile"}.union(*ARGUMENTS.values())
# A diff also shows a switch, such as `use_path_style = true`. In an object, a comma may follow.
_SWITCH: Final = re.compile(rb'[\w"-]+\s*[=:]\s*(?:true|false)\s*,?')
# "DO NOT EDIT" in the comments at the top of a file.
_GENERATED: Final = re.compile(rb"(?i)\s*(?:(?:#|//|/?\*).*\n\s*)*?(?:#|//|/?\*).*do not edit")
_HTTP: Final = re.compile(rb'[=:]\s*"http"\s*\Z')


class TextFile:
    """A file, which need not exist yet, with its pending edits."""

    def __init__(self, path: Path, *, edit_generated: bool) -> None:
        self.path = path
        self.source = _content(path)
        self._edit_generated = edit_generated
        self.edits: list[Edit] = []
        self._concealed: list[Edit] = []

    @property
    def result(self) -> bytes:
        """Return the content after the edits."""
        return edited(self.source, self.edits)

    @property
    def is_generated(self) -> bool:
        """Return whether the comments at the top say DO NOT EDIT."""
        return bool(_GENERATED.match(self.source))

    def append(self, text: str) -> None:
        """Add a paragraph, with the file's line endings."""
        source = self.source
        old = decode_leniently(source)
        has_appended = any(start == len(source) for start, _, _ in self.edits)
        if has_appended or old.endswith("\n"):
            text = f"\n{text}"
        elif old:
            text = f"\n\n{text}"
        text = text.replace("\n", "\r\n") if "\r\n" in old else text
        self.edits.append((len(source), len(source), text.encode()))

    def diff(self, name: str) -> str:
        """Return the edits as a unified diff, without the credentials that backends may have."""
        shown = edited(self.source, self._concealed)
        old = decode_leniently(shown).splitlines()
        new = decode_leniently(self.result).splitlines()
        lines = unified_diff(old, new, f"a/{name}", f"b/{name}", n=1, lineterm="")
        return _ASSIGNMENT.sub(_without_credential, "\n".join(lines))

    def require_handwritten(self) -> None:
        """Raise CannotSwitchError if a generator would undo the edits."""
        if self.is_generated and not self._edit_generated:
            raise CannotSwitchError(f"{self.path.name} is generated", Cause.GENERATED)
        if self.source and git.ignores(self.path):
            raise CannotSwitchError(
                f"git ignores {self.path.name}; change its source, or commit it"
            )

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

    def __init__(self, path: Path, *, edit_generated: bool) -> None:
        """Parse the file. Raises UnreadableError."""
        super().__init__(path, edit_generated=edit_generated)
        # Spaces in place of a byte order mark keep the offsets.
        plain = self.source.removeprefix(codecs.BOM_UTF8).rjust(len(self.source))
        self.parsed = JsonFile(plain) if path.suffix == ".json" else NativeFile(plain)
        # This is not lazy, so that JSON of the wrong shape raises its error here.
        self.old_remote_state_names = list(self._old_remote_state_names())

    def remote_state_arguments(self, name: str) -> dict[str, Element]:
        """Return the arguments of a terraform_remote_state block, by name."""
        members: dict[str, Element] = {}
        for block in self.parsed.elements():
            if block.name == "data" and block.labels == ["terraform_remote_state", name]:
                for member in block.members():
                    members[member.name] = member
        return members

    def _old_remote_state_names(self) -> Iterator[str]:
        """Yield the names of the remote state blocks that may use an old backend.

        This includes those in `check` blocks.
        """
        for outer in self.parsed.elements():
            for block in outer.members(("data",)) if outer.name == "check" else [outer]:
                if block.name == "data" and block.labels[:1] == ["terraform_remote_state"]:
                    backends = (member for member in block.members() if member.name == "backend")
                    if not all(_HTTP.search(member.strings()) for member in backends):
                        yield block.labels[-1]

    def expression(self, member: NativeElement) -> str:
        """Return an argument's value without comments, and with the edits inside it."""
        assert isinstance(self.parsed, NativeFile)
        value = member.expression.encode()
        start = self.parsed.text.rindex(value, member.start, member.end)
        end = start + len(value)

        # The value may use terraform.workspace, which an earlier edit has replaced.
        inside = []
        for edit_start, edit_end, replacement in self.edits:
            if start <= edit_start < edit_end <= end:
                inside.append((edit_start - start, edit_end - start, replacement))
        return edited(self.parsed.text[start:end], inside).decode()

    def replace_backend(self, block: Item, url: str | None) -> None:
        """Make a backend an http backend. Without a URL, it has no arguments."""
        if isinstance(self.parsed, JsonFile):
            body = json.dumps({"http": dict.fromkeys(_ADDRESSES, url) if url else {}})
            self.edits.append((block.start, block.end, f'"backend": {body}'.encode()))
            self._conceal(block.start, block.end, '"backend": ')
        else:
            for outer in self.parsed.elements():
                for member in outer.members():
                    if block.start <= member.start < block.end:
                        self._conceal_arguments(member)
            self._replace(block.start, block.end, 'backend "http" ', backend_lines(url))

    def replace_remote_state(self, members: dict[str, Element], address: Sequence[str]) -> None:
        """Make a remote state block use the http backend, which has no workspaces.

        `members` has the block's arguments, and `address` the lines of an expression for the URL.
        """
        for name, member in members.items():
            if isinstance(member, JsonElement):
                self._replace_json_argument(member, address[0])
            elif name == "backend":
                self.edits.append((self._value_start(member), member.end, b'"http"'))
            elif name == "config":
                lines = [f"address = {address[0]}", *address[1:]]
                self._replace(self._value_start(member), member.end, "", lines)
                self._conceal_arguments(member)
            elif name == "workspace":
                self._remove_argument(member)

    def _replace_json_argument(self, member: JsonElement, address: str) -> None:
        values = {"backend": '"http"', "config": f'{{"address": {address}}}', "workspace": "null"}
        if member.name not in values:
            return
        value_start = member.end - len(member.json)
        self.edits.append((value_start, member.end, values[member.name].encode()))
        if member.name == "config":
            self._conceal(value_start, member.end)

    def _remove_argument(self, member: NativeElement) -> None:
        """Remove an argument, and its whole line unless a comment follows."""
        line_start = len(self.source[: member.start].rstrip(b" \t"))
        if line_end := re.compile(rb"[ \t]*\r?\n").match(self.source, member.end):
            self.edits.append((line_start, line_end.end(), b""))
        else:
            self.edits.append((member.start, member.end, b""))

    def _conceal_arguments(self, outer: NativeElement) -> None:
        """Hide the possible credentials in a backend block or a `config` from the diff."""
        if not outer.is_block and not outer.members():  # a computed config
            self._conceal(self._value_start(outer), outer.end)
        for member in outer.members():
            is_switch = _SWITCH.fullmatch(self.source, member.start, member.end)
            if member.name not in _SHOWN and not is_switch:
                self._conceal(member.start, member.end, f"{member.name} = ")

    def _conceal(self, start: int, end: int, head: str = "") -> None:
        """Hide a range from the diff. Its line endings are kept, and so are the line numbers."""
        line_ends = blank(self.source, start, end)[2]
        self._concealed.append((start, end, f"{head}(sensitive)".encode() + line_ends))

    def _value_start(self, member: NativeElement) -> int:
        return member.end - len(member.expression.encode())

    def _replace(self, start: int, end: int, head: str, lines: Sequence[str]) -> None:
        """Replace a range by `head { lines }`, with the file's indentation and line endings.

        The comments that were in the range are kept, above the new lines.
        """
        line_start = self.source.rfind(b"\n", 0, start) + 1
        line = self.source[line_start:start]
        indent = line[: len(line) - len(line.lstrip(b" \t"))]
        # The range is nested one level deep, so its own indentation is one step.
        step = b"\t" if b"\t" in indent else (indent or b"  ")
        line_end = self.source.find(b"\n", start) + 1 or line_start
        newline = b"\r\n" if self.source[:line_end].endswith(b"\r\n") else b"\n"

        body = [*self._comments(start, end), *(text.encode() for text in lines)]
        inside = b"".join(newline + indent + step + text for text in body)
        closing = newline + indent if body else b""
        self.edits.append((start, end, b"%s{%s%s}" % (head.encode(), inside, closing)))

    def _comments(self, start: int, end: int) -> Iterator[bytes]:
        assert isinstance(self.parsed, NativeFile)
        while match := _COMMENT.search(self.source, start, end):
            # `parsed.text` has spaces in place of comments, but keeps a # or // in a string.
            is_comment = self.parsed.text[match.start()] == ord(" ")
            if is_comment:
                yield match[0]
            start = match.end() if is_comment else match.start() + 1


class Files(dict[Path, TextFile]):
    """The files that were read, by their real path."""

    def __init__(self, *, edit_generated: bool = False) -> None:
        super().__init__()
        self._edit_generated = edit_generated

    def configuration(self, path: Path) -> ConfigurationFile:
        """Return a configuration file. Raises UnreadableError."""
        path = path.resolve()
        file = self.get(path)
        if not isinstance(file, ConfigurationFile):
            file = self[path] = ConfigurationFile(path, edit_generated=self._edit_generated)
        return file

    def text(self, path: Path) -> TextFile:
        """Return a file to append to. Raises UnreadableError."""
        if path.suffix == ".tf" and path.exists():
            return self.configuration(path)
        path = path.resolve()
        if path not in self:
            self[path] = TextFile(path, edit_generated=self._edit_generated)
        return self[path]


def backend_lines(url: str | None) -> list[str]:
    """Return the arguments of an http backend, aligned as by `terraform fmt`."""
    return [f"{name:<14} = {quoted(url)}" for name in _ADDRESSES] if url else []


def _content(path: Path) -> bytes:
    return path.read_bytes() if path.exists() else b""


def _without_credential(assignment: re.Match[str]) -> str:
    """Mask a value whose name suggests a credential, also in a comment or outside a backend."""
    before_value, name = assignment.groups()
    is_shown = name in _SHOWN or secrecy(name) < POSSIBLE
    return assignment[0] if is_shown else f"{before_value}(sensitive)"
