"""The peak memory of kl with all its processes, beside that of Terraform with Go's defaults.

A peak is the largest sum of the proportional set sizes, sampled every 50 ms. Each job of kl runs
on this machine, and again as in a container whose limit is Terraform's peak. That limit is only
shown to kl, so the table tells by how much kl would exceed it.
"""

import json
import sys
from dataclasses import replace

import pytest

from cli.output import print_table
from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.rest_cloud import running_rest_cloud
from tests.support.estates.measuring import sizes
from tests.support.modules import scenes
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.costs import peak_memory

pytestmark = [pytest.mark.bench, pytest.mark.usefixtures("go_defaults")]

FIRST_PLAN = "plan -changed -refresh"
# Terraform's commands, each with the commands of kl that replace it.
JOBS = {
    "plan": ("plan", FIRST_PLAN, "plan -changed"),
    "apply -auto-approve": ("apply -changed -auto-approve",),
}
LIMITED_KL = """
from pyengine.provider import go_programs
go_programs._memory_limits = lambda: [{limit}]
from cli.main import main
main()
"""
LOOP = """
resource "terraform_data" "{name}" {{
  count = 100
  input = format("%01000d", count.index)
}}
"""


@pytest.fixture
def backend(service):
    return service.backend()


@pytest.fixture
def terraform(backend, tmp_path):
    terraform = Terraform(tmp_path / "root", programs()["terraform"], timeout=3600)
    terraform.point_at(backend.address)
    return terraform


@pytest.mark.parametrize("size", sizes(500))
def test_memory_with_services(terraform, service, size):
    with running_rest_cloud() as cloud:
        edit = scenes.create_services(terraform, cloud.url, size)
        _show_peaks(f"{size:,} objects", terraform, service, edit)


@pytest.mark.parametrize("size", sizes(30))
def test_memory_with_aws(terraform, service, size):
    with running_cloud() as url:
        edit = scenes.create_aws_services(terraform, url, size)
        kl(terraform)("plan", "-refresh=false")  # it caches the schema
        _show_peaks(f"{size:,} AWS objects", terraform, service, edit)


@pytest.mark.parametrize("size", sizes(10_000))
def test_memory_with_loops(terraform, service, backend, size):
    """Each block has 100 objects with 2 kB. Only the first is applied; the others are copies."""
    names = [f"b{number}" for number in range(size // 100)]
    terraform.write(LOOP.format(name=names[0]))
    terraform("init")
    terraform.apply()
    state = backend.get().json()
    state["resources"] = [state["resources"][0] | {"name": name} for name in names]
    state["serial"] += 1
    backend.post(json.dumps(state).encode()).raise_for_status()
    terraform.write("".join(LOOP.format(name=name) for name in names))
    edits = iter(range(100))

    def edit():
        terraform.write(f'resource "terraform_data" "e" {{ input = {next(edits)} }}', "edited.tf")

    _show_peaks(f"{size:,} objects in loops", terraform, service, edit)


def _show_peaks(title, terraform, service, edit):
    def peak(program, command):
        edit()
        if command == FIRST_PLAN:
            service.rows("select kl.discard_cached_results()")
        return peak_memory(program, *command.split())

    rows = []
    for theirs, commands in JOBS.items():
        plain = peak(terraform, theirs)
        script = LIMITED_KL.format(limit=int(plain * 2**20))
        limited = replace(kl(terraform), program=(sys.executable, "-c", script))
        for ours in commands:
            peaks = (plain, peak(kl(terraform), ours), peak(limited, ours))
            job = "first kl plan -changed" if ours == FIRST_PLAN else f"kl {ours}"
            rows.append((job, *(f"{each:,.0f}" for each in peaks)))
    print_table((f"{title}: MiB", "Terraform", "kl", "kl under Terraform's peak"), rows)
