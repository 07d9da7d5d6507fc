"""References in what the real AWS provider stores, compared with Terraform's dependencies.

One environment of six modules is applied to two accounts of moto, with equal names. Each module
then becomes a state of its own, which leaves only the attributes to link them.
"""

import json
import re
from collections import defaultdict

import pytest

from tests.support.clouds.cloud import running_cloud
from tests.support.modules.company import PROVIDER, cloud_variables
from tests.support.modules.scoped_plans import install_providers, skip_checksums
from tests.support.modules.terraform import Terraform, programs
from tests.support.servers.writing import put

pytestmark = pytest.mark.slow

ACCOUNTS = {"prod": "111111111111", "test": "222222222222"}
ACCOUNT = """
provider "aws" {
  alias  = "STAGE"
  region = "eu-west-1"
  assume_role { role_arn = "arn:aws:iam::NUMBER:role/deploy" }
}
module "STAGE" {
  source    = "./environment"
  providers = { aws = aws.STAGE }
  bucket    = module.STAGE-assets.arn
}
module "STAGE-assets" {
  source = "./assets"
  name   = "assets-STAGE"
}
"""
# Buckets are global. A provider that knows its account would put that number into the host name.
MODULES = {
    ".": PROVIDER,
    "assets": """
variable "name" {}
resource "aws_s3_bucket" "assets" { bucket = var.name }
resource "aws_s3_bucket_public_access_block" "assets" { bucket = aws_s3_bucket.assets.id }
output "arn" { value = aws_s3_bucket.assets.arn }
""",
    "environment": """
variable "bucket" {}
module "network" { source = "../network" }
module "storage" { source = "../storage" }
module "messaging" {
  source = "../messaging"
  key    = module.storage.key_id
  bucket = var.bucket
}
module "identity" {
  source = "../identity"
  bucket = var.bucket
  table  = module.storage.table
  secret = module.storage.secret
  topic  = module.messaging.topic
  logs   = module.messaging.logs
}
module "app" {
  source = "../app"
  vpc    = module.network.vpc
  subnet = module.network.subnet
  role   = module.identity.role
  topic  = module.messaging.topic
  logs   = module.messaging.logs
}
""",
    "network": """
resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }
resource "aws_default_security_group" "main" { vpc_id = aws_vpc.main.id }
resource "aws_internet_gateway" "main" { vpc_id = aws_vpc.main.id }
resource "aws_subnet" "public" {
  vpc_id     = aws_vpc.main.id
  cidr_block = "10.0.1.0/24"
}
resource "aws_route_table" "public" {
  vpc_id = aws_vpc.main.id
  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.main.id
  }
}
resource "aws_route_table_association" "public" {
  subnet_id      = aws_subnet.public.id
  route_table_id = aws_route_table.public.id
}
output "vpc" { value = aws_vpc.main.id }
output "subnet" { value = aws_subnet.public.id }
""",
    "storage": """
resource "aws_kms_key" "main" {}
resource "aws_kms_alias" "main" {
  name          = "alias/main"
  target_key_id = aws_kms_key.main.key_id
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
resource "aws_secretsmanager_secret" "db" {
  name       = "db"
  kms_key_id = aws_kms_key.main.arn
}
resource "aws_secretsmanager_secret_version" "db" {
  secret_id     = aws_secretsmanager_secret.db.id
  secret_string = "correct-horse"
}
output "key_id" { value = aws_kms_key.main.key_id }
output "table" { value = aws_dynamodb_table.orders.arn }
output "secret" { value = aws_secretsmanager_secret.db.arn }
""",
    "messaging": """
variable "key" {}
variable "bucket" {}
resource "aws_cloudwatch_log_group" "app" { name = "/app" }
resource "aws_sns_topic" "alerts" {
  name              = "alerts"
  kms_master_key_id = var.key
}
resource "aws_sns_topic_policy" "alerts" {
  arn = aws_sns_topic.alerts.arn
  policy = jsonencode({ Version = "2012-10-17", Statement = [{
    Effect    = "Allow", Action = "sns:Publish", Resource = aws_sns_topic.alerts.arn
    Principal = { Service = "s3.amazonaws.com" }
    Condition = { ArnLike = { "aws:SourceArn" = var.bucket } }
  }] })
}
resource "aws_cloudwatch_event_rule" "nightly" {
  name                = "nightly"
  schedule_expression = "rate(1 day)"
}
resource "aws_cloudwatch_event_target" "nightly" {
  rule = aws_cloudwatch_event_rule.nightly.name
  arn  = aws_sns_topic.alerts.arn
}
output "topic" { value = aws_sns_topic.alerts.arn }
output "logs" { value = aws_cloudwatch_log_group.app.arn }
""",
    "identity": """
variable "bucket" {}
variable "table" {}
variable "secret" {}
variable "topic" {}
variable "logs" {}
resource "aws_iam_role" "api" {
  name = "api"
  assume_role_policy = jsonencode({ Version = "2012-10-17", Statement = [{
    Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" }
  }] })
}
resource "aws_iam_policy" "api" {
  name = "api"
  policy = jsonencode({ Version = "2012-10-17", Statement = [{
    Effect   = "Allow", Action = "*"
    Resource = ["${var.bucket}/uploads/*", var.table, var.secret, var.topic, "${var.logs}:*"]
  }] })
}
resource "aws_iam_role_policy_attachment" "api" {
  role       = aws_iam_role.api.name
  policy_arn = aws_iam_policy.api.arn
}
output "role" { value = aws_iam_role.api.arn }
""",
    "app": """
variable "vpc" {}
variable "subnet" {}
variable "role" {}
variable "topic" {}
variable "logs" {}
data "aws_subnet" "public" { id = var.subnet }
resource "aws_security_group" "api" {
  name   = "api"
  vpc_id = var.vpc
}
resource "aws_vpc_security_group_ingress_rule" "api" {
  security_group_id = aws_security_group.api.id
  ip_protocol       = "-1"
  cidr_ipv4         = data.aws_subnet.public.cidr_block
}
resource "aws_network_interface" "api" {
  subnet_id       = var.subnet
  security_groups = [aws_security_group.api.id]
}
resource "aws_flow_log" "api" {
  vpc_id          = var.vpc
  iam_role_arn    = var.role
  log_destination = var.logs
}
resource "aws_cloudwatch_metric_alarm" "errors" {
  alarm_name          = "api errors"
  namespace           = "api"
  metric_name         = "errors"
  statistic           = "Sum"
  period              = 60
  evaluation_periods  = 1
  comparison_operator = "GreaterThanThreshold"
  alarm_actions       = [var.topic]
}
""",
}
# This dependency passes only a CIDR block, which identifies nothing.
MISSED = {("aws_vpc_security_group_ingress_rule.api", "data.aws_subnet.public")}


