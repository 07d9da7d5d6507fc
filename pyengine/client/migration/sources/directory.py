"""Read and write state files in a directory tree for `kl migrate`.

`store.Store` documents the public methods. The tree may have the files of Terraform's local
backend, or be a downloaded gcs or azurerm bucket. The workspace prod of `app` is then:

- local: app/terraform.tfstate.d/prod/terraform.tfstate
- gcs: app/prod.tfstate, beside app/default.tfstate
- azurerm: app.tfstateenv:prod
"""

import os
import posixpath
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from hashlib import file_digest, sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from pyengine.client.migration.sources.kinds import GITLAB, S3, TFE, kind_at
from pyengine.client.migration.sources.store import (
    CACHES,
    START_BYTES,
    ListedFile,
    Presence,
    Revision,
    UnusableError,
    family_of,
    gone,
    has_state_content,
    is_backup,
    split_name,
    state_name,
)
from pyengine.client.terraform.backend import STATE_FILE
from pyengine.errors import KilolockError

_STATE_BACKUP: Final = re.compile(r".*\.tfstate(\.\d+)?\.backup")
_GCS_DEFAULT: Final = "default.tfstate"  # the gcs backend's object for the default workspace
_ERRORED: Final = (
    "Terraform could not save this state, so it may be newer than the one in its backend;"
    " upload it with terraform state push and delete the file, or -exclude it"
)


class Directory:
    """A `Store` whose keys are relative paths. A file has one revision, with its SHA-256 as ID."""

    def __init__(self, root: Path) -> None:
        self._root = root.resolve()
        self.url = str(self._root)

    def find(self, origins: Collection[str]) -> Iterator[ListedFile]:
        if self._root.exists():
            yield from self._walk(self._root, set())
        for path in map(Path, origins):
            if path.is_relative_to(self._root) and not os.path.lexists(path):
                key = path.relative_to(self._root).as_posix()
                yield ListedFile(
                    key, state_name(key), is_known_state=True, presence=Presence.UNLISTED
                )

    def read_start(self, key: str) -> bytes:
        path = self._root / key
        if not path.is_file():  # opening a pipe would block
            return b""
        with path.open("rb") as file:
            return file.read(START_BYTES)

    def is_listed_as(self, key: str, revision_id: str) -> bool:
        return [revision.id for revision in self.revisions(key)] == [revision_id]

    def listed_lock(self, key: str) -> str | None:
        return self.lock(key)

    def listed_revisions(self, key: str) -> list[Revision]:
        return self.revisions(key)

    def keys_for(
        self,
        name: str,
        siblings: Sequence[ListedFile],  # noqa: ARG002
        origins: Mapping[str, str],
    ) -> list[str]:
        if key := _imported_key(name, origins):
            return [key]
        directory, workspace = split_name(name)
        return [directory + (f"{STATE_FILE}.d/{workspace}/" if workspace else "") + STATE_FILE]

    def location(self, key: str) -> str:
        return str(self._root / key)

    def lock(self, key: str) -> str | None:
        path = self._root / key
        info = path.with_name(f".{path.name.removeprefix('.')}.lock.info")
        return str(info) if info.exists() else None

    def locked_at(self, key: str) -> datetime | None:
        lock = self.lock(key)
        return datetime.fromtimestamp(Path(lock).stat().st_mtime, UTC) if lock else None

    def is_current(self, key: str, revision_id: str) -> bool:
        revisions = self.revisions(key)
        if not revisions:
            raise gone(self.location(key))
        return revisions[0].id == revision_id

    def revisions(self, key: str) -> list[Revision]:
        path = self._root / key
        if not os.path.lexists(path):
            return []
        if not path.is_file():
            raise UnusableError("not a regular file")
        status = path.stat()
        with path.open("rb") as file:
            digest = file_digest(file, sha256).hexdigest()
        modified = datetime.fromtimestamp(status.st_mtime, UTC)
        return [Revision(digest, modified, size=status.st_size)]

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

    def repair(self, key: str, revision: Revision, *, dry_run: bool) -> bool:  # noqa: ARG002
        return False  # the local backend keeps no digest

    def _is_data_directory(self, key: str) -> bool:
        """Return whether a directory has the backend record that `terraform init` writes."""
        start = self.read_start(f"{key}/{STATE_FILE}")
        return b'"backend"' in start and not has_state_content(start)

    def _has_namesake(self, directory: Path) -> bool:
        """Return whether a file other than default.tfstate gets a directory's name as a state."""
        return (directory / STATE_FILE).exists() or Path(f"{directory}.tfstate").exists()

    def _walk(self, directory: Path, linked: set[Path], problem: str = "") -> Iterator[ListedFile]:
        """Yield the entries below a directory. An unreadable one fails, since it may have states.

        A link that leaves the tree is followed only to report the states behind it, with `problem`
        as the message. `linked` has the targets that were followed, to avoid cycles.
        """
        names = sorted(os.listdir(directory))  # noqa: PTH208
        present = set(names)
        for file in names:
            path = directory / file
            key = path.relative_to(self._root).as_posix()
            name = state_name(key)
            if file in CACHES or (file.startswith(".terraform") and self._is_data_directory(key)):
                yield ListedFile(key, name, ignored_as="cache")
            elif path.is_dir() and not path.is_symlink():
                yield from self._walk(path, linked, problem)
            elif path.is_dir():
                yield ListedFile(key, name, ignored_as="link")
                target = path.resolve()
                if not any(map(target.is_relative_to, (self._root, *linked))):
                    linked.add(target)
                    advice = f"it is behind a symbolic link; import {target}, or -exclude it"
                    yield from self._walk(path, linked, advice)
            elif problem and path.resolve().is_relative_to(self._root):
                continue  # the link leads above the source, where this file has its own entry
            elif _STATE_BACKUP.fullmatch(file) or is_backup(file, present):
                yield ListedFile(key, name, ignored_as="backup")
            elif file == "errored.tfstate":
                yield ListedFile(key, name, problem=_ERRORED)
            elif file == _GCS_DEFAULT and not self._has_namesake(directory):
                short = state_name(key.removesuffix(file) + STATE_FILE)
                yield ListedFile(key, short, is_known_state=True, problem=problem)
            else:
                yield ListedFile(
                    key, name, is_known_state=file.endswith(".tfstate"), problem=problem
                )


