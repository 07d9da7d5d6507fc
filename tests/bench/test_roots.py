"""`-recursive` in a fresh checkout: a plan beside a loop of Terraform, and a reviewed apply."""

import json
import shutil
import sys
from dataclasses import replace
from itertools import count

import pytest

from tests.bench.table import SizeTable
from tests.support import copied_roots
from tests.support.cloud import running_cloud
from tests.support.company import PROVIDER, cloud_variables
from tests.support.costs import cost, in_turns
from tests.support.measuring import IS_LARGE, sizes
from tests.support.monorepo import Monorepo
from tests.support.scoped_plans import install_providers
from tests.support.terraform import Terraform, programs

pytestmark = pytest.mark.bench

PLAN = ("plan", "-recursive", "-changed", "-refresh")
# As for kl, init only links the provider from an unpacked mirror, and downloads nothing.
LOOP = 'for d in r*; do "$0" -chdir=$d init && "$0" -chdir=$d plan || exit; done'
NO_CHANGE, EDIT = "no change / loop, CPU", "one edit with three readers / loop, CPU"
EACH = "no change, ms for each root"
BOUNDED = "review file / -auto-approve, CPU"
EDITED = {"r0", "r1", "r2", "r3"}  # the edited root and its readers
CHEAP_ROOT = "".join(f'R "r{n}" {{ input = "{n}" }}\n' for n in range(4)) + (
    'R "own" { input = %s }\noutput "v" { value = "v" }'
)
# The literals are what the data sources find in moto, so one apply serves both measurements.
LITERALS = """
locals {
  account   = "123456789012"
  peer_cidr = "172.31.0.0/16"
}
"""
DATA_SOURCES = """
data "aws_caller_identity" "current" {}
data "aws_vpc" "peer" { default = true }
locals {
  account   = data.aws_caller_identity.current.account_id
  peer_cidr = data.aws_vpc.peer.cidr_block
}
"""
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


@pytest.mark.skipif(not IS_LARGE, reason="set KL_BENCH_LARGE=1")
def test_roots_with_the_aws_provider(terraform, server):
    """Each root has 20 resources. KL_BENCH_SIZES names the numbers of roots, at least 5."""
    limits = {NO_CHANGE: 0.02, EDIT: 0.12}  # they hold for 30 roots
    pinned, unedited = SizeTable("with lock files", limits), SizeTable("skip_unedited", limits)
    install_providers(terraform, "aws")
    with running_cloud() as url:
        terraform.variables.update(cloud_variables(url))
        for size in sizes(30):
            repository = _new_repository(terraform, server, f"aws-{size}")
            for number in range(size):
                repository.root(f"r{number}", _aws_root(f"{size}-{number}", number))
                repository.write(f"r{number}/account.tf", LITERALS)
            repository.apply()
            # Data sources would only slow the loop down, so it serves both comparisons.
            loop = _terraform_loop(repository)
            pinned.add(size, _beside(loop, repository, _fresh, EDITED))

            repository.write(".kl.toml", "skip_unedited = true")
            for number in range(size):
                repository.write(f"r{number}/account.tf", DATA_SOURCES)
            # r4 uses no changed output, but its data sources could see the change of r3.
            unedited.add(size, _beside(loop, repository, _fresh_unlocked, EDITED | {"r4"}))
    pinned.show()
    unedited.show()


def _terraform_loop(repository):
    """Measure `terraform init` and `terraform plan`, with its refresh, in every root."""
    terraform = repository.terraform
    script = f"cd {repository.top}; {LOOP}"
    return _fresh(repository, replace(terraform, program=("sh", "-c", script, *terraform.program)))


def _beside(loop, repository, measure, planned_after_edit):
    """Measure refreshing plans of an applied repository, and leave it as it is."""
    client = repository.client()
    measure(repository, client, *PLAN, "-detailed-exitcode")  # stores receipts; must be empty
    unchanged = measure(repository, client, *PLAN)
    assert _initialized(repository) == set()
    repository.edit("r0/main.tf", "release-1", "release-2")
    edited = measure(repository, client, *PLAN)
    assert _initialized(repository) == planned_after_edit
    repository.edit("r0/main.tf", "release-2", "release-1")
    ratios = {NO_CHANGE: unchanged.cpu / loop.cpu, EDIT: edited.cpu / loop.cpu}
    return loop.named("loop") | unchanged.named("no change") | edited.named("edit") | ratios


def test_many_roots_without_a_provider(terraform, server):
    """Each root has 5 resources, and reads an output of another one. At least 4 roots."""
    table = SizeTable("roots", {EACH: 10, BOUNDED: 1.05}, limited_from={EACH: 100})
    repository = _new_repository(terraform, server, "many")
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
        table.add(size, _both_applies(repository))
    table.show()


def _settle_copies(repository, copies):
    """Let all roots be skipped. Terraform plans only those that the edit reaches."""
    script = (sys.executable, copied_roots.__file__, str(repository.top))
    replace(repository.client(), program=script)(*copies)
    listed = repository.listed("-changed")
    assert {name for name, row in listed.items() if row["action"] == "plan"} <= EDITED
    assert repository.plan("-refresh").table == {}


def _both_applies(repository):
    """Measure the apply of one edit with three readers, with and without a review file."""
    review, numbers = repository.terraform.folder / "review.json", count()

    def apply(*words):
        repository.root("r0", (CHEAP_ROOT % '"v"').replace('"v" }', f'"v{next(numbers)}" }}'))
        # Both follow a plan, so that they find the same receipts and caches.
        assert repository.plan(f"-out {review}").results == dict.fromkeys(EDITED, "changes")
        taken = _fresh(repository, repository.client(), "apply", "-recursive", *words)
        assert _initialized(repository) == EDITED
        return taken

    commands = {
        "-auto-approve": lambda: apply("-changed", "-auto-approve"),
        "review file": lambda: apply(str(review)),
    }
    unbounded, bounded = in_turns(commands, runs=5).values()
    ratio = {BOUNDED: bounded.cpu / unbounded.cpu}
    return unbounded.named("-auto-approve") | bounded.named("review file") | ratio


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
        'description = "Of ${local.account}, for clients in ${local.peer_cidr}"',
        f"value = {value}\n}}",
        *(SERVICE.format(service, name) for service in range(6)),
        'output "vpc" { value = aws_vpc.main.id }',
        'output "release" { value = local.release }',
    ])  # fmt: skip


def _fresh(repository, program, *words):
    """Measure without `.terraform`. The lock files stay, and so does the user's cache."""
    repository.clean()
    return cost(program, *words)


def _fresh_unlocked(repository, program, *words):
    """Measure in a fresh checkout of a repository that commits no lock files."""
    for path in repository.top.glob("*/.terraform.lock.hcl"):
        path.unlink()
    return _fresh(repository, program, *words)


def _initialized(repository):
    """Return the roots in which Terraform has run since the checkout."""
    return {path.parent.name for path in repository.top.glob("*/.terraform")}
