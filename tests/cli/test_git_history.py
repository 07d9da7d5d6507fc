"""Finding a branch's commits and edits in another checkout, and the files that a plan reads."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.input_files import find_inputs
from pyengine.client.git.history import Branch, find_contained, find_unmerged
from pyengine.client.git.work_tree import read_work_tree
from tests.support.teams.branches import shell


@pytest.fixture
def top(tmp_path):
    shell(tmp_path, "git init -qb main; echo 1 >a.tf; commit one; echo 2 >a.tf; commit two")
    return tmp_path.resolve()


def branch_of(top):
    tree = read_work_tree(top)
    base = tree.merge_base
    edits = tree.committed_edits(base) | tree.uncommitted_edits(tree.uncommitted)
    return Branch(base, frozenset(edits.values()))


def merged(top, *branches):
    unmerged = find_unmerged(read_work_tree(top), branches)
    return [branch not in unmerged for branch in branches]


def test_only_ancestors_are_contained(top):
    shell(top, "git checkout -qb other; echo 3 >a.tf; commit three; git checkout -q main")
    head, parent, other = shell(top, "git rev-parse HEAD HEAD^ other").split()
    commits = [head, parent, other, "0" * 40, "--all", "main"]
    assert find_contained(read_work_tree(top), commits) == {head, parent}
    assert find_contained(read_work_tree(top), ["0" * 40]) == set()


def test_a_hotfix_that_restores_an_old_file_counts_only_after_its_merge(top):
    shell(top, "git checkout -qb old HEAD^; echo 1 >c.tf; commit unmerged")
    older = branch_of(top)
    shell(top, "git checkout -q main; echo 1 >a.tf; commit back; echo 2 >a.tf; commit again")
    shell(top, "git checkout -qb hotfix; echo 1 >a.tf; commit hotfix")
    hotfix = branch_of(top)
    shell(top, "git checkout -q main; echo 1 >b.tf; commit other")
    assert merged(top, older, hotfix) == [False, False]
    shell(top, "echo 1 >a.tf; commit squashed; echo 3 >a.tf; commit next")
    assert merged(top, older, hotfix) == [False, True]


def test_uncommitted_edits_equal_those_of_a_later_commit(top):
    shell(top, r"git config core.autocrlf input; git config core.safecrlf false; rm a.tf; mkdir d")
    shell(top, r"printf 'x\r\n' >'d/: ä b.tf'; echo ignored >.git/info/exclude; touch ignored")
    branch = branch_of(top)
    assert len(branch.edits) == 2
    shell(top, "git add a.tf; git commit -qm half")
    assert merged(top, branch) == [False]
    shell(top, "commit rest")
    assert merged(top, branch) == [True]


def test_a_file_that_only_a_merge_commit_has_is_found(top):
    shell(top, "git checkout -qb other; echo 3 >a.tf; commit three; git checkout -q main")
    shell(top, "echo 4 >a.tf; commit four; git merge -q other || echo 7 >a.tf")
    branch = branch_of(top)
    shell(top, "commit resolved; echo 8 >a.tf; commit next")
    assert merged(top, branch) == [True]


def test_the_inputs_of_a_plan(top):
    (top / "a.tf").write_text("""
        variable "key" {}
        locals {
          teams = [for name in fileset(path.module, "teams/*.yml") : file(name)]
          key   = file(var.key)
        }
        data "archive_file" "code" { source_dir = "${path.module}/src" }
    """)
    (top / "terraform.tfvars").write_text('key = "id.pub"')
    (top / "other.tfvars").write_text("")
    read = ["a.tf", "deleted.tf", "terraform.tfvars", "id.pub", "teams/new.yml", "src/app/main.py"]
    unread = ["README.md", "plan", "other.tfvars", "other/main.tf", ".terraform.lock.hcl"]
    checkout = Checkout(top)
    found = find_inputs(checkout, checkout.variables, [top / name for name in read + unread])
    assert found == {top / name for name in read}
