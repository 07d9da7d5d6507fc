"""The counts of a scoped plan in a git checkout, where kl also searches for reverts."""

import subprocess
import uuid

import pytest

from pyengine.client.git import patches
from pyengine.client.git.command import output
from pyengine.client.git.history import Branch
from pyengine.client.git.replay import Replays
from pyengine.client.git.work_tree import read_work_tree
from tests.bench.results import CONSTANT
from tests.support.estates.measuring import settle
from tests.support.modules.scoped_plans import run
from tests.support.teams.branches import BASE_PLAN, Team, shell

pytestmark = pytest.mark.bench

_BLOCKS, _EDITED = 20, 10
_OPEN_BRANCHES = 5


def test_open_branches(meter):
    """Each branch starts at the same commit, and edits its own file. The size counts the files."""
    for size in (10, 100):
        files = "".join(f'-- r{no}.tf --\nR "r{no}" {{ input = "old" }}\n' for no in range(size))
        team = Team(meter.folder, meter.server.backend(), files)
        own = team.clone("own")
        own.commit("r0.tf", "old", "new")
        settle(meter.server.superuser)
        with meter.counting("kl plan -changed, no other branch", size, growth=CONSTANT):
            assert "1 to change" in own.kl("plan -changed")

        for number in range(1, _OPEN_BRANCHES + 1):
            colleague = team.clone(f"colleague{number}")
            colleague.commit(f"r{number}.tf", "old", "new")
            colleague.kl(f"apply -f r{number}.tf -auto-approve")
        settle(meter.server.superuser)
        operation = f"kl plan -changed -skip-reverts, {_OPEN_BRANCHES} applied branches"
        with meter.counting(operation, size, growth=CONSTANT):
            printed = own.kl("plan -changed -skip-reverts")
        assert "left out" in printed
        assert "1 to change" in printed


def test_open_branches_of_one_data_file(meter):
    """One plan of the base judges all branches. The size counts the keys."""
    text = 'R "key" { for_each = yamldecode(file("keys.yml")) }\n-- keys.yml --\n'
    for size in (10, 100):
        keys = "".join(f"k{number}: old\n" for number in range(size))
        team = Team(meter.folder, meter.server.backend(), text + keys)
        own, *colleagues = (team.clone(f"engineer{no}") for no in range(_OPEN_BRANCHES + 1))
        for number, engineer in enumerate([own, *colleagues]):
            engineer.commit("keys.yml", "", f"new{number}: new")
        for number, colleague in enumerate(colleagues, 1):
            colleague.kl(f"""apply '-target=T.key["new{number}"]' -auto-approve""")
        settle(meter.server.superuser)
        with meter.counting("kl plan -changed -skip-reverts", size, growth=CONSTANT):
            printed = own.kl("plan -changed -skip-reverts")
        assert printed.count(BASE_PLAN) == 1
        assert "1 to add, 0 to change, 0 to destroy" in printed


def test_the_replay_of_a_long_history(results, tmp_path, monkeypatch):
    """A branch from the first commit was never merged, and all later commits edit input files."""
    compared = []

    def counted_output(*args, lines):
        compared.extend(lines)
        return output(*args, lines=lines)

    monkeypatch.setattr(patches, "output", counted_output)
    totals = []
    for size in (1000, 10_000):
        top = tmp_path / str(size)
        top.mkdir()
        branch = Branch(add_commits(top, size)[0], frozenset(["unmerged"]))
        compared.clear()
        assert not Replays().find_merged(read_work_tree(top), [branch], set)
        totals.append(len(compared))
    results.limit("compared commits: 10,000 / 1,000", totals[1] / totals[0], CONSTANT)


def test_a_plan_after_many_runs(meter):
    """The history has ten commits for each run. The runs are spread over all of it."""
    for runs in (20, 200):
        backend = meter.server.backend()
        terraform = meter.folder(backend)
        prepare(terraform, backend, runs)
        for line in ("plan -changed", "plan -f edited.tf"):
            with meter.counting(f"kl {line}", runs, growth=CONSTANT, sql_growth=CONSTANT):
                assert "warning" not in run(terraform, line).err


def prepare(terraform, backend, runs):
    """Give a root module its runs and commits, and commit an edit of ten blocks."""
    server = backend.server
    blocks = [f'resource "terraform_data" "r{no}" {{ input = "v0" }}\n' for no in range(_BLOCKS)]
    terraform.write("".join(blocks[:_EDITED]), "edited.tf")
    terraform.apply("".join(blocks[_EDITED:]))
    commits = add_commits(terraform.folder, 10 * runs)

    document = backend.get().json()
    for number, commit in enumerate(commits[::10]):
        block = document["resources"][number % _BLOCKS]
        block["instances"][0]["attributes"]["id"] = str(number)
        document["serial"] += 1
        address = f"terraform_data.{block['name']}"
        apply = {"state": backend.name, "apply_id": str(uuid.uuid4())}
        source = {"base": commit, "uncommitted": []}
        recorded = {"objects": [{"address": address}], "source": source}
        server.call(
            "begin_scoped_apply", **apply, lane="full-trunk-fallback", slice="", actor="ann",
            blocks=[address], git_commit=commit, **recorded,
        )  # fmt: skip
        backend.post(document).raise_for_status()
        server.call("finish_scoped_apply", **apply, status="committed")
    settle(server.superuser)

    run(terraform, "plan -changed")
    terraform.write("".join(blocks[:_EDITED]).replace("v0", "v1"), "edited.tf")
    shell(terraform.folder, "git add *.tf; git commit -qm edit")


def add_commits(directory, count):
    """Create a repository whose commits each edit one file, and return them, oldest first."""
    shell(directory, "git init -qb main")
    entry = "commit refs/heads/main\ncommitter t <t@example.com> {0} +0000\ndata 0\n"
    entry += "M 644 inline notes/{1}\ndata 11\n{0}\n\n"
    script = "".join(entry.format(1_700_000_000 + no, no % 100) for no in range(count))
    command = ["git", "fast-import", "--quiet"]
    subprocess.run(command, cwd=directory, input=script.encode(), check=True)
    return shell(directory, "git reset -q --hard; git rev-list --reverse HEAD").split()
