"""What a migration needs from another backend, and how its files map to state names."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Final, Protocol

STATE_FILE: Final = "terraform.tfstate"
_LOCAL_WORKSPACE: Final = re.compile(r"(.*/|)terraform\.tfstate\.d/([^/]+)/terraform\.tfstate")
_WORKSPACE: Final = re.compile(r"(.*[^/])@(?!\.\.?\Z|default\Z)([^/@]+)")
IGNORED: Final = frozenset({".terraform", ".terragrunt-cache", ".git", "errored.tfstate"})


@dataclass(frozen=True, slots=True)
class Revision:
    """One version of a file. `id` changes whenever the content does."""

    id: str
    written_at: datetime


class Store(Protocol):
    """A bucket or a directory tree. Methods block, and raise KilolockError or OSError."""

    def find(self) -> Iterator[tuple[str, str]]:
        """Yield the state name and the key of each state file."""
        ...

    def key_for(self, name: str) -> str:
        """Return the key for a state that has no file yet."""
        ...

    def location(self, key: str) -> str:
        """Return the URL or absolute path of a key."""
        ...

    def lock(self, key: str) -> str | None:
        """Return where Terraform's lock of a key is, if it is locked."""
        ...

    def revisions(self, key: str) -> list[Revision]:
        """Return the versions of a key, oldest first; none if it is absent or deleted."""
        ...

    def read(self, key: str, revision: Revision) -> bytes:
        """Return the content of exactly this version."""
        ...

    def write(self, key: str, document: bytes, replaces: Revision | None) -> None:
        """Write a file atomically. Fails if its current version is not `replaces`."""
        ...


def state_name(path: str, workspace: str = "") -> str:
    """Return `app` for app.tfstate and app/terraform.tfstate, or `app@prod` for a workspace."""
    if not workspace and (match := _LOCAL_WORKSPACE.fullmatch(path)):
        path, workspace = match[1] + STATE_FILE, match[2]
    directory, _, file = path.rpartition("/")
    name = directory or "default" if file == STATE_FILE else path.removesuffix(".tfstate")
    return f"{name}@{workspace}" if workspace else name


def split_name(name: str) -> tuple[str, str]:
    """Return the directory of a state, empty or with a final slash, and its workspace."""
    match = _WORKSPACE.fullmatch(name)
    directory, workspace = (match[1], match[2]) if match else (name, "")
    return "" if directory == "default" else f"{directory}/", workspace
