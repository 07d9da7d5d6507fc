"""A *shadow* of the file system, in which only the root module's configuration files differ.

The root module and all its ancestors are directories, and every other entry is a symbolic link. So
each relative path leads to the real file, however it was computed.
"""

import os
import shutil
from collections.abc import Iterable
from pathlib import Path


class ShadowTree:
    """The shadow of one root module. `top` stands for /, and `root` for the module."""

    def __init__(self, real: Path, top: Path, own: Iterable[str]) -> None:
        """Link everything but the root module's files in `own`, which the caller writes."""
        self.top, self.root = top, top / real.relative_to(real.anchor)
        self.unlisted: list[Path] = []  # ancestors whose entries this user cannot see
        self._real = real
        # For each real directory, the names that are not links in its copy. In an ancestor, that is
        # the next directory on the way to the root module.
        self._own = {real: set(own)} | {
            path.parent: {path.name} for path in (real, *real.parents)[:-1]
        }
        self.root.mkdir(parents=True)
        for directory, names in self._own.items():
            copy = self.copy_of(directory)
            try:
                entries = list(os.scandir(directory))
            except PermissionError:
                self.unlisted.append(directory)
                continue
            for entry in entries:
                if entry.name not in names and entry.path != str(top.parent):
                    (copy / entry.name).symlink_to(entry.path)

    def seal(self) -> None:
        """Mark the root's present files as the caller's, so that `synchronize` leaves them."""
        self._own[self._real] |= {
            entry.name for entry in os.scandir(self.root) if not entry.is_symlink()
        }

    def synchronize(self) -> bool:
        """Move the files that a plan wrote to the real directories, and link new real files.

        Returns whether the two differed inside the repository. Nothing real is ever deleted.
        """
        differed = False
        repository = next((path for path in self._own if (path / ".git").exists()), self._real)
        for directory, own in self._own.items():
            copy = self.copy_of(directory)
            for entry in list(os.scandir(copy)):
                if entry.name not in own and not entry.is_symlink():
                    _move(Path(entry.path), directory / entry.name)
                    differed = True
            if directory.is_relative_to(repository) and directory not in self.unlisted:
                known = {entry.name for entry in os.scandir(copy)}
                for path in directory.iterdir():
                    if path.name not in known and path != self.top.parent:
                        (copy / path.name).symlink_to(path)
                        differed = True
        return differed

    def difference_at(self, text: str) -> str | None:
        """Return how a relative path differs in the shadow, or None if it does not.

        It is "cut" for one of the caller's files, the root module or an ancestor. It is "linked"
        for a real directory that is a symbolic link in the shadow.
        """
        if not text or text.startswith("/") or "\0" in text:
            return None
        path = Path(os.path.normpath(self._real / text))
        if path in self._own or path.name in self._own.get(path.parent, ()):
            return "cut"
        is_linked = path.parent in self._own and os.path.isdir(path)  # noqa: PTH112 - never raises
        return "linked" if is_linked and not path.is_symlink() else None

    def copy_of(self, directory: Path) -> Path:
        """Return the place of a real, absolute path in the shadow."""
        return self.top / directory.relative_to(directory.anchor)


def _move(written: Path, real: Path) -> None:
    """Move a new file or directory to its real place, and leave a link to it."""
    if written.is_dir():
        shutil.copytree(written, real, symlinks=True, dirs_exist_ok=True)
        shutil.rmtree(written)
    else:
        shutil.move(written, real)
    written.symlink_to(real)
