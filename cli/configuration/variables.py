"""Find the assignments of each root variable. Nothing is evaluated."""

import hashlib
import os
from collections.abc import Sequence
from pathlib import Path

from cli.configuration.directory import stamp
from cli.configuration.items import UnreadableError
from cli.configuration.json_syntax import JsonFile
from cli.configuration.syntax import NativeFile


class Variables:
    """The environment, the variable files and the flags, in Terraform's order."""

    def __init__(self, directory: Path, flags: Sequence[str]) -> None:
        """Read all assignments. flags: for Terraform, as -name=value."""
        self._directory = directory
        self.texts: dict[str, list[bytes]] = {}  # by variable
        self.files: dict[Path, list[str]] = {}  # the variables that each one sets
        self.unreadable: dict[Path, str] = {}  # with file and line
        self.flagged: set[str] = set()  # the variables that -var sets
        self.file_digests: list[tuple[bytes, bytes]] = []  # by a name that any checkout has
        self._stamps: dict[Path, object] = {}
        for name, value in os.environ.items():
            if name.startswith("TF_VAR_"):
                self.assign(name.removeprefix("TF_VAR_"), value)
        for path in self._automatic():
            self._read(path, path.name)
        for flag, _, value in (flag.partition("=") for flag in flags):
            if flag == "-var":
                self.assign(*value.partition("=")[::2])
                self.flagged.add(value.partition("=")[0])
            elif flag == "-var-file":
                self._read(directory / value, Path(value).name if value[:1] == "/" else value)

    def assign(self, name: str, value: str) -> None:
        """Note a value that no file gives."""
        self.texts.setdefault(name, []).append(b'raw "%s"' % os.fsencode(value))

    def was_edited(self) -> bool:
        """Return whether a file was saved, added or removed since it was read."""
        paths = [*self._stamps, *self._automatic()]
        return any(stamp(path) != self._stamps.get(path) for path in paths)

    def _automatic(self) -> list[Path]:
        names = sorted(entry.name for entry in os.scandir(self._directory))
        first = [name for name in names if name in ("terraform.tfvars", "terraform.tfvars.json")]
        later = [name for name in names if name.endswith((".auto.tfvars", ".auto.tfvars.json"))]
        return [self._directory / name for name in first + later]

    def _read(self, path: Path, label: str) -> None:
        self._stamps[path] = stamp(path)
        if not path.is_file():  # reading a pipe would take its content from Terraform
            self.unreadable[path.resolve()] = path.name
            return
        source = path.read_bytes()
        self.file_digests.append((os.fsencode(label), hashlib.sha256(source).digest()))
        try:
            if path.suffix == ".json":
                found = [(e.name, b"json " + e.json) for e in JsonFile(source).elements(())]
            else:
                found = [(e.name, e.text()) for e in NativeFile(source).elements()]
        except UnreadableError as exc:
            line = source.count(b"\n", 0, exc.offset) + 1
            self.unreadable[path.resolve()] = f"{path.name}:{line}"
            return
        self.files[path.resolve()] = [name for name, _ in found]
        for name, text in found:
            self.texts.setdefault(name, []).append(text)
