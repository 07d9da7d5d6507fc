"""`kl plan -f` and `kl plan -changed` beside `terraform plan`, without a provider plugin."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from tests.figures.table import SizeTable
from tests.support.estates.measuring import settle, sizes
from tests.support.modules import big_state
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.costs import Cost, cost
from tests.support.servers.service import Backend, Server

pytestmark = pytest.mark.bench

SIZES = sizes(1_000, 10_000)
RESOURCES = 100  # in each file
ROUNDS = 3
_EDITED = ('default = "1.0"', 'default = "1.1"')


def test_plan_of_one_file(service: Server, tmp_path: Path) -> None:
    table = SizeTable()
    warm: dict[int, Cost] = {}
    for size in SIZES:
        backend = service.backend()
        folder = Terraform(tmp_path / str(size), programs()["terraform"], timeout=3600)
        big_state.create(folder, backend, size // RESOURCES, RESOURCES)
        settle(service.superuser)
        big_state.edit(folder, *_EDITED)
        words = ("plan", "-f", big_state.FILE, "-refresh=false")
        table.add(size, cost(kl(folder), *words).named("kl plan -f, first time"))
        rounds = [cost(kl(folder), *words) for _ in range(ROUNDS)]
        warm[size] = sorted(rounds, key=lambda each: each.cpu)[ROUNDS // 2]
        table.add(size, warm[size].named("kl plan -f, again"))
        table.add(size, {"beside the first size, CPU": warm[size].cpu / warm[SIZES[0]].cpu})
        table.add(size, {"size of the state, KiB": len(backend.get().content) / 1024})
        table.add(size, {"size of the slice, KiB": _size_of_slice(folder, backend) / 1024})
        names = ["database", *(f"task_{number}" for number in range(1, RESOURCES))]
        targets = [f"-target=terraform_data.service_001_{name}" for name in names]
        costs = _changed(folder)
        for name, each in costs.items():
            table.add(size, each.named(name))
        full = cost(folder, "plan", "-refresh=false")
        table.add(size, full.named("terraform plan"))
        table.add(size, cost(folder, "plan", "-refresh=false", *targets).named("with -target"))
        for name, each in (costs | {"kl plan -f": warm[size]}).items():
            table.add(size, {f"{name} / terraform plan, CPU": each.cpu / full.cpu})
    table.show()


def _changed(terraform):
    """Take back the edit of the file, store receipts, and edit one block."""
    program = replace(kl(terraform), timeout=terraform.timeout)
    cache = terraform.folder / ".terraform/kl/cache"
    big_state.edit(terraform, *reversed(_EDITED))
    shutil.rmtree(cache)
    costs = {"-changed, first run": cost(program, "plan", "-changed")}
    big_state.edit(terraform, *big_state.ONE_BLOCK)
    rounds = [cost(program, "plan", "-changed") for _ in range(ROUNDS)]
    costs["-changed"] = sorted(rounds, key=lambda each: each.cpu)[ROUNDS // 2]
    shutil.rmtree(cache)
    return costs | {"-changed, fresh checkout": cost(program, "plan", "-changed")}


def _size_of_slice(terraform: Terraform, backend: Backend) -> int:
    """Return the size of what Terraform reads for a plan of one file."""
    kl(terraform)("plan", "-f", big_state.FILE, "-out=saved.plan")
    (made,) = backend.server.call("list_slices", state=backend.name)
    return len(backend.slice(made["slice"]).get().content)
