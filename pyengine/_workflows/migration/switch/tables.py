"""Write the [[root]] tables of a switch to .kl.toml, and add variables to existing ones.

A table tells kl the address and the variables of one state of a root module. The user's comments
and formatting must survive, so an existing table is edited as text, with regular expressions. Those
do not cover all of TOML, so the result is parsed again, and refused unless it has the expected
values.
"""

import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import msgspec

from pyengine._workflows.migration.switch.files import TextFile
from pyengine.settings.project_file import DeclaredRoot, read_declared_roots
from pyengine.settings.values import invalid
from pyengine.textfile import decode_leniently

# The line that begins a table, possibly after a byte order mark.
_HEADER: Final = re.compile(rb"(?m)^(?:\xef\xbb\xbf)?[ \t]*\[\[[ \t]*root[ \t]*\]\]")


@dataclass
class Table:
    """One state of a root module, with the variables that it has after the switch.

    A directory's only state has no name, since its address is in the backend block. It gets a
    table in .kl.toml only if it has variables.
    """

    directory: Path
    name: str = ""
    address: str | None = None
    # The paths are relative to the directory.
    var_files: list[str] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict)
    # Variable files that may belong to another root module. A comment names them.
    possible_files: list[str] = field(default_factory=list)
    # The table of an empty state is commented out, because an apply would create it again.
    is_empty: bool = False
    # The table as .kl.toml has it before the switch.
    existing: DeclaredRoot | None = None

    @classmethod
    def of(cls, declared: DeclaredRoot) -> "Table":
        """Return an editable copy of a table of .kl.toml."""
        table = cls(declared.directory, declared.name, declared.address, existing=declared)
        table.var_files = list(declared.var_files)
        table.variables = dict(declared.variables)
        return table

    @property
    def is_changed(self) -> bool:
        """Return whether .kl.toml needs an edit."""
        if self.existing:
            return self != Table.of(self.existing)
        return bool(self.address or self.var_files or self.variables)

    def write(self, file: TextFile) -> None:
        """Add the edit to .kl.toml. Raises `invalid_configuration`."""
        if self.existing:
            self._complete(file, self.existing)
        else:
            file.append(self._text(file.path.parent))

    def _text(self, top: Path) -> str:
        """Return a new table for the .kl.toml in the directory `top`."""
        lines = ["[[root]]", f"directory = {_toml(self.directory.relative_to(top).as_posix())}"]
        if self.address:
            lines += [f"name = {_toml(self.name)}", f"address = {_toml(self.address)}"]
            # Another data directory would change path.module in downloaded modules.
            lines.append('data_dir = ".terraform"')
        if self.var_files:
            lines.append(f"var_files = {_toml(self.var_files)}")
        if self.variables:
            lines.append(f"variables = {{ {', '.join(_assignments(self.variables))} }}")
        if self.possible_files:
            files = _toml(self.possible_files)
            lines.append(f"# Add to var_files if this root module uses them: {files}")
        if self.is_empty:
            lines.insert(0, "This state is empty. An apply would create it.")
            lines = [f"# {line}" for line in lines]
        return "\n".join([*lines, ""])

    def _complete(self, file: TextFile, existing: DeclaredRoot) -> None:
        """Edit the text of a table, and parse the result to check that it means what it should."""
        failure = invalid(
            f"{file.path}: kl cannot edit the [[root]] of {self.directory} as it is written; add"
            " its variables by hand"
        )

        declared = read_declared_roots(existing.file)
        starts = [header.end() for header in _HEADER.finditer(file.source)]
        if len(starts) != len(declared):
            raise failure
        start = starts[declared.index(existing)]
        following = _HEADER.search(file.source, start)
        end = following.start() if following else len(file.source)
        old = file.source[start:end].decode(errors="surrogateescape")

        text = old.replace("\r\n", "\n")
        expected = _parse_table(text)
        if self.var_files != list(existing.var_files):
            text = _with_files(text, self.var_files)
            expected["var_files"] = self.var_files
        added = {
            name: value for name, value in self.variables.items() if name not in existing.variables
        }
        if added:
            text = _with_variables(text, added)
            expected["variables"] = expected.get("variables", {}) | added
        if _parse_table(text) != expected:
            raise failure

        if "\r\n" in old:
            text = text.replace("\n", "\r\n")
        file.edits.append((start, end, text.encode(errors="surrogateescape")))


def require_valid(project_file: TextFile) -> None:
    """Raise `invalid_configuration` unless the new tables leave valid TOML."""
    try:
        tomllib.loads(decode_leniently(project_file.result))
    except tomllib.TOMLDecodeError as exc:
        raise invalid(f"{project_file.path}: cannot append a [[root]]: {exc}") from exc


def _with_files(text: str, files: list[str]) -> str:
    """Replace or add `var_files` in the text of a table."""
    # A list with comments in it does not match, because they would be lost.
    if found := re.search(r"(?m)^[ \t]*var_files\s*=\s*(\[[^]#]*\])", text):
        return text[: found.start(1)] + _toml(files) + text[found.end(1) :]
    return _with_line(text, f"var_files = {_toml(files)}")


def _with_variables(text: str, variables: Mapping[str, str]) -> str:
    """Add variables in the form that the table has: inline, a subtable, or dotted keys."""
    assignments = _assignments(variables)
    if found := re.search(r"(?m)^[ \t]*variables\s*=\s*\{", text):
        rest = text[found.end() :].lstrip(" ")
        separator = " " if rest.startswith("}") else ", "
        return f"{text[: found.end()]} {', '.join(assignments)}{separator}{rest}"
    if found := re.search(r"(?m)^[ \t]*\[root\.variables\].*", text):
        return "\n".join([text[: found.end()], *assignments]) + text[found.end() :]
    if re.search(r"(?m)^[ \t]*variables\.", text):
        return _with_line(text, "\n".join(f"variables.{assignment}" for assignment in assignments))
    return _with_line(text, f"variables = {{ {', '.join(assignments)} }}")


def _with_line(text: str, new: str) -> str:
    """Insert a line after a table's last key. Later comments may be about the next table."""
    lines = text.split("\n")
    last = 0
    for number, line in enumerate(map(str.strip, lines)):
        if re.match(r"\[+\s*(?:root|auth)\b", line):
            break
        if line and not line.startswith("#"):
            last = number
    lines.insert(last + 1, new)
    return "\n".join(lines)


def _parse_table(text: str) -> dict[str, Any]:
    """Parse the text after a [[root]] header. Invalid text gives no values."""
    try:
        return dict(tomllib.loads(f"[[root]]{text}")["root"][0])
    except tomllib.TOMLDecodeError:
        return {}


def _assignments(variables: Mapping[str, str]) -> list[str]:
    return [
        f"{name if name.isascii() else _toml(name)} = {_toml(value)}"
        for name, value in variables.items()
    ]


def _toml(value: str | list[str]) -> str:
    """Return a value in TOML, which writes strings and lists as JSON does."""
    return msgspec.json.format(msgspec.json.encode(value), indent=0).decode()
