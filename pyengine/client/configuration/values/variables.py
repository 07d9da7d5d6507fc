"""Find the assignments of each root variable, as text. Nothing is evaluated.

`fingerprints` hashes these texts, and `evaluation` computes values from them. The form of a text
tells where the assignment comes from, because Terraform parses each source differently:

    raw "eu-west-1"       TF_VAR_region, -var or a prompt; nothing is escaped
    json "eu-west-1"      a variable file in JSON syntax
    region="eu-west-1"    a variable file in native syntax
"""

import hashlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from pyengine.client.configuration.syntax.arguments import to_native
from pyengine.client.configuration.syntax.directory import stamp
from pyengine.client.configuration.syntax.items import UnreadableError
from pyengine.client.configuration.syntax.json_syntax import JsonFile
from pyengine.client.configuration.syntax.native_syntax import NativeFile
from pyengine.hcl.quoting import quoted

_decode: Final = msgspec.json.Decoder(float_hook=msgspec.Raw).decode  # a number keeps its text


class Variables:
    """The assignments in the environment, the variable files and the flags of one root module."""

    def __init__(
        self, directory: Path, flags: Sequence[str], *, with_environment: bool = True
    ) -> None:
        """Read all assignments. `flags` has Terraform's flags in the form -name=value."""
        self._directory = directory
        # The assignments of each variable in Terraform's order, so the last one wins.
        self.texts: dict[str, list[bytes]] = {}
        # The names of the variables that each file sets.
        self.files: dict[Path, list[str]] = {}
        # The files that kl cannot read, each with "NAME" or "NAME:LINE" for a message.
        self.unreadable: dict[Path, str] = {}
        # The names of the variables that -var sets.
        self.flagged: set[str] = set()
        # For each file, a name that is the same in every checkout, and the hash of its content.
        self.file_digests: list[tuple[bytes, bytes]] = []
        # The names and texts that each readable file assigns, by the hash of its content.
        self.assignments: dict[bytes, list[tuple[str, bytes]]] = {}
        # The result of `stamp` for each file, from before it was read.
        self._stamps: dict[Path, object] = {}

        for name, value in os.environ.items():
            if with_environment and name.startswith("TF_VAR_"):
                self.assign(name.removeprefix("TF_VAR_"), value)
        for path in self._automatic_files():
            self._read(path, path.name)
        for flag in flags:
            option, _, argument = flag.partition("=")
            if option == "-var":
                name, _, value = argument.partition("=")
                self.assign(name, value)
                self.flagged.add(name)
            elif option == "-var-file":
                label = Path(argument).name if argument.startswith("/") else argument
                self._read(directory / argument, label)

    def assign(self, name: str, value: str) -> None:
        """Add an assignment from the environment, a flag or a prompt. It overrides earlier ones."""
        self.texts.setdefault(name, []).append(b'raw "%s"' % os.fsencode(value))

    def is_given(self, name: str) -> bool:
        """Return whether a variable has its value from the environment, a flag or a prompt."""
        return name in self.texts and self.texts[name][-1].startswith(b'raw "')

    def was_edited(self) -> bool:
        """Return whether a file was saved, added or removed since it was read."""
        paths = [*self._stamps, *self._automatic_files()]
        return any(stamp(path) != self._stamps.get(path) for path in paths)

    def _automatic_files(self) -> list[Path]:
        """Return the variable files that Terraform loads without a flag, in its order."""
        names = sorted(entry.name for entry in os.scandir(self._directory))
        first = [name for name in names if name in ("terraform.tfvars", "terraform.tfvars.json")]
        later = [name for name in names if name.endswith((".auto.tfvars", ".auto.tfvars.json"))]
        return [self._directory / name for name in first + later]

    def _read(self, path: Path, label: str) -> None:
        """Add the assignments of a variable file. `label` is its name in `file_digests`."""
        self._stamps[path] = stamp(path)
        if not path.is_file():  # reading a pipe would take its content from Terraform
            self.unreadable[path.resolve()] = path.name
            return

        source = path.read_bytes()
        digest = hashlib.sha256(source).digest()
        self.file_digests.append((os.fsencode(label), digest))
        try:
            if path.suffix == ".json":
                found = [
                    (entry.name, b"json " + entry.json) for entry in JsonFile(source).elements(())
                ]
            else:
                found = [(entry.name, entry.text()) for entry in NativeFile(source).elements()]
        except UnreadableError as exc:
            line = source.count(b"\n", 0, exc.offset) + 1
            self.unreadable[path.resolve()] = f"{path.name}:{line}"
            return

        self.files[path.resolve()] = [name for name, _ in found]
        self.assignments[digest] = found
        for name, text in found:
            self.texts.setdefault(name, []).append(text)


def expression_in_file(text: str) -> str:
    """Return the expression in the text of a variable file's assignment, in native syntax."""
    if text.startswith("json "):
        return to_native(_decode(text.removeprefix("json ")), quoted)
    return text.partition("=")[2].strip()
