"""Scoped plans beside Terraform's own, with the real AWS provider on moto."""

import json

import pytest

from tests.bench.table import SizeTable
from tests.support.cloud import running_cloud
from tests.support.company import PROVIDER, cloud_variables
from tests.support.costs import cost
from tests.support.measuring import sizes
from tests.support.scoped_plans import install_providers, kl
from tests.support.terraform import Terraform, programs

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


def test_plans_with_the_aws_provider(service, tmp_path):
    table = SizeTable("instances")
    terraform = Terraform(tmp_path / "root", next(iter(programs().values())), timeout=1200)
    install_providers(terraform, "aws")
    with running_cloud() as url:
        terraform.variables.update(cloud_variables(url))
        first = service.backend()
        terraform.point_at(first.address)
        terraform.write(PROVIDER, "providers.tf")
        terraform.write(SERVICE, "svc0000.tf")
        terraform.write(VPC % "main")
        terraform("init")
        terraform.apply()
        for size in sizes(300, 1_500, 3_000):
            _grow(terraform, first.get().json(), service.backend(), size)
            table.add(size, _measure(terraform))
    table.show()


def _grow(terraform, state, backend, size):
    """Copy the one real service. No measured plan reads the copies from the cloud."""
    one = json.dumps([each for each in state["resources"] if each["name"] == "svc0000"])
    for name in (f"svc{number:04}" for number in range(1, size // 3)):
        terraform.write(SERVICE.replace("svc0000", name), f"{name}.tf")
        state["resources"] += json.loads(one.replace("svc0000", name))
    assert backend.post(state).is_success
    terraform.point_at(backend.address)


def _measure(terraform):
    cpu = {"-changed, first run": cost(kl(terraform), "plan", "-changed").cpu}
    terraform.write(SERVICE.replace("1.0", "1.1"), "svc0000.tf")
    cpu["-f"] = cost(kl(terraform), "plan", "-f", "svc0000.tf").cpu
    target = cost(terraform, "plan", *TARGETS).cpu
    terraform.write(VPC % "renamed")
    cpu["-f, pending dependency"] = cost(kl(terraform), "plan", "-f", "svc0000.tf").cpu
    terraform.write(SERVICE, "svc0000.tf")
    cpu["-changed, VPC tag"] = cost(kl(terraform), "plan", "-changed").cpu
    full = cost(terraform, "plan", "-refresh=false").cpu
    terraform.write(VPC % "main")
    numbers = {"terraform -target, CPU s": target, "terraform -refresh=false, CPU s": full}
    for name, seconds in cpu.items():
        label, other = ("-target", target) if name.startswith("-f") else ("full", full)
        numbers |= {f"{name}, CPU s": seconds, f"{name} / {label}": seconds / other}
    return numbers
