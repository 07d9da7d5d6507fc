"""What a review file adds to a plan and its apply, without and with -values."""

import resource
from collections import defaultdict
from statistics import median

import pytest

from tests.figures.table import SizeTable
from tests.support.estates.measuring import IS_LARGE, process_of, settle
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.costs import cpu_seconds, postmaster
from tests.support.teams.monorepo import Monorepo

pytestmark = [pytest.mark.bench, pytest.mark.real_executables]

VAULT = (
    'output "key" {\nvalue = "a-secret-key"\nsensitive = true\n}\noutput "host" { value = "db" }'
)
UPSTREAM = """READ(vault)
variable "tag" { default = "v0" }
R "service" {
  count            = SIZE
  input            = { image = var.tag, host = O.vault.host, ports = range(20) }
  triggers_replace = O.vault.key
}"""
# Each task has a secret of its own, and a checksum of that which nothing marks.
TASKS = """variable "tag" { default = "v0" }
R "task" {
  count = SIZE
  input = jsonencode({
    image       = "shop:${var.tag}"
    environment = [{ name = "DB_PASSWORD", value = "Xq7-${md5(count.index)}" }]
  })
  triggers_replace = [var.tag, sha256("Xq7-${md5(count.index)}")]
}"""
# SIZE is in kilobytes.
YAML = """variable "tag" { default = "v0" }
R "release" {
  input = yamlencode({
    image    = { tag = var.tag }
    password = "Xq7k2m9Tw4vZ"
    services = [
      for number in range(SIZE / 100) :
      { for port in range(1000) : "service-${number}-${port}" => {
        host = "service-${number}-${port}.shop.internal", port = port, health = "/ready"
      } }
    ]
  })
}"""
REVIEWS = {"-out": "-out ../review.json", "-values": "-values -out ../review.json"}
WORKLOADS = {
    "upstream": ("objects that read an upstream secret", UPSTREAM, 300),
    "tasks": ("tasks with one secret each", TASKS, 300),
    "yaml": ("kilobytes of YAML with a secret", YAML, 1000),
}


@pytest.mark.parametrize("workload", WORKLOADS)
def test_values(server, tmp_path, capsys, workload):
    """Every object changes."""
    title, app, usual = WORKLOADS[workload]
    processes = [process_of(server), postmaster(server.superuser)]

    def used():
        children = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        return children + sum(map(cpu_seconds, processes))

    def merge(repository, flags, tag):
        settle(server.superuser)  # or the indexing of the last apply counts as part of this plan
        start = used()
        repository.plan(f"{flags} -summary ../plan.md", TF_VAR_tag=tag)
        planned = used()
        approval = "../review.json" if "-out" in flags else "-changed -auto-approve"
        done = repository.kl(f"apply -recursive {approval}", TF_VAR_tag=tag)
        assert done.results == {"app": "applied"}
        return {"plan": planned - start, "apply": used() - planned}

    table = SizeTable(f"with a review file against without, CPU time; {title}")
    for size in (usual, 10 * usual) if IS_LARGE else (usual,):
        rounds = 3 if size == usual else 1  # a large round takes minutes
        terraform = Terraform(tmp_path.resolve() / str(size), programs()["terraform"])
        repository = Monorepo(terraform, server.url, f"{workload}-{size}")
        repository.root("vault", VAULT)
        repository.root("app", app.replace("SIZE", str(size)))
        repository.settle()
        ratios = defaultdict(list)
        for number in range(rounds):
            unreviewed = merge(repository, "-refresh", f"plain-{number}")
            for name, flags in REVIEWS.items():
                for job, seconds in merge(repository, flags, f"v{number}{name}").items():
                    ratios[f"{job} with {name}"].append(seconds / unreviewed[job])
        assert "sensitive value)" in (terraform.folder / "review.json").read_text()
        table.add(size, {name: median(found) for name, found in ratios.items()})
    with capsys.disabled():
        table.show()
