"""A squash is found although other merges have edited its file, and a similar commit is not."""

import pytest

from pyengine.client.git.history import Branch
from pyengine.client.git.replay import Replays
from pyengine.client.git.work_tree import read_work_tree
from tests.support.teams.branches import shell

pytestmark = pytest.mark.variant


def commit(top, text):
    (top / "t ä.yml").write_bytes(text.replace("|", "\n").encode())
    shell(top, "commit edit")


def applied_branch(top, base, applied):
    """Return the record of a run from a branch, and go back to main."""
    shell(top, "git init -qb main")
    commit(top, base)
    shell(top, "git checkout -qb topic")
    commit(top, applied)
    tree = read_work_tree(top)
    branch = Branch(tree.merge_base, frozenset(tree.committed_edits(tree.merge_base).values()))
    shell(top, "git checkout -q main")
    return branch


def is_merged(top, branch):
    return branch in Replays().find_merged(read_work_tree(top), [branch], set)


# The base, the applied file, and the file after each commit of main. A bar ends a line.
MERGED = {
    "other line": ("a: 1|b: 1|", "a: 1|b: 2|", "a: 2|b: 1|", "a: 2|b: 2|"),
    "same place, after": ("a|", "a|x|", "a|y|", "a|y|x|"),
    "same place, before": ("a|", "a|x|", "a|y|", "a|x|y|"),
    "first line": ("a|", "x|a|", "y|a|", "y|x|a|"),
    "entries with equal lines": ("a:| r|", "a:| r|x:| r|", "a:| r|y:| r|", "a:| r|y:| r|x:| r|"),
    "removal": ("a|b|c|", "a|b|", "y|a|b|c|", "y|a|b|"),
    "two hunks": ("a|b|c|d|", "x|a|b|c|", "a|b|y|c|d|", "x|a|b|y|c|"),
    "removed again": ("a|", "a|x|", "y|a|", "y|a|x|", "y|a|"),
    "no final newline": ("a|b", "a|c", "y|a|b", "y|a|c"),
    "CRLF": ("a\r|", "a\r|x\r|", "y\r|a\r|", "y\r|a\r|x\r|"),
    "like a patch": ("a|", "a|++ x|@@ -1 +1 @@|", "-- y|a|", "-- y|a|++ x|@@ -1 +1 @@|"),
}
UNMERGED = {
    "other team": ("a:|- p|b:|", "a:|- p|- x|b:|", "#|a:|- p|b:|", "#|a:|- p|b:|- x|"),
    "new team": ("a:|- p|", "a:|- p|- x|", "a:|- p|b:|- q|", "a:|- p|b:|- q|- x|"),
    "amended": ("a|", "a|x|", "y|a|", "y|a|z|"),
    "half": ("a|b|", "x|a|b|z|", "a|y|b|", "x|a|y|b|"),
}


@pytest.mark.parametrize("name", MERGED | UNMERGED)
def test_a_commit_is_replayed_on_the_base(tmp_path, name):
    base, applied, *later = (MERGED | UNMERGED)[name]
    branch = applied_branch(tmp_path, base, applied)
    for text in later:
        commit(tmp_path, text)
    assert is_merged(tmp_path, branch) == (name in MERGED)


def test_a_branch_that_has_merged_main_has_its_squashes(tmp_path):
    branch = applied_branch(tmp_path, "a|", "a|x|")
    shell(tmp_path, "git checkout -qb mine; touch other; commit mine; git checkout -q main")
    commit(tmp_path, "y|a|")
    commit(tmp_path, "y|a|x|")
    shell(tmp_path, "git checkout -q mine")
    assert not is_merged(tmp_path, branch)
    shell(tmp_path, "git merge -q --no-edit main")
    assert is_merged(tmp_path, branch)
