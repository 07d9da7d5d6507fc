"""Query the git checkout, which is never changed.

kl records the commit of each apply, and warns if a later plan comes from a checkout that lacks it.
It also looks up deleted files and unmerged edits here.

git is optional. If it is missing or fails, the functions return None or False. The exception is
`may_be_unmerged`, whose safe result inside a repository is True.
"""

import hashlib
import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

# A branch with more edited files is not described in the record of an apply.
_MOST_EDITS: Final = 200
# These flags make `git diff` and `git log` list each edited file with the IDs of its blobs.
_RAW: Final = ("--raw", "-z", "--no-abbrev", "--no-renames", "--no-relative")
# The new blob and the path of a file in that format.
_EDIT: Final = re.compile(rb":\d+ \d+ \w+ (\w+) \w+\0([^\0]+)\0")


def current_commit(directory: Path) -> str | None:
    """Return the commit that is checked out."""
    found = _git(directory, "rev-parse", "--verify", "HEAD")
    return found.decode().strip() if found else None


def origin_url(directory: Path) -> str | None:
    """Return the URL of the remote `origin`. It may contain credentials."""
    found = _git(directory, "config", "--get", "remote.origin.url")
    return found.decode(errors="replace").strip() if found else None


def contains(directory: Path, commit: str) -> bool:
    """Return whether a commit is in the history of the checkout."""
    return bool(re.fullmatch(r"[0-9a-f]{7,64}", commit)) and (
        _git(directory, "merge-base", "--is-ancestor", commit, "HEAD") is not None
    )


def describe_branch(directory: Path, commit: str | None) -> dict[str, Any] | None:
    """Describe the edits of a commit that the default branch lacks, for `contains_edits`.

    A squash merge or a rebase gives these edits another commit, and the original one is then in no
    clone. The result has the commit at which the branch began, and a hash of each edited file.
    """
    default = _default_branch(directory) if commit else None
    if not (commit and default):
        return None
    found = _git(directory, "merge-base", "--end-of-options", default, commit)
    if not found:
        return None
    base = found.decode().strip()
    edits = _hash_edits(_git(directory, "diff", *_RAW, base, commit, "--"))
    return {"base": base, "edits": sorted(edits)} if 0 < len(edits) <= _MOST_EDITS else None


def contains_edits(directory: Path, branch: object) -> bool:
    """Return whether the checkout's history has all edits in a result of `describe_branch`.

    Only commits after the branch's base count, since a hotfix may restore an earlier content.
    """
    match branch:
        case {"base": str(base), "edits": list(edits)} if edits and contains(directory, base):
            later = _git(directory, "log", "--format=", *_RAW, f"{base}..HEAD", "--")
            return _hash_edits(later).issuperset(map(str, edits))
    return False


def may_be_unmerged(directory: Path, patterns: Sequence[str]) -> bool:
    """Return whether the files that match some pathspecs may differ from the default branch.

    Without a repository, or before its first commit, there is no branch to merge into.
    """
    if not any((ancestor / ".git").exists() for ancestor in (directory, *directory.parents)):
        return False
    if _git(directory, "rev-list", "-1", "--all") == b"":
        return False
    default = _default_branch(directory)
    if default is None:
        return True
    edited = _git(directory, "diff", "--name-only", "--no-relative", default, "--", *patterns)
    untracked = _git(directory, "ls-files", "--others", "--exclude-standard", "--", *patterns)
    return edited != b"" or untracked != b""  # None: git has failed


def commit_in(clone: Path, name: str) -> str | None:
    """Return the commit that a name means in a clone, and never in a repository around it."""
    found = _git(clone, "--git-dir=.git", "rev-parse", "--verify", f"{name}^{{commit}}")
    return found.decode().strip() if found else None


def ignores(path: Path) -> bool:
    """Return whether a file is untracked, and matches an ignore rule."""
    return _git(path.parent, "check-ignore", "--quiet", "--", path.name) is not None


def last_content(path: Path) -> bytes | None:
    """Return the last content of a deleted file, whether or not its deletion is committed."""
    printed = _git(path.parent, "rev-list", "-1", "HEAD", "--", path.name) or b""
    last = printed.decode().strip()
    if not last:
        return None
    # If the last commit that touched the file deleted it, its parent has the content.
    for commit in (last, f"{last}^"):
        if (content := _git(path.parent, "show", f"{commit}:./{path.name}")) is not None:
            return content
    return None


def _default_branch(directory: Path) -> str | None:
    """Return the branch that others merge into. A local one counts only without a remote."""
    prefix = "refs/remotes/origin" if _git(directory, "remote") else "refs/heads"
    for name in ("HEAD", "main", "master"):
        if _git(directory, "rev-parse", "--verify", f"{prefix}/{name}"):
            return f"{prefix}/{name}"
    return None


def _hash_edits(raw: bytes | None) -> set[str]:
    """Return a hash of the path and the new content of each file in git's raw format."""
    edits = _EDIT.findall(raw or b"")
    return {hashlib.sha256(blob + path).hexdigest()[:16] for blob, path in edits}


def _git(directory: Path, *args: str) -> bytes | None:
    """Return the output of a git command, or None if git is missing or fails."""
    binary = shutil.which("git")
    if binary is None:
        return None
    done = subprocess.run(
        [binary, "-C", directory, *args], check=False, capture_output=True, stdin=subprocess.DEVNULL
    )
    return None if done.returncode else done.stdout
