"""`-recursive` in a fresh checkout: a plan beside a loop of Terraform."""

import json
import sys
from dataclasses import replace

import pytest

from tests.figures.table import SizeTable
from tests.support.estates import copied_roots
from tests.support.estates.measuring import sizes
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.costs import cost
from tests.support.teams.monorepo import Monorepo

pytestmark = pytest.mark.bench

PLAN = ("plan", "-recursive", "-changed", "-refresh")
# As for kl, init only links the provider from an unpacked mirror, and downloads nothing.
LOOP = 'for d in r*; do "$0" -chdir=$d init && "$0" -chdir=$d plan || exit; done'
NO_CHANGE, EDIT = "no change / loop, CPU", "one edit with three readers / loop, CPU"
EACH = "no change, ms for each root"
EDITED = {"r0", "r1", "r2", "r3"}  # the edited root and its readers
CHEAP_ROOT = "".join(f'R "r{n}" {{ input = "{n}" }}\n' for n in range(4)) + (
    'R "own" { input = %s }\noutput "v" { value = "v" }'
)


@pytest.fixture
def terraform(tmp_path):
    return Terraform(tmp_path.resolve(), next(iter(programs().values())), timeout=3600)


def _terraform_loop(repository):
    """Measure `terraform init` and `terraform plan`, with its refresh, in every root."""
    terraform = repository.terraform
    script = f"cd {repository.top}; {LOOP}"
    return _fresh(repository, replace(terraform, program=("sh", "-c", script, *terraform.program)))


def test_many_roots_without_a_provider(terraform, server):
    """Each root has 5 resources, and reads an output of another one. At least 4 roots."""
    table = SizeTable("roots")
    repository = Monorepo(terraform, server.url, "many")
    repository.root("r0", CHEAP_ROOT % '"v"')
    repository.apply()
    document = json.dumps(server.backend("many/r0").get().json()).encode()
    written = 1
    for size in sizes(10, 100, larger=[1000]):
        for number in range(written, size):
            upstream = f"r{(number - 1) // 3}"
            repository.root(f"r{number}", f"READ({upstream})\n{CHEAP_ROOT % f'O.{upstream}.v'}")
            assert server.backend(f"many/r{number}").post(document).is_success
        _settle_copies(repository, {f"r{number}" for number in range(written, size)} - EDITED)
        written = size
        loop = _terraform_loop(repository)
        runs = [_fresh(repository, repository.client(), *PLAN) for _ in range(3)]
        assert _initialized(repository) == set()
        median = sorted(runs, key=lambda run: run.wall)[1]
        table.add(size, median.named("no change") | {EACH: median.wall * 1000 / size})
        repository.edit("r0/main.tf", 'value = "v', 'value = "vv')
        edited = _fresh(repository, repository.client(), *PLAN)
        assert _initialized(repository) == EDITED
        ratios = {NO_CHANGE: median.cpu / loop.cpu, EDIT: edited.cpu / loop.cpu}
        table.add(size, loop.named("loop") | edited.named("edit") | ratios)
        repository.apply()  # the next size starts without a pending change
    table.show()


def _settle_copies(repository, copies):
    """Let all roots be skipped. Terraform plans only those that the edit reaches."""
    script = (sys.executable, copied_roots.__file__, str(repository.top))
    replace(repository.client(), program=script)(*copies)
    listed = repository.listed("-changed")
    assert {name for name, row in listed.items() if row["action"] == "plan"} <= EDITED
    assert repository.plan("-refresh").table == {}


def _fresh(repository, program, *words):
    """Measure without `.terraform`. The lock files stay, and so does the user's cache."""
    repository.clean()
    return cost(program, *words)


def _initialized(repository):
    """Return the roots in which Terraform has run since the checkout."""
    return {path.parent.name for path in repository.top.glob("*/.terraform")}
