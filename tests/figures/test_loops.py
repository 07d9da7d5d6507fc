"""One edited entry of a huge loop: `kl` with `-changed` beside `terraform plan`."""

from dataclasses import replace

import pytest

from tests.figures.table import Table
from tests.support.estates.measuring import settle
from tests.support.modules.loops import create_monolith, resize
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.costs import cost
from tests.support.teams.branches import APPLY, SKIP, shell

pytestmark = pytest.mark.bench


@pytest.mark.parametrize(("shape", "objects"), [("one module", 10_000), ("ten blocks", 4_000)])
def test_one_edited_entry(service, tmp_path, shape, objects):
    backend = service.backend()
    terraform = Terraform(tmp_path / "root", programs()["terraform"], timeout=3600)
    terraform.point_at(backend.address)
    create_monolith(terraform, backend, shape, objects // 10)
    terraform.write(".terraform*\n.cache\n", ".gitignore")
    shell(terraform.folder, "git init -qb main; commit base")
    settle(service.superuser)
    client = replace(kl(terraform), timeout=terraform.timeout)

    full = cost(terraform, "plan")
    costs = {"the first kl plan -changed": cost(client, "plan", "-changed", "-refresh")}
    for actor, name, line in (("ann", "s1", APPLY), ("bob", "s5", SKIP)):
        shell(terraform.folder, f"git checkout -qb {actor} main")
        resize(terraform, name)
        shell(terraform.folder, "commit edit")
        client.variables["KL_ACTOR"] = actor
        costs[f"kl {line}"] = cost(client, *line.split())
    assert all(f"{name}-base:2" in backend.get().text for name in ("s1", "s5"))

    table = Table()
    table.note("terraform plan, CPU s", full.cpu)
    for name, each in costs.items():
        table.note(f"{name}, CPU s", each.cpu)
        table.note(f"{name} / terraform plan", each.cpu / full.cpu)
    table.show()
