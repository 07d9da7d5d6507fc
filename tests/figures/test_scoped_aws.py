"""Plans of kl beside Terraform's own, with the AWS provider and moto."""

import json
import shutil
from dataclasses import replace

import pytest

from tests.figures.table import SizeTable
from tests.support.clouds.cloud import running_cloud
from tests.support.estates.measuring import sizes
from tests.support.modules.company import PROVIDER, cloud_variables
from tests.support.modules.scoped_plans import install_providers, kl
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.costs import cost, in_turns

pytestmark = pytest.mark.bench

VPC = 'resource "aws_vpc" "main" {\ncidr_block = "10.0.0.0/16"\ntags = { Name = "%s" }\n}\n'
SERVICE = """
resource "aws_security_group" "svc0000" {
  name   = "svc0000"
  vpc_id = aws_vpc.main.id
}
resource "aws_route_table" "svc0000" { vpc_id = aws_vpc.main.id }
resource "aws_ssm_parameter" "svc0000" {
  name  = "/svc0000/release"
  type  = "String"
  value = "1.0"
}
"""
TARGETS = [
    f"-target=aws_{name}.svc0000" for name in ("security_group", "route_table", "ssm_parameter")
]
LARGEST_APPLY = 300  # moto allows 200 route tables in a VPC, and gets slow


@pytest.fixture
def terraform(backend, tmp_path):
    terraform = Terraform(tmp_path / "root", next(iter(programs().values())), timeout=1200)
    terraform.point_at(backend.address)
    terraform.variables["XDG_CACHE_HOME"] = str(tmp_path / "cache")
    return terraform


@pytest.fixture
def aws(terraform):
    install_providers(terraform, "aws")
    with running_cloud() as url:
        terraform.variables.update(cloud_variables(url))
        terraform.write(PROVIDER, "providers.tf")
        terraform("init")
        yield terraform


def test_plans_with_the_aws_provider(aws, backend):
    table = SizeTable("instances")
    aws.write(VPC % "main")
    for size in sizes(30, larger=[300, 3_000]):
        names = [f"svc{number:04}" for number in range(size // 3)]
        if size <= LARGEST_APPLY:
            _write(aws, names)
            aws.apply()
            table.add(size, _whole_plans(aws))
        else:
            _copy_service(aws, backend, names)
        table.add(size, _scoped_plans(aws))
    table.show()


def _write(terraform, names):
    for name in names:
        terraform.write(SERVICE.replace("svc0000", name), f"{name}.tf")


def _copy_service(terraform, backend, names):
    """Copy one real service. No measured plan reads the copies from the cloud."""
    _write(terraform, names[:1])
    terraform.apply()
    state = backend.get().json()
    one = json.dumps([each for each in state["resources"] if each["name"] == "svc0000"])
    for name in sorted(set(names) - {each["name"] for each in state["resources"]}):
        state["resources"] += json.loads(one.replace("svc0000", name))
    _write(terraform, names)
    assert backend.post(state | {"serial": state["serial"] + 1}).is_success


def _whole_plans(terraform):
    def without_cache():
        shutil.rmtree(terraform.variables["XDG_CACHE_HOME"], ignore_errors=True)
        shutil.rmtree(terraform.folder / ".terraform" / "kl", ignore_errors=True)
        return cost(kl(terraform), "plan")

    costs = in_turns(
        {
            "own": lambda: cost(terraform, "plan"),
            "kl plan, empty cache": without_cache,
            "kl plan": lambda: cost(kl(terraform), "plan"),
        }
    )
    return _ratios("terraform plan", costs.pop("own"), costs)


def _scoped_plans(terraform):
    def edited(program, release, tag, *args):
        def measure():
            terraform.write(SERVICE.replace("1.0", release), "svc0000.tf")
            terraform.write(VPC % tag)
            return cost(program, "plan", *args)

        return measure

    ours = replace(kl(terraform), timeout=terraform.timeout)
    first = cost(ours, "plan", "-changed")
    named = in_turns(
        {
            "own": edited(terraform, "1.1", "main", *TARGETS),
            "-f": edited(ours, "1.1", "main", "-f", "svc0000.tf"),
            "-f, pending dependency": edited(ours, "1.1", "renamed", "-f", "svc0000.tf"),
        }
    )
    changed = in_turns(
        {
            "own": edited(terraform, "1.0", "renamed", "-refresh=false"),
            "-changed, VPC tag": edited(ours, "1.0", "renamed", "-changed"),
        }
    )
    terraform.write(VPC % "main")
    changed["-changed, first run"] = first
    return _ratios("terraform plan -target", named.pop("own"), named) | _ratios(
        "terraform plan -refresh=false", changed.pop("own"), changed
    )


def _ratios(title, own, costs):
    numbers = {f"{title}, CPU s": own.cpu, f"{title}, s": own.wall}
    for name, each in costs.items():
        numbers[f"  {name}, CPU ratio"] = each.cpu / own.cpu
        numbers[f"  {name}, wall ratio"] = each.wall / own.wall
    return numbers
