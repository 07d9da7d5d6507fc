"""kl refresh beside Terraform, also with the real provider of AWS."""

import json
from collections.abc import Iterator
from pathlib import Path

import boto3
import pytest

from tests.support.clouds.cloud import (
    PROVIDER,
    find_mirror,
    provider_arguments,
    provider_block,
    running_cloud,
)
from tests.support.clouds.refreshing import Refreshing, changes
from tests.support.modules.scoped_plans import skip_checksums
from tests.support.modules.terraform import Terraform
from tests.support.servers.service import Backend

pytestmark = pytest.mark.variant

MAIN = """
resource "aws_s3_bucket" "logs" {
  for_each = toset(["audit", "access.log"])
  bucket   = "kl-${each.key}"
}
resource "aws_ssm_parameter" "plain" {
  name  = "/kl/plain"
  type  = "String"
  value = "1"
  tags  = { owner = "ann", team = "x" }
}
resource "aws_dynamodb_table" "items" {
  name         = "kl-items"
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "id"
  attribute {
    name = "id"
    type = "S"
  }
}
resource "aws_iam_policy" "read" {
  name   = "read"
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Action = "s3:*", Effect = "Allow", Resource = "*" }]
  })
}
"""


@pytest.fixture(scope="module")
def mirror() -> Path:
    """A folder that has the provider."""
    found = find_mirror()
    if found is None:
        pytest.skip("hashicorp/aws is not installed; name its folder in KL_TEST_PROVIDER_MIRROR")
    return found


@pytest.fixture
def cloud(mirror: Path) -> Iterator[str]:
    """The URL of a new cloud."""
    del mirror  # without it, there is no need for a cloud
    with running_cloud() as url:
        yield url


@pytest.mark.opentofu
def test_a_saved_plan_outlives_a_refresh(backend: Backend, terraform: Terraform) -> None:
    """A refresh that finds no change leaves the serial as it is."""
    terraform.apply('resource "terraform_data" "a" { input = 1 }')
    terraform.write('resource "terraform_data" "a" { input = 2 }')
    terraform("plan", "-out=saved")
    result = Refreshing(backend.server.database, terraform.folder, backend.name).refresh()
    assert (result.to_version_no, result.to_serial, result.resources_skipped) == (2, 1, 1)
    terraform("apply", "saved")
    assert backend.versions() == 3


@pytest.mark.costly
def test_refresh_and_terraform_agree(
    backend: Backend, terraform: Terraform, mirror: Path, cloud: str
) -> None:
    terraform.find_providers_in(mirror)
    terraform.write(provider_block(cloud), "provider.tf")
    terraform.write(MAIN)
    terraform("init")
    skip_checksums(terraform)
    terraform.apply()
    at = Refreshing(backend.server.database, mirror, backend.name)
    at.configure(PROVIDER, provider_arguments(cloud))

    assert changes(at.refresh()) == {}  # null against empty is no drift

    client = {"endpoint_url": cloud, "region_name": "eu-west-1",
              "aws_access_key_id": "test", "aws_secret_access_key": "test"}  # fmt: skip
    boto3.client("s3", **client).delete_bucket(Bucket="kl-access.log")
    boto3.client("ssm", **client).add_tags_to_resource(
        ResourceType="Parameter", ResourceId="/kl/plain", Tags=[{"Key": "owner", "Value": "bob"}]
    )
    at.refresh()
    bucket, parameter = 'aws_s3_bucket.logs["access.log"]', "aws_ssm_parameter.plain"
    assert at.drift() == {bucket: "deleted", parameter: ["tags.owner"]}
    terraform("plan", "-refresh=false", "-out=saved")
    plan = json.loads(terraform("show", "-json", "saved"))
    assert {
        change["address"]: change["change"]["actions"]
        for change in plan["resource_changes"]
        if change["change"]["actions"] != ["no-op"]
    } == {bucket: ["create"], parameter: ["update"]}
    terraform("apply", "saved")
    assert at.drift() == {}
