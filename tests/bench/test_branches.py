"""The counts of a scoped plan in a git checkout, where kl also searches for reverts."""

import subprocess
import uuid

import pytest

from tests.bench.results import CONSTANT
from tests.support.branches import Team, shell
from tests.support.measuring import settle
from tests.support.scoped_plans import run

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


def test_a_plan_after_many_runs(meter):
    """The history has ten commits for each run. The runs are spread over all of it."""
    for runs in (20, 200):
        backend = meter.server.backend()
        terraform = meter.folder(backend)
        prepare(terraform, backend, runs)
        for line in ("plan -changed", "plan -f edited.tf"):
            with meter.counting(f"kl {line}", runs, growth=CONSTANT):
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
