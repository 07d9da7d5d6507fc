"""Relayed applies with the real AWS provider lose nothing, and store what Terraform stores."""

import json
import tempfile
from contextlib import contextmanager
from pathlib import Path

import boto3
import httpx
import psutil
import pytest

from tests.support.clouds.cloud import running_cloud
from tests.support.modules.company import ALIAS, PROVIDER, cloud_variables
from tests.support.modules.scoped_plans import files_of, install_providers, kl, skip_checksums
from tests.support.modules.terraform import Terraform
from tests.support.network.links import running_link
from tests.support.processes.leftovers import is_alive
from tests.support.processes.waiting import wait_for

pytestmark = pytest.mark.costly

APPLY = ("apply", "-changed", "-auto-approve")
RELAYED = "hashicorp/aws in the apply"
SLOW_CHAIN = """
resource "aws_s3_bucket" "slow" { bucket = "slow" }
resource "random_id" "suffix" {
  byte_length = 4
  keepers     = { bucket = aws_s3_bucket.slow.id }
}
resource "aws_s3_bucket" "later" {
  provider = aws.us
  bucket   = "later-${random_id.suffix.hex}"
}
"""
EDITS = """
provider "aws" {
  region = "eu-west-1"
  assume_role { role_arn = "arn:aws:iam::111111111111:role/deploy" }
  default_tags { tags = { Stage = "{{test=>prod}}" } }
}
resource "aws_sns_topic" "replaced" {
  name = "{{old=>new}}"
  lifecycle { create_before_destroy = true }
}
data "aws_sns_topic" "read" { name = split(":", aws_sns_topic.replaced.arn)[5] }
resource "aws_ssm_parameter" "{{before=>after}}" {
  provider = aws.us
  name     = "reader"
  type     = "String"
  value    = data.aws_sns_topic.read.arn
}
resource "aws_ssm_parameter" "write_only" {
  name             = "password"
  type             = "SecureString"
  value_wo         = "{{treetop=>seaside}}"
  value_wo_version = {{1=>2}}
}
{{resource "aws_cloudwatch_log_group" "destroyed" { name = "destroyed" }=>}}
-- refactoring.tf --
{{=>moved {
  from = aws_ssm_parameter.before
  to   = aws_ssm_parameter.after
}
import {
  to = aws_s3_bucket.imported
  id = "by-hand"
}
resource "aws_s3_bucket" "imported" {
  provider = aws.us
  bucket   = "by-hand"
} }}
"""


def start(terraform, url, text, *providers):
    install_providers(terraform, "aws", *providers)
    terraform.variables.update(cloud_variables(url), KL_LOG="info")
    terraform.write(ALIAS, "alias.tf")
    write(terraform, text, 1)
    terraform("init")
    skip_checksums(terraform)


def write(terraform, text, side):
    for name, content in files_of(text, side).items():
        terraform.write(content, name)


def s3(url):
    return boto3.Session("test", "test", region_name="us-east-1").client("s3", endpoint_url=url)


def objects(terraform):
    return json.loads(terraform("state", "pull"))["resources"]


@contextmanager
def cloud_behind_a_link():
    with (
        running_cloud() as url,
        httpx.Client(base_url=url, trust_env=False) as client,
        running_link(client) as link,
    ):
        yield link


def test_terraform_finishes_after_kl_is_killed(terraform):
    with (
        cloud_behind_a_link() as link,
        tempfile.TemporaryDirectory(prefix="kl-", dir="/tmp") as temporary,
    ):
        start(terraform, link.url, PROVIDER + SLOW_CHAIN, "random")
        client = kl(terraform)
        client.variables["TMPDIR"] = temporary
        with client.running(*APPLY) as run:
            with link.holding_write("^/slow") as has_arrived:
                wait_for(has_arrived.is_set)
                processes = psutil.Process(run.process.pid).children(recursive=True)
                assert any("relay.host" in " ".join(each.cmdline()) for each in processes)
                run.process.kill()
                run.process.wait()
            wait_for(lambda: not any(map(is_alive, processes)))
            wait_for(lambda: not list(Path(temporary).iterdir()))

        live = {bucket["Name"] for bucket in s3(link.url).list_buckets()["Buckets"]}
        buckets = [each for each in objects(terraform) if each["type"] == "aws_s3_bucket"]
        assert {each["instances"][0]["attributes"]["id"] for each in buckets} == live
        assert len(live) == 2
        terraform("plan", "-detailed-exitcode")


@pytest.mark.opentofu
def test_the_state_is_terraforms_own(terraform, tmp_path):
    plain = Terraform(tmp_path / "plain", terraform.program)
    with running_cloud() as ours, running_cloud() as theirs:
        for each, url in ((terraform, ours), (plain, theirs)):
            s3(url).create_bucket(Bucket="by-hand")
            start(each, url, EDITS)

        for side in (1, 2):
            write(terraform, EDITS, side)
            write(plain, EDITS, side)
            done = kl(terraform).attempt(*APPLY, "-allow-removed")
            assert (done.exit_code, RELAYED in done.err) == (0, True), done
            plain.apply()
            assert objects(terraform) == objects(plain)
        terraform("plan", "-detailed-exitcode")
