"""`kl plan -f` and `kl plan -changed` beside `terraform plan`, without a provider plugin."""

import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.bench.table import SizeTable
from tests.support.costs import Cost, cost
from tests.support.measuring import settle, sizes
from tests.support.scoped_plans import kl
from tests.support.service import Backend, Server
from tests.support.terraform import Terraform, programs

pytestmark = pytest.mark.bench

SIZES = sizes(1_000, larger=[10_000, 100_000])
RESOURCES = 100  # in each file
ROUNDS = 3
_LIMITS = {
    "kl plan -f / terraform plan, CPU": 0.1,
    "beside the first size, CPU": 2,
    "-changed / terraform plan, CPU": 0.067,
    "-changed, fresh checkout / terraform plan, CPU": 0.2,
    "-changed, first run / terraform plan, CPU": 1.2,
    "-changed, MiB": 300,
}
_LARGEST_PLAN = 10_000  # of ten times as many, terraform has no plan after 20 minutes
_GENERATOR = Path("examples/big-state/generate.py").resolve()
_EDITED = ('default = "1.0"', 'default = "1.1"')
# Stores receipts as a first plan would, where Terraform cannot finish one.
_SEED = """
from pathlib import Path
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.planning.changed.receipts import Receipts
from pyengine._workflows.planning.root_module import RootModule
from pyengine._workflows.terraform.prior_state import PriorState
from pyengine._workflows.invocation import Invocation
from cli.terminal import Terminal
with Invocation(Terminal()) as invocation:
    receipts = Receipts(RootModule.open(invocation, Path(), Path()), Variables(Path(), []))
    receipts.record(receipts.digests, PriorState.from_shown({}), 1)
"""


def test_plan_of_one_file(service: Server, tmp_path: Path) -> None:
    table = SizeTable(limits=_LIMITS, limited_from=dict.fromkeys(_LIMITS, 10_000))
    warm: dict[int, Cost] = {}
    for size in SIZES:
        backend = service.backend()
        folder = _project(backend, tmp_path / str(size), size // RESOURCES)
        words = ("plan", "-f", "service_001.tf", "-refresh=false")
        table.add(size, cost(kl(folder), *words).named("kl plan -f, first time"))
        rounds = [cost(kl(folder), *words) for _ in range(ROUNDS)]
        warm[size] = sorted(rounds, key=lambda each: each.cpu)[ROUNDS // 2]
        table.add(size, warm[size].named("kl plan -f, again"))
        table.add(size, {"beside the first size, CPU": warm[size].cpu / warm[SIZES[0]].cpu})
        table.add(size, {"size of the state, KiB": len(backend.get().content) / 1024})
        table.add(size, {"size of the slice, KiB": _size_of_slice(folder, backend) / 1024})
        names = ["database", *(f"task_{number}" for number in range(1, RESOURCES))]
        targets = [f"-target=terraform_data.service_001_{name}" for name in names]
        costs = _changed(folder, size)
        for name, each in costs.items():
            table.add(size, each.named(name))
        if size <= _LARGEST_PLAN:
            full = cost(folder, "plan", "-refresh=false")
            table.add(size, full.named("terraform plan"))
            table.add(size, cost(folder, "plan", "-refresh=false", *targets).named("with -target"))
            for name, each in (costs | {"kl plan -f": warm[size]}).items():
                table.add(size, {f"{name} / terraform plan, CPU": each.cpu / full.cpu})
    table.show()


def _changed(terraform, size):
    """Take back the edit of the file, store receipts, and edit one block."""
    costs, program = {}, kl(terraform)
    path, cache = terraform.folder / "service_001.tf", terraform.folder / ".terraform/kl/cache"
    path.write_text(path.read_text().replace(*reversed(_EDITED)))
    if size <= _LARGEST_PLAN:
        shutil.rmtree(cache)
        costs["-changed, first run"] = cost(program, "plan", "-changed")
    else:
        replace(program, program=(sys.executable,))("-c", _SEED)
    path.write_text(path.read_text().replace('"service_001:', '"edited:', 1))
    rounds = [cost(program, "plan", "-changed") for _ in range(ROUNDS)]
    costs["-changed"] = sorted(rounds, key=lambda each: each.cpu)[ROUNDS // 2]
    shutil.rmtree(cache)
    return costs | {"-changed, fresh checkout": cost(program, "plan", "-changed")}


def _project(backend: Backend, folder: Path, files: int) -> Terraform:
    """Write a configuration with its state, and edit a value in one file."""
    size = (str(files), str(RESOURCES))
    subprocess.run([sys.executable, _GENERATOR, folder, backend.address, *size], check=True)
    answer = backend.post((folder / "applied.tfstate").read_bytes())
    assert answer.status_code == 200, answer.text
    settle(backend.server.superuser)
    edited = folder / "service_001.tf"
    edited.write_text(edited.read_text("utf-8").replace(*_EDITED), "utf-8")
    terraform = Terraform(folder, next(iter(programs().values())))
    terraform("init")
    return terraform


def _size_of_slice(terraform: Terraform, backend: Backend) -> int:
    """Return the size of what Terraform reads for a plan of one file."""
    kl(terraform)("plan", "-f", "service_001.tf", "-out=saved.plan")
    (made,) = backend.server.call("list_slices", state=backend.name)
    return len(backend.slice(made["slice"]).get().content)
