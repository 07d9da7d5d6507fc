"""Query the git checkout. Without git or a repository, functions return None or False."""

import re
import shutil
import subprocess
from pathlib import Path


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


def commit_in(clone: Path, name: str) -> str | None:
    """Return the commit that a name means in a clone, and never in a repository around it."""
    found = _git(clone, "--git-dir=.git", "rev-parse", "--verify", f"{name}^{{commit}}")
    return found.decode().strip() if found else None


def ignores(path: Path) -> bool:
    """Return whether a file is untracked, and matches an ignore rule."""
    return _git(path.parent, "check-ignore", "--quiet", "--", path.name) is not None


def last_content(path: Path) -> bytes | None:
    """Return the last content of a deleted file, whether or not its deletion is committed."""
    last = (_git(path.parent, "rev-list", "-1", "HEAD", "--", path.name) or b"").decode().strip()
    for commit in (last, f"{last}^") if last else ():
        if (content := _git(path.parent, "show", f"{commit}:./{path.name}")) is not None:
            return content
    return None


def _git(directory: Path, *args: str) -> bytes | None:
    binary = shutil.which("git")
    if binary is None:
        return None
    done = subprocess.run(
        [binary, "-C", directory, *args], check=False, capture_output=True, stdin=subprocess.DEVNULL
    )
    return None if done.returncode else done.stdout
