"""Find out which commits and which edits (work_tree.py) the history of a checkout has.

A plan can concern the objects of hundreds of runs, so each function asks git about all at once.
"""

import os
import re
from collections import defaultdict
from collections.abc import Collection, Generator, Iterable
from contextlib import closing
from datetime import datetime
from pathlib import Path
from typing import Final, NamedTuple

from pyengine.client.git.command import fields, output, words
from pyengine.client.git.work_tree import RAW, WorkTree, hash_edit, new_blob

_COMMIT: Final = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


class Branch(NamedTuple):
    """Some edits, and the commit on which they were made."""

    base: str
    edits: frozenset[str]


def find_contained(tree: WorkTree, commits: Iterable[str]) -> set[str]:
    """Return those commits that the checkout's history has. They come from other users."""
    wanted = set(filter(_COMMIT.fullmatch, commits))
    if wanted <= {tree.commit}:
        return wanted
    # Without --missing, a partial clone would try to fetch each unknown commit.
    lookup = ("rev-list", "--no-walk", "--ignore-missing", "--missing=allow-any", "--stdin")
    known = wanted.intersection(words(tree.top, *lookup, lines=map(str.encode, wanted)))
    revisions = [*map(str.encode, known), f"^{tree.commit}".encode()]
    return known.difference(words(tree.top, "rev-list", "--stdin", lines=revisions))


def find_newest(tree: WorkTree, commits: Collection[str]) -> str | None:
    """Return the one of some commits that contains all the others, if there is one."""
    found = list(set(commits))
    if len(found) > 1:
        found = words(tree.top, "merge-base", "--independent", *found)
    return found[0] if len(found) == 1 else None


def first_parents(tree: WorkTree, limit: int) -> list[str]:
    """Return the checked-out commit, its first parent, and so on."""
    return words(tree.top, "rev-list", "--first-parent", f"--max-count={limit}", tree.commit, "--")


def find_unmerged(tree: WorkTree, branches: Collection[Branch]) -> dict[Branch, set[str]]:
    """Return the edits that the history lacks, for each branch with any. It must have their bases.

    Only commits after a branch's base count, since a hotfix may restore an earlier content. A merge
    usually follows soon after the base, so the search starts there, and ends when all are found.
    """
    unseen = {branch: set(branch.edits) for branch in branches if branch.edits}
    if not unseen:
        return {}
    by_base = defaultdict(list)
    for branch in unseen:
        by_base[branch.base].append(branch)
    oldest = words(tree.top, "merge-base", "--octopus", *by_base)

    # For each edit, the branches that wait for it. They start to wait when their base has passed.
    waiting: defaultdict[str, list[Branch]] = defaultdict(list)
    with closing(_read_commits(tree, oldest)) as commits:
        for commit, edits in commits:
            for edit in edits:
                for branch in waiting.pop(edit, ()):
                    unseen[branch].remove(edit)
                    if not unseen[branch]:
                        del unseen[branch]
            if not unseen:
                break
            for branch in by_base.get(commit, ()):
                for edit in branch.edits:
                    waiting[edit].append(branch)
    return unseen


def has_had_line(directory: Path, pattern: str, files: Iterable[str]) -> bool:
    """Return whether a line has ever matched a POSIX pattern, in some files of one directory."""
    search = ("log", "--full-history", "--max-count=1", "--format=%H", f"-G{pattern}", "HEAD", "--")
    return bool(words(directory, *search, *(f":(glob){name}" for name in files)))


def merged_commits(tree: WorkTree, limit: int) -> list[str]:
    """Return the first-parent commits of the branch that the checked-out commit merges, if any."""
    branch = f"{tree.commit}^1..{tree.commit}^2"
    return words(tree.top, "rev-list", "--first-parent", f"--max-count={limit}", branch, "--")


def find_newer_target(tree: WorkTree) -> str | None:
    """Return the last commit of the target branch, unless the checkout contains it."""
    found = words(tree.top, "rev-parse", "--verify", tree.target) if tree.target else []
    return found[0] if found and found[0] != tree.merge_base else None


def may_be_behind(tree: WorkTree, moment: datetime) -> bool:
    """Return whether a pull may bring commits: git has some, or has not fetched since a moment."""
    for ref in filter(None, (tree.target, "@{upstream}")):
        if words(tree.top, "rev-list", "--max-count=1", f"{tree.commit}..{ref}", "--"):
            return True
    if not output(tree.top, "remote"):
        return False
    # A clone writes the second file, and every later fetch the first.
    printed = output(tree.top, "rev-parse", "--git-path", "FETCH_HEAD", "--git-path", "packed-refs")
    for name in os.fsdecode(printed or b"").splitlines():
        if (record := tree.top / name).exists():
            return record.stat().st_mtime < moment.timestamp()
    return True


def first_commits(tree: WorkTree) -> list[str]:
    """Return the commits without a parent. A shallow clone does not know them."""
    return [] if tree.is_shallow else words(tree.top, "rev-list", "--max-parents=0", tree.commit)


def _read_commits(tree: WorkTree, start: list[str]) -> Generator[tuple[str, list[str]], None, None]:
    """Yield the commits in `start`, and then each later one with its edits, after its parents.

    The edits of a merge are the files that differ from both parents.
    """
    for commit in start:
        yield commit, []

    order = ("--reverse", "--date-order", tree.commit, "--not", *start, "--")
    log = ("log", "--format=%H", "--no-show-signature", "-c", *RAW, *order)
    commit, edits = "", list[str]()
    with closing(fields(tree.top, *log)) as printed:
        for field in map(bytes.strip, printed):
            if field.startswith(b":"):
                edits.append(hash_edit(new_blob(field), next(printed)))
            elif field:
                yield commit, edits
                commit, edits = field.decode(), []
    yield commit, edits
