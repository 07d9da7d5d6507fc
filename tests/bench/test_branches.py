"""What the search for reverts adds to a scoped plan, beside the baseline.

The figures are CPU time of kl, git and Terraform, with kld and PostgreSQL.
"""

import subprocess
import uuid
from contextlib import ExitStack
from dataclasses import replace
from statistics import median

import pytest

from tests.bench.baseline import MOST_SLOWDOWN, running_baseline
from tests.bench.table import Table
from tests.support.branches import shell
from tests.support.clusters import running_cluster
from tests.support.costs import cost, cpu_seconds, postmaster
from tests.support.measuring import process_of, settle, sizes
from tests.support.releases import LATEST, Checkout
from tests.support.scoped_plans import kl
from tests.support.service import running_server
from tests.support.terraform import Terraform, programs

pytestmark = pytest.mark.bench

_BLOCKS, _EDITED = 100, 10
_ROUNDS = 9


@pytest.mark.parametrize("runs", sizes(10, 1000, larger=[10_000]))
def test_a_plan_after_many_runs(runs, tmp_path):
    """The history has ten commits for each run. The runs are spread over all of it."""
    (tmp_path / "release").mkdir()
    release = Checkout(LATEST, tmp_path / "release")
    with ExitStack() as stack:
        cluster = stack.enter_context(running_cluster(durable=True))
        servers = {
            "now": stack.enter_context(running_server(stack.enter_context(cluster.clone()))),
            "baseline": stack.enter_context(
                running_baseline(stack.enter_context(cluster.empty_database()))
            ),
        }
        clients = {}
        for name, server in servers.items():
            terraform = Terraform(tmp_path / name, programs()["terraform"])
            terraform.use(server.backend("history").address)
            clients[name] = kl(terraform)
            if name == "baseline":
                clients[name] = replace(clients[name], program=release.kl)
            prepare(terraform, clients[name], server, runs, has_objects=name == "now")

        table = Table()
        for scope in ("-changed", "-f=edited.tf"):
            turns = [
                {name: cpu_of(clients[name], servers[name], scope) for name in servers}
                for _ in range(_ROUNDS)
            ]
            table.note(f"{scope}, {runs:,} runs: CPU s", median(turn["now"] for turn in turns))
            ratio = median(turn["now"] / turn["baseline"] for turn in turns)
            table.ratio(f"{scope}, {runs:,} runs / baseline", ratio, MOST_SLOWDOWN)
    table.show()


def prepare(terraform, client, server, runs, *, has_objects):
    """Give a root module its runs and commits, and commit an edit of ten blocks."""
    backend = server.backend("history")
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
        run = {"state": backend.name, "apply_id": str(uuid.uuid4())}
        source = {"base": commit, "uncommitted": []}
        recorded = {"objects": [{"address": address}], "source": source} if has_objects else {}
        server.call(
            "begin_scoped_apply", **run, lane="full-trunk-fallback", slice="", actor="ann",
            blocks=[address], git_commit=commit, **recorded,
        )  # fmt: skip
        backend.post(document).raise_for_status()
        server.call("finish_scoped_apply", **run, status="committed")
    settle(server.superuser)

    client("plan", "-changed")
    terraform.write("".join(blocks[:_EDITED]).replace("v0", "v1"), "edited.tf")
    shell(terraform.folder, "git add *.tf; git commit -qm edit")
    assert "warning" not in client.attempt("plan", "-changed").err


def add_commits(directory, count):
    """Create a repository whose commits each edit one file, and return them, oldest first."""
    shell(directory, "git init -qb main")
    entry = "commit refs/heads/main\ncommitter t <t@example.com> {0} +0000\ndata 0\n"
    entry += "M 644 inline notes/{1}\ndata 11\n{0}\n\n"
    script = "".join(entry.format(1_700_000_000 + no, no % 100) for no in range(count))
    command = ["git", "fast-import", "--quiet"]
    subprocess.run(command, cwd=directory, input=script.encode(), check=True)
    return shell(directory, "git reset -q --hard; git rev-list --reverse HEAD").split()


def cpu_of(client, server, scope):
    processes = [process_of(server), postmaster(server.superuser)]
    before = sum(map(cpu_seconds, processes))
    used = cost(client, "plan", scope, "-refresh=false").cpu
    return used + sum(map(cpu_seconds, processes)) - before
