"""Query the git checkout, which is never changed.

This module looks up commits, deleted files and unmerged edits. `work_tree` describes the edits from
which a plan is made, and `history` and `replay` find out whether another checkout has them.
`submodules` finds those that are behind, and `export` writes a copy of a commit.

git is optional. If it is missing or fails, the functions return None or False. The exception is
`may_be_unmerged`, whose safe result inside a repository is True.
"""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from pyengine.client.git.command import output, paths


def current_commit(directory: Path) -> str | None:
    """Return the commit that is checked out."""
    found = output(directory, "rev-parse", "--verify", "HEAD")
    return found.decode().strip() if found else None


def current_tree(directory: Path) -> str | None:
    """Return the ID of all files of the commit that is checked out."""
    found = output(directory, "rev-parse", "--verify", "HEAD^{tree}")
    return found.decode().strip() if found else None


def origin_url(directory: Path) -> str | None:
    """Return the URL of the remote `origin`. It may contain credentials."""
    found = output(directory, "config", "--get", "remote.origin.url")
    return found.decode(errors="replace").strip() if found else None


def may_be_unmerged(directory: Path, patterns: Sequence[str]) -> bool:
    """Return whether the files that match some pathspecs may differ from the default branch.

    Without a repository, or before its first commit, there is no branch to merge into.
    """
    if not any((ancestor / ".git").exists() for ancestor in (directory, *directory.parents)):
        return False
    if output(directory, "rev-list", "-1", "--all") == b"":
        return False
    default = default_branch(directory)
    if default is None:
        return True
    edited = output(directory, "diff", "--name-only", "--no-relative", default, "--", *patterns)
    untracked = output(directory, "ls-files", "--others", "--exclude-standard", "--", *patterns)
    return edited != b"" or untracked != b""  # None: git has failed


def commit_in(clone: Path, name: str) -> str | None:
    """Return the commit that a name means in a clone, and never in a repository around it."""
    found = output(clone, "--git-dir=.git", "rev-parse", "--verify", f"{name}^{{commit}}")
    return found.decode().strip() if found else None


def tree_in(clone: Path) -> str | None:
    """Return the ID of the files that a clone has checked out, whatever was written since."""
    found = output(clone, "--git-dir=.git", "rev-parse", "--verify", "HEAD^{tree}")
    return found.decode().strip() if found else None


def ignores(path: Path) -> bool:
    """Return whether a file is untracked, and matches an ignore rule."""
    return output(path.parent, "check-ignore", "--quiet", "--", path.name) is not None


def list_tracked(directory: Path) -> set[Path]:
    """Return all tracked files of the checkout around a directory."""
    found = paths(directory, "ls-files", "-z", "--", ":/")
    return {Path(os.path.normpath(path)) for path in found}


def tracks(directory: Path, path: Path) -> bool:
    """Return whether the repository around a directory has a file."""
    return bool(output(directory, "--literal-pathspecs", "ls-files", "--", str(path)))


def last_content(path: Path) -> bytes | None:
    """Return the last content of a deleted file, whether or not its deletion is committed."""
    printed = output(path.parent, "rev-list", "-1", "HEAD", "--", path.name) or b""
    last = printed.decode().strip()
    if not last:
        return None
    # If the last commit that touched the file deleted it, its parent has the content.
    for commit in (last, f"{last}^"):
        if (content := output(path.parent, "show", f"{commit}:./{path.name}")) is not None:
            return content
    return None


def committed_text(directory: Path, files: Iterable[Path]) -> str:
    """Return the joined contents that HEAD has for some files. No filter decrypts them."""
    printed = output(directory, "rev-parse", "--show-toplevel")
    if printed is None:
        return ""
    top = Path(os.fsdecode(printed.removesuffix(b"\n")))
    inside = [path for path in map(Path.resolve, files) if path.is_relative_to(top)]
    names = [b"HEAD:" + os.fsencode(path.relative_to(top)) for path in inside]
    # With an empty format, git prints no header for a file that it has.
    return (output(top, "cat-file", "--batch=", lines=names) or b"").decode(errors="replace")


def default_branch(directory: Path) -> str | None:
    """Return the branch that others merge into."""
    return find_shared_branch(directory, "HEAD", "main", "master")


def find_shared_branch(directory: Path, *names: str) -> str | None:
    """Return the first branch that `origin` has. A local one counts only without a remote."""
    prefix = "refs/remotes/origin" if output(directory, "remote") else "refs/heads"
    for name in names:
        if output(directory, "rev-parse", "--verify", f"{prefix}/{name}"):
            return f"{prefix}/{name}"
    return None
