"""`kl refresh` beside `terraform apply -refresh-only`, with the AWS provider and a local cloud."""

import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import pytest

from tests.figures.table import SizeTable
from tests.support.clouds.cloud import (
    PROVIDER,
    find_mirror,
    provider_arguments,
    provider_block,
    running_cloud,
)
from tests.support.clouds.refreshing import Refreshing
from tests.support.estates.measuring import sizes
from tests.support.modules.terraform import Terraform, environment, programs
from tests.support.servers.service import Backend, Server
from tests.support.states.documents import Json, instance, resource, state

pytestmark = pytest.mark.bench

SIZES = sizes(100, larger=[1_000])
_LARGEST_TERRAFORM = 10_000
_GROUPS = """
resource "aws_iam_group" "g" {
  count = %s
  name  = "g${count.index}"
}
"""


def test_refresh(service: Server, tmp_path: Path) -> None:
    """Refresh the same IAM groups. Each takes one call to the cloud."""
    mirror = find_mirror()
    if mirror is None:
        pytest.skip("this machine has no AWS provider; set KL_TEST_PROVIDER_MIRROR")
    table = SizeTable("seconds")
    for size in SIZES:
        with running_cloud() as cloud:
            backend = service.backend()
            assert backend.post(state(1, _create_groups(cloud, size))).status_code == 200
            terraform = _project(tmp_path / str(size), backend, cloud, mirror, size)
            ours = _seconds(_refresh, backend, mirror)
            table.add(size, {"kl refresh": ours})
            if size <= _LARGEST_TERRAFORM:
                theirs = _seconds(terraform, "apply", "-refresh-only", "-auto-approve")
                table.add(size, {"terraform apply -refresh-only": theirs})
                table.add(size, {"kl refresh / terraform": ours / theirs})
    table.show()


def _create_groups(cloud: str, count: int) -> Json:
    """Create IAM groups, and return them as a resource. Terraform would take hours for many."""
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
    iam = boto3.client("iam", "eu-west-1", endpoint_url=cloud, **keys)

    def create(number: int) -> Json:
        group = iam.create_group(GroupName=f"g{number}")["Group"]
        name = group["GroupName"]
        attributes = {"arn": group["Arn"], "id": name, "name": name, "path": group["Path"]}
        return instance(attributes | {"unique_id": group["GroupId"]}, index_key=number)

    with ThreadPoolExecutor(4) as pool:
        groups = list(pool.map(create, range(count)))
    return resource("g", *groups, type="aws_iam_group", provider=PROVIDER, each="list")


def _project(folder: Path, backend: Backend, cloud: str, mirror: Path, size: int) -> Terraform:
    """Write a configuration of the groups, and tell Kilolock how to reach the cloud."""
    terraform = Terraform(folder, next(iter(programs().values())), timeout=4 * 60 * 60)
    terraform.point_at(backend.address)
    terraform.find_providers_in(mirror)
    terraform.write(provider_block(cloud), "provider.tf")
    terraform.write(_GROUPS % size)
    terraform("init")
    refreshing = Refreshing(backend.server.database, mirror, backend.name)
    refreshing.configure(PROVIDER, provider_arguments(cloud))
    return terraform


def _refresh(backend: Backend, mirror: Path) -> None:
    command = [str(Path(sys.executable).with_name("kl")), "refresh", backend.name]
    database = backend.server.database.conninfo()
    variables = environment(KL_DATABASE_URL=database, KL_PROVIDER_PATH=str(mirror))
    subprocess.run(command, check=True, env=variables)


def _seconds(work: Callable[..., object], *arguments: object) -> float:
    start = time.perf_counter()
    work(*arguments)
    return time.perf_counter() - start