def _imported_key(name: str, origins: Mapping[str, str]) -> str | None:
    """Return a key with the file name that a state was imported from, if that name matters.

    The file may have been a gcs or azurerm object or its copy, whose backend reads no other name.
    The directories come from the state's name, so that -prefix applies as usual.
    """
    workspace = split_name(name)[1]
    origin = origins.get(workspace) or _new_azure_workspace(workspace, origins)
    if workspace and any(sibling.startswith("gs://") for sibling in origins.values()):
        return f"{family_of(name)}{workspace}.tfstate"
    if not origin or kind_at(origin) in (S3, TFE, GITLAB):
        return None

    path = Path(origin)
    directory = family_of(name)
    parent, last = posixpath.split(directory.rstrip("/"))
    # app/default.tfstate is the state `app`, or `app/default` if another file has taken that name.
    is_named_after_file = last == "default" and path.parent.name != "default"
    if path.name == _GCS_DEFAULT and not workspace and not is_named_after_file:
        return directory + path.name

    # Choose the key from which an import would derive this state's name again.
    for key in (directory + path.name, posixpath.join(parent, path.name)):
        if split_name(state_name(key)) == (directory, workspace):
            return key
    return None


def _new_azure_workspace(workspace: str, origins: Mapping[str, str]) -> str:
    """Return where azurerm would keep a workspace, or "" if no sibling shows that backend."""
    for sibling, origin in origins.items():
        if origin.endswith(f".tfstateenv:{sibling}"):
            default = origin.removesuffix(f"env:{sibling}")
            return f"{default}env:{workspace}" if workspace else default
    return ""
