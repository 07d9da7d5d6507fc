"""The history has what Terraform planned, also across upgrades of Terraform and of the provider."""

import json
import os
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.clouds.cloud import running_cloud
from tests.support.modules.company import cloud_variables
from tests.support.modules.scoped_plans import skip_checksums
from tests.support.modules.terraform import OLD_BINARIES, Terraform, programs

pytestmark = [pytest.mark.slow, pytest.mark.costly]

_SERVICES = ("dynamodb", "ec2", "iam", "logs", "s3", "sns", "ssm", "sts")
_PROVIDER = """
provider "aws" {
  region                      = "eu-west-1"
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  default_tags { tags = { team = "shop" } }
  endpoints {
    %s
  }
}
"""
_CONFIGURATION = """
locals {
  statement = { Effect = "Allow", Action = "s3:GetObject", Resource = "*" }
  policy    = jsonencode({ Version = "2012-10-17", Statement = [local.statement] })
}
resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }
resource "aws_subnet" "a" {
  vpc_id     = aws_vpc.main.id
  cidr_block = "10.0.1.0/24"
}
resource "aws_internet_gateway" "main" { vpc_id = aws_vpc.main.id }
resource "aws_route_table" "main" { vpc_id = aws_vpc.main.id }
resource "aws_route" "out" {
  route_table_id         = aws_route_table.main.id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.main.id
}
resource "aws_security_group" "shared" { vpc_id = aws_vpc.main.id }
resource "aws_security_group_rule" "port" {
  for_each          = toset(["80", "443"])
  security_group_id = aws_security_group.shared.id
  type              = "ingress"
  protocol          = "tcp"
  from_port         = each.key
  to_port           = each.key
  cidr_blocks       = ["10.0.0.0/8"]
}
resource "aws_security_group" "inline" {
  vpc_id = aws_vpc.main.id
  ingress {
    protocol    = "tcp"
    from_port   = 22
    to_port     = 22
    cidr_blocks = ["10.1.0.0/16"]
  }
}
resource "aws_iam_role" "app" {
  name = "app"
  assume_role_policy = jsonencode({ Version = "2012-10-17", Statement = [{
    Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" }
  }] })
}
resource "aws_iam_role_policy" "app" {
  name   = "read"
  role   = aws_iam_role.app.id
  policy = local.policy
}
resource "aws_s3_bucket" "files" { bucket = "files" }
resource "aws_s3_bucket_versioning" "files" {
  bucket = aws_s3_bucket.files.id
  versioning_configuration { status = "Enabled" }
}
resource "aws_dynamodb_table" "orders" {
  name         = "orders"
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "id"
  attribute {
    name = "id"
    type = "S"
  }
}
resource "aws_sns_topic" "alerts" { name = "alerts" }
resource "aws_cloudwatch_log_group" "app" {
  name              = "app"
  retention_in_days = 7
}
resource "aws_cloudwatch_log_group" "audit" { name = "audit" }
"""
_MOVE = "moved {\nfrom = aws_subnet.a\nto = aws_subnet.b\n}\n"
_ACTIONS = {
    "create": "added",
    "update": "updated",
    "delete": "removed",
    "replace": "replaced",
    "move": "moved",
}
_HISTORY = """
    select address, action from kl.resource_changes
    where state_name = %(name)s and created_at > %(since)s and action is not null
"""


class RootModule:
    def __init__(self, backend, terraform):
        self.backend, self.terraform = backend, terraform
        self.text = _CONFIGURATION

    def install(self, mirror):
        self.terraform.find_providers_in(mirror.resolve())
        (self.terraform.folder / ".terraform.lock.hcl").unlink(missing_ok=True)
        self.terraform("init")
        skip_checksums(self.terraform)

    def apply(self, *edits):
        """Replace some texts and apply. Return the actions, on which plan and history agree."""
        for old, new in edits:
            assert old in self.text
            self.text = self.text.replace(old, new)
        ((since,),) = self.backend.server.rows("select clock_timestamp()")
        messages = map(json.loads, self.terraform.apply(self.text, "-json").splitlines())
        planned = [
            (message["change"]["resource"]["addr"], _ACTIONS[message["change"]["action"]])
            for message in messages
            if message["type"] == "planned_change"
        ]
        recorded = self.backend.server.rows(_HISTORY, name=self.backend.name, since=since)
        assert sorted(recorded) == sorted(planned)
        return sorted(action for _, action in planned)


def test_from_aws_4_to_6_and_from_terraform_1_5(backend, tmp_path):
    mirror = Path(os.environ.get("KL_TEST_PROVIDER_MIRROR", ""))
    old_mirror = mirror / "../../old-clouds/plugins"
    if not old_mirror.is_dir() or not OLD_BINARIES:
        pytest.skip(".ci/get-tools has not installed aws 4 and Terraform 1.5")
    root = RootModule(backend, Terraform(tmp_path, OLD_BINARIES[0]))
    root.terraform.point_at(backend.address)
    with running_cloud() as url:
        root.terraform.variables.update(cloud_variables(url))
        # Version 4 of the provider does not read the endpoint from those variables.
        endpoints = "\n".join(f'{service} = "{url}"' for service in _SERVICES)
        root.terraform.write(_PROVIDER % endpoints, "providers.tf")
        root.install(old_mirror)
        assert root.apply() == ["added"] * 17
        # This apply's refresh stores what the rules, the route and the policy have done.
        assert root.apply(("days = 7", "days = 14")) == ["updated"]

        root.terraform = replace(root.terraform, program=programs()["terraform"])
        assert root.apply(('"80", "443"', '"443", "8443"')) == ["added", "removed"]
        root.install(mirror)
        assert root.apply() == []
        assert root.apply(
            ("10.1.0.0/16", "10.2.0.0/16"),
            ("s3:GetObject", "s3:ListBucket"),
            ('name = "audit"', 'name = "trail"'),
            ('resource "aws_subnet" "a"', _MOVE + 'resource "aws_subnet" "b"'),
        ) == ["moved", "replaced", "updated", "updated"]
        tagged = '{\nname = "alerts"\ntags = { tier = "1" }\n}'
        assert root.apply(('{ name = "alerts" }', tagged)) == ["updated"]

    edited = (
        "select address from kl.inventory"
        " where state_name = %(name)s and changed_at > first_seen_at order by address"
    )
    assert [address for (address,) in backend.rows(edited)] == [
        "aws_cloudwatch_log_group.app",
        "aws_iam_role_policy.app",
        "aws_security_group.inline",
        "aws_sns_topic.alerts",
        "aws_subnet.b",
    ]
