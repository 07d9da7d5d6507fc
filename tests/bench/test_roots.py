"""`kl plan -recursive -changed` in a fresh checkout, beside a loop of Terraform's init and plan."""

import json
import shutil
from dataclasses import replace

import pytest

from tests.bench.table import SizeTable
from tests.support.cloud import running_cloud
from tests.support.company import PROVIDER, cloud_variables
from tests.support.costs import cost
from tests.support.measuring import sizes
from tests.support.monorepo import Monorepo
from tests.support.scoped_plans import install_providers
from tests.support.terraform import Terraform, programs

pytestmark = pytest.mark.bench

PLAN = ("plan", "-recursive", "-changed")
LOOP = 'for d in r*; do "$0" -chdir=$d init && "$0" -chdir=$d plan -refresh=false || exit; done'
NO_CHANGE, EDIT = "no change / loop, CPU", "one edit with three readers / loop, CPU"
EACH = "no change, ms for each root"
SERVICE = """
resource "aws_security_group" "s{0}" {{
  name   = "{1}-{0}"
  vpc_id = aws_vpc.main.id
}}
resource "aws_route_table" "s{0}" {{ vpc_id = aws_vpc.main.id }}
resource "aws_ssm_parameter" "s{0}" {{
  name  = "/{1}/{0}"
  type  = "String"
  value = "1.0"
}}
"""


@pytest.fixture
def terraform(tmp_path):
    return Terraform(tmp_path.resolve(), next(iter(programs().values())), timeout=3600)


def test_roots_with_the_aws_provider(terraform, server):
    """Each root has 20 resources. KL_BENCH_SIZES names the numbers of roots, at least 4."""
    table = SizeTable("roots", {NO_CHANGE: 0.02, EDIT: 0.12})
    install_providers(terraform, "aws")
    with running_cloud() as url:
        terraform.variables.update(cloud_variables(url))
        for size in sizes(30):
            repository = _new_repository(terraform, server, f"aws-{size}")
            for number in range(size):
                repository.root(f"r{number}", _aws_root(f"{size}-{number}", number))
            repository.settle()
            loop = replace(
                terraform, program=("sh", "-c", f"cd {repository.top}; {LOOP}", *terraform.program)
            )
            own = _fresh(repository, loop)
            unchanged = _fresh(repository, repository.client(), *PLAN)
            assert not list(repository.top.glob("*/.terraform"))
            repository.edit("r0/main.tf", "release-1", "release-2")
            edited = _fresh(repository, repository.client(), *PLAN)
            assert len(list(repository.top.glob("*/.terraform"))) == 4
            table.add(size, own.named("loop") | unchanged.named("no change") | edited.named("edit"))
            table.add(size, {NO_CHANGE: unchanged.cpu / own.cpu, EDIT: edited.cpu / own.cpu})
    table.show()


def test_many_unchanged_roots(terraform, server):
    """Each root has 5 resources, and reads an output of another one."""
    table, largest = SizeTable("roots", {EACH: 10}), max(sizes(1000))
    repository = _new_repository(terraform, server, "many")
    resources = "".join(f'R "r{n}" {{ input = "{n}" }}\n' for n in range(4))
    text = f'{resources}R "own" {{ input = %s }}\noutput "v" {{ value = "v" }}'
    repository.root("r0", text % '"v"')
    repository.apply()
    document = server.backend("many/r0").get().json()
    written = 1
    for size in sizes(largest // 100, largest // 10, largest):
        # Copies of one real state. The receipts come from a real plan of each root.
        for number in range(written, size):
            upstream = f"r{(number - 1) // 3}"
            repository.root(f"r{number}", f"READ({upstream})\n{text % f'O.{upstream}.v'}")
            assert server.backend(f"many/r{number}").post(json.dumps(document).encode()).is_success
        written = size
        assert repository.plan().table == {}
        runs = [_fresh(repository, repository.client(), *PLAN) for _ in range(3)]
        assert not list(repository.top.glob("*/.terraform"))
        median = sorted(runs, key=lambda run: run.wall)[1]
        table.add(size, median.named("no change") | {EACH: median.wall * 1000 / size})
    table.show()


def _new_repository(terraform, server, prefix):
    shutil.rmtree(terraform.folder / "repository", ignore_errors=True)
    return Monorepo(terraform, server.url, prefix)


def _aws_root(name, number):
    """Roots 1 to 3 read root 0, and each further one reads another root's VPC."""
    upstream = "r0" if number < 4 else f"r{number - 1}"
    value = f"O.{upstream}.{'release' if number < 4 else 'vpc'}" if number else "local.release"
    return "\n".join([
        PROVIDER,
        f"READ({upstream})" if number else "",
        'locals { release = "release-1" }',
        'resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }',
        f'resource "aws_ssm_parameter" "a" {{\nname = "/{name}/a"\ntype = "String"',
        f"value = {value}\n}}",
        *(SERVICE.format(service, name) for service in range(6)),
        'output "vpc" { value = aws_vpc.main.id }',
        'output "release" { value = local.release }',
    ])  # fmt: skip


def _fresh(repository, program, *words):
    """Measure without `.terraform`. The lock files stay, and so does the user's cache."""
    repository.clean()
    return cost(program, *words)
