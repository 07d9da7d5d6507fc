"""What findings add to a refresh, in CPU time with the server and PostgreSQL."""

import statistics
from pathlib import Path

import boto3
import pytest

from pyengine.provider.discovery import SearchPath
from tests.figures.table import SizeTable
from tests.provider_stub.install import install_program
from tests.support.clouds.cloud import find_mirror, running_cloud
from tests.support.clouds.live_cloud import PROVIDER
from tests.support.estates.measuring import process_of, settle, sizes
from tests.support.modules.company import cloud_variables
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Terraform, programs
from tests.support.processes.costs import cost, cpu_seconds, postmaster
from tests.support.states.documents import instance, resource, state
from tests.support.states.findings import ANYWHERE, AWS

pytestmark = pytest.mark.bench

_PORTS = range(1, 10)
_ROUNDS = 3
_BLOCKS = """
resource "aws_security_group" "a" { count = %d }
resource "aws_vpc_security_group_ingress_rule" "a" {
  count             = %d
  security_group_id = aws_security_group.a[floor(count.index / 9)].id
  ip_protocol       = "tcp"
}
"""


def test_findings(server, tmp_path):
    mirror = find_mirror()
    if mirror is None:
        pytest.skip("this machine has no AWS provider; set KL_TEST_PROVIDER_MIRROR")
    # Behind a script, the plugin need not be hashed, which would hide all other costs.
    plugin = SearchPath.from_environment([mirror]).find("hashicorp/aws").executable
    install_program(tmp_path / "plugins", [str(plugin)], source="hashicorp/aws")
    table = SizeTable("CPU seconds")
    for size in sizes(300, larger=[3_000]):
        with running_cloud() as cloud:
            table.add(size, _measure(server, cloud, tmp_path / str(size), size // 10))
    table.show()


def _measure(server, cloud, directory, groups):
    backend, document = server.backend(), _create_groups(cloud, groups)
    backend.post(document).raise_for_status()
    root = _root_module(directory, backend, cloud, groups)
    _refresh(server, root)  # it stores all attributes, and the schema
    _forget_drift(backend)
    _refresh(server, root)
    assert server.call("list_findings") == []

    without = statistics.median(_refresh(server, root) for _ in range(_ROUNDS))
    first, *later = _refresh_with_findings(server, root, cloud, document)
    return {
        "refresh": without,
        "refresh that plans ten findings / without": first / without,
        "refresh with ten unchanged findings / without": statistics.median(later) / without,
    }


def _forget_drift(backend):
    """Replace a state by a new one with the same document."""
    document = backend.get().raise_for_status().json()
    backend.delete().raise_for_status()
    backend.post(document).raise_for_status()
    settle(backend.server.superuser)


def _refresh(server, root):
    """Return the CPU seconds of a refresh in the root module."""
    processes = [process_of(server), postmaster(server.superuser)]
    before = sum(map(cpu_seconds, processes))
    used = cost(kl(root), "refresh").cpu
    return used + sum(map(cpu_seconds, processes)) - before


def _refresh_with_findings(server, root, cloud, document):
    """Tag ten groups for a while. Return the CPU seconds of each refresh meanwhile."""
    groups = [group["attributes"]["id"] for group in document["resources"][0]["instances"][:10]]
    tagged = {"Resources": groups, "Tags": [{"Key": "owner", "Value": "finance"}]}
    _ec2(cloud).create_tags(**tagged)
    seconds = [_refresh(server, root) for _ in range(1 + _ROUNDS)]
    with server.database.connect("postgres") as conn:
        problems = conn.execute("select plan_problem from kl.list_findings()").fetchall()
    assert problems == [(None,)] * len(groups)
    _ec2(cloud).delete_tags(**tagged)
    _refresh(server, root)
    return seconds


def _ec2(cloud):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
    return boto3.client("ec2", "eu-west-1", endpoint_url=cloud, **keys)


def _create_groups(cloud, groups):
    """Create security groups with nine rules each, and return a state that has them."""
    ec2 = _ec2(cloud)
    permissions = [
        {"IpProtocol": "tcp", "FromPort": no, "ToPort": no, "IpRanges": [{"CidrIp": ANYWHERE}]}
        for no in _PORTS
    ]
    parents, rules = [], []
    for number in range(groups):
        group = ec2.create_security_group(GroupName=f"g{number}", Description="g")["GroupId"]
        ec2.revoke_security_group_egress(
            GroupId=group, IpPermissions=[{"IpProtocol": "-1", "IpRanges": [{"CidrIp": ANYWHERE}]}]
        )
        parents.append(instance({"id": group}, index_key=number, schema_version=1))
        for permission in permissions:  # moto returns only the last rule of a request
            created = ec2.authorize_security_group_ingress(
                GroupId=group, IpPermissions=[permission]
            )
            (rule,) = created["SecurityGroupRules"]
            rules.append(instance({"id": rule["SecurityGroupRuleId"]}, index_key=len(rules)))
    return state(
        1,
        resource("a", *parents, type="aws_security_group", provider=AWS),
        resource("a", *rules, type="aws_vpc_security_group_ingress_rule", provider=AWS),
    )


def _root_module(directory: Path, backend, cloud, groups):
    terraform = Terraform(directory, next(iter(programs().values())))
    terraform.point_at(backend.address)
    terraform.find_providers_in(directory.parent / "plugins")
    terraform.variables.update(cloud_variables(cloud))
    terraform.write(PROVIDER + _BLOCKS % (groups, groups * len(_PORTS)))
    terraform("init")
    return terraform