@pytest.fixture
def applied(tmp_path):
    """Both accounts as one state."""
    terraform = Terraform(tmp_path / "all", next(iter(programs().values())))
    install_providers(terraform, "aws")
    for name, text in MODULES.items():
        terraform.write(text, f"{name}/main.tf")
    for stage, number in ACCOUNTS.items():
        terraform.write(ACCOUNT.replace("STAGE", stage).replace("NUMBER", number), f"{stage}.tf")
    with running_cloud() as url:
        terraform.variables.update(cloud_variables(url), GOGC="400")
        terraform("init")
        skip_checksums(terraform)
        terraform.apply(None, "-parallelism=30")
    return json.loads((terraform.folder / "terraform.tfstate").read_bytes())


@pytest.mark.costly
def test_references_are_the_dependencies_of_one_state(applied, newest_cluster):
    states, dependencies = defaultdict(list), {}
    for block in applied["resources"]:
        mode = "data." if block["mode"] == "data" else ""
        (one,) = block["instances"]
        address = f"{block['module']}.{mode}{block['type']}.{block['name']}"
        dependencies[address] = set(one.pop("dependencies", ()))
        states["/".join(block["module"].split(".")[1::2])].append(block)
    with newest_cluster.clone() as database, database.connect("kl_query") as analyst:
        for name, blocks in states.items():
            put(database, name, applied | {"resources": blocks})
        found = set(analyst.execute("select address, used_address from resource_references"))
        assert analyst.execute("select * from duplicate_resources").fetchall() == []

    stored = {(user, used) for user, each in dependencies.items() for used in each}
    # Terraform stores no dependencies for a data source, but passes them on to its readers.
    of_data = {
        (
            f"module.{stage}.module.app.data.aws_subnet.public",
            f"module.{stage}.module.network.{used}",
        )
        for stage in ACCOUNTS
        for used in ("aws_subnet.public", "aws_vpc.main")
    }
    assert found - stored == of_data
    stored |= of_data
    direct = {
        (user, used)
        for user, used in stored
        if not any((between, used) in stored for between in dependencies[user])
    }
    missed = {
        tuple(re.sub(r"module\.[\w-]+\.", "", end) for end in pair) for pair in direct - found
    }
    assert missed == MISSED
    assert (len(direct & found), len(direct)) == (64, 66)
