"""State files in a directory tree, as Terraform's local backend writes them."""

import os
from collections.abc import Iterator
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from cli.migration.store import IGNORED, STATE_FILE, Revision, split_name, state_name
from pyengine.errors import KilolockError


class Directory:
    """A `Store` whose keys are relative paths. A file has one revision."""

    def __init__(self, root: Path) -> None:
        self._root = root.resolve()

    def find(self) -> Iterator[tuple[str, str]]:
        for path in _walk(self._root) if self._root.exists() else ():
            key = path.relative_to(self._root).as_posix()
            yield state_name(key), key

    def key_for(self, name: str) -> str:
        directory, workspace = split_name(name)
        return directory + (f"{STATE_FILE}.d/{workspace}/" if workspace else "") + STATE_FILE

    def location(self, key: str) -> str:
        return str(self._root / key)

    def lock(self, key: str) -> str | None:
        path = self._root / key
        info = path.with_name(f".{path.name.removeprefix('.')}.lock.info")
        return str(info) if info.exists() else None

    def revisions(self, key: str) -> list[Revision]:
        path = self._root / key
        if not os.path.lexists(path):
            return []
        if not path.is_file():
            raise KilolockError("migration_failed", "not a regular file")
        modified = datetime.fromtimestamp(path.stat().st_mtime, UTC)
        return [Revision(sha256(path.read_bytes()).hexdigest(), modified)]

    def read(self, key: str, revision: Revision) -> bytes:
        content = (self._root / key).read_bytes()
        if sha256(content).hexdigest() != revision.id:
            raise KilolockError("migration_failed", "the file has just changed; try again")
        return content

    def write(self, key: str, document: bytes, replaces: Revision | None) -> None:
        path = (self._root / key).resolve()
        if not path.is_relative_to(self._root):
            raise KilolockError("migration_failed", f"{path} is outside the destination")
        path.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=path.parent) as scratch:
            new = Path(scratch, "new")
            with new.open("wb") as file:
                file.write(document)
                file.flush()
                os.fsync(file)
            new.chmod(0o600)
            if self.revisions(key) != ([replaces] if replaces else []):
                raise KilolockError("migration_failed", "the file has just changed; try again")
            new.replace(path)


def _walk(directory: Path) -> Iterator[Path]:
    """Unlike rglob, fail on an unreadable directory: it may contain states."""
    for path in directory.iterdir():
        if path.name in IGNORED:
            continue
        if path.is_dir() and not path.is_symlink():
            yield from _walk(path)
        elif path.suffix == ".tfstate":
            yield path
