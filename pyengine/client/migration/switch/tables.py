"""Write the [[root]] tables of a switch to .kl.toml, and add variables to existing ones.

A table tells kl the address and the variables of one state of a root module. The user's comments
and formatting must survive, so tomlkit edits the existing tables.
"""

import json
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import tomlkit
from tomlkit import items

from pyengine.client.migration.switch.files import TextFile
from pyengine.settings.project_file import DeclaredRoot, read_declared_roots
from pyengine.settings.values import invalid
from pyengine.text.textfile import decode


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

    def text(self, top: Path) -> str:
        """Return a new table for the .kl.toml in the directory `top`."""
        lines = ["[[root]]", f"directory = {_toml(self.directory.relative_to(top).as_posix())}"]
        if self.address:
            lines += [f"name = {_toml(self.name)}", f"address = {_toml(self.address)}"]
            # Another data directory would change path.module in downloaded modules.
            lines.append('data_dir = ".terraform"')
        if self.var_files:
            lines.append(f"var_files = {_toml(self.var_files)}")
        if self.variables:
            lines.append(f"variables = {_inline(self.variables)}")
        if self.possible_files:
            files = _toml(self.possible_files)
            lines.append(f"# Add to var_files if this root module uses them: {files}")
        if self.is_empty:
            lines.insert(0, "This state is empty. An apply would create it.")
            lines = [f"# {line}" for line in lines]
        return "\n".join([*lines, ""])

    def complete(self, table: Any) -> None:  # noqa: ANN401 - an item of tomlkit
        """Add the new variable files and variables to the parsed form of the existing table."""
        if "var_files" in table:
            _rearrange(table["var_files"], self.var_files)
        elif self.var_files:
            _set(table, "var_files", self.var_files)

        old = table.get("variables", tomlkit.inline_table())
        added = {name: value for name, value in self.variables.items() if name not in old}
        if added and isinstance(old, items.InlineTable):
            _set(table, "variables", tomlkit.value(_inline({**old, **added})))
        else:
            for name, value in added.items():
                _set(old, name, value)


def write_tables(file: TextFile, tables: Sequence[Table]) -> None:
    """Add the changed tables to the edits of a .kl.toml. Raises `invalid_configuration`."""
    old = decode(file.source, str(file.path))
    text = old.replace("\r\n", "\n")
    if text and not text.endswith("\n"):
        text += "\n"

    for table in tables:
        if table.existing:
            document: Any = tomlkit.parse(text)
            position = read_declared_roots(table.existing.file).index(table.existing)
            table.complete(document["root"][position])
            text = tomlkit.dumps(document)
        else:
            text += ("\n" if text else "") + table.text(file.path.parent)
    try:
        tomllib.loads(text)
    except tomllib.TOMLDecodeError as exc:
        raise invalid(f"{file.path}: cannot append a [[root]]: {exc}") from exc

    if "\r\n" in old:
        text = text.replace("\n", "\r\n")
    file.edits.append((0, len(file.source), text.encode(json.detect_encoding(file.source))))


def _set(table: Any, key: str, value: object) -> None:  # noqa: ANN401 - an item of tomlkit
    """Set a key above a table's last comments, which may be a table that is commented out."""
    body = table.value.body if isinstance(table, items.Table) else []
    trailing = []
    while body and isinstance(body[-1][1], items.Comment | items.Whitespace):
        trailing.append(body.pop())
    table[key] = value
    body += reversed(trailing)


def _rearrange(array: list[str], names: Sequence[str]) -> None:
    """Give an array new contents. The elements that stay in place keep their comments."""
    for position, name in enumerate(names):
        if position == len(array) or array[position] != name:
            array.insert(position, name)
    while len(array) > len(names):
        array.pop()


def _inline(variables: Mapping[str, object]) -> str:
    table = tomlkit.inline_table()
    table.update(variables)
    return f"{{ {table.as_string()[1:-1].strip()} }}"


def _toml(value: str | list[str]) -> str:
    return tomlkit.item(value).as_string()
