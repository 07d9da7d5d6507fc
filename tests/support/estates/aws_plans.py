"""One state and one plan of the real AWS provider on moto, with cases for every shipped policy.

The provider takes seconds to start, so all tests share them. The plan sets `var.edited`.
"""

import json

import boto3

from tests.support.clouds.cloud import running_cloud
from tests.support.modules.scoped_plans import install_providers, skip_checksums

ACCOUNT, REGION = "123456789012", "eu-west-1"
SECRET_RANGE, SECRET_NAME = "10.0.77.0/24", "name-that-is-a-secret"

_EXISTING = """
variable "edited" { default = false }
provider "aws" {
  default_tags { tags = { owner = "platform", environment = "prod" } }
}
provider "aws" { alias = "untagged" }

resource "aws_vpc" "main" { cidr_block = "10.0.0.0/16" }
resource "aws_sns_topic" "main" { name = "alerts" }
resource "aws_cloudwatch_log_group" "main" { name = "api" }
resource "aws_cloudwatch_event_rule" "main" {
  name          = "deploys"
  event_pattern = local.pattern
}
resource "aws_iam_role" "main" {
  name               = "api"
  assume_role_policy = local.trust
}
resource "aws_sqs_queue" "main" {
  provider = aws.untagged
  name     = "jobs"
  lifecycle { ignore_changes = all }
}
resource "aws_db_instance" "main" {
  for_each       = toset(var.edited ? ["kept", "replaced"] : ["kept", "replaced", "destroyed"])
  provider       = aws.untagged
  identifier     = each.key
  instance_class = "db.t3.micro"
  lifecycle { ignore_changes = all }
}

# The plan removes one of the two violations of each of these.
resource "aws_cloudwatch_log_group" "improved" {
  provider = aws.untagged
  name     = "improved"
  tags     = var.edited ? { owner = "platform" } : {}
}
resource "aws_security_group" "improved" {
  vpc_id = aws_vpc.main.id
  dynamic "ingress" {
    for_each = var.edited ? [3389] : [22, 3389]
    content {
      protocol    = "tcp"
      from_port   = ingress.value
      to_port     = ingress.value
      cidr_blocks = ["0.0.0.0/0"]
    }
  }
}

resource "aws_security_group" "office" {
  for_each = { retagged = 22, edited = var.edited ? 23 : 22 }
  tags     = { edited = var.edited }
  ingress {
    protocol    = "tcp"
    from_port   = each.value
    to_port     = each.value
    cidr_blocks = [sensitive("198.51.100.0/24")]
  }
}

locals {
  pattern = jsonencode({ source = ["app"] })
  trust = jsonencode({ Version = "2012-10-17", Statement = [{
    Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" }
  }] })
}
"""
# After creating one of these, the provider would wait for up to a minute.
# Terraform 1.5 allows neither variables nor for_each here.
_IMPORTS = """
import {
  to = aws_sqs_queue.main
  id = "QUEUE_URL"
}
import {
  to = aws_db_instance.main["kept"]
  id = "kept"
}
import {
  to = aws_db_instance.main["replaced"]
  id = "replaced"
}
import {
  to = aws_db_instance.main["destroyed"]
  id = "destroyed"
}
"""
_NEW = """
resource "terraform_data" "later" {}
locals { unknown = terraform_data.later.id }

resource "aws_vpc" "new" {
  for_each = { inside = "10.0.1.0/24", adjacent = "10.1.0.0/16", unknown = local.unknown }
  cidr_block = each.value
}
resource "aws_vpc" "masked" { cidr_block = sensitive("SECRET_RANGE") }
resource "aws_vpc_ipv4_cidr_block_association" "new" {
  vpc_id     = aws_vpc.new["adjacent"].id
  cidr_block = "10.0.2.0/24"
}

resource "aws_sqs_queue" "new" {
  for_each = { taken = "jobs", free = "alerts", unknown = local.unknown }
  name     = each.value
}
resource "aws_sqs_queue" "masked" {
  count = 2
  name  = sensitive("SECRET_NAME-${count.index}")
}
resource "aws_sns_topic" "new" {
  for_each = { taken = "eu-west-1", free = "us-east-1" }
  name     = "alerts"
  region   = each.value
}
resource "aws_cloudwatch_log_group" "new" {
  for_each = { taken = "api", free = "API" }
  name     = each.value
}
resource "aws_cloudwatch_event_rule" "new" {
  for_each       = { taken = "default", free = "other", unknown = local.unknown }
  name           = "deploys"
  event_bus_name = each.value
  event_pattern  = local.pattern
}
resource "aws_iam_role" "new" {
  for_each           = { taken = "API", free = "worker" }
  name               = each.value
  assume_role_policy = local.trust
}

resource "aws_security_group" "new" {
  for_each = { public = "0.0.0.0/0", private = "10.0.0.0/8", unknown = local.unknown }
  ingress {
    protocol    = "tcp"
    from_port   = 22
    to_port     = 22
    cidr_blocks = [each.value]
  }
}
resource "aws_security_group" "masked" {
  ingress {
    protocol    = "tcp"
    from_port   = 22
    to_port     = 22
    cidr_blocks = sensitive(["SECRET_RANGE"])
  }
}
resource "aws_security_group" "without_rules" {}
resource "aws_security_group" "unknown_list" { ingress = jsondecode(local.unknown) }
resource "aws_security_group" "unknown_blocks" {
  dynamic "ingress" {
    for_each = split(",", local.unknown)
    content {
      protocol    = "tcp"
      from_port   = 22
      to_port     = 22
      cidr_blocks = [ingress.value]
    }
  }
}
resource "aws_security_group" "public_beside_unknown" {
  ingress {
    protocol    = "tcp"
    from_port   = 22
    to_port     = 22
    cidr_blocks = ["0.0.0.0/0", local.unknown]
  }
}
resource "aws_security_group" "from_group" {
  ingress {
    protocol        = "tcp"
    from_port       = 22
    to_port         = 22
    security_groups = [local.unknown]
  }
}
resource "aws_security_group_rule" "new" {
  for_each          = toset(["ingress", "egress"])
  type              = each.key
  security_group_id = local.unknown
  protocol          = "-1"
  from_port         = 0
  to_port           = 0
  ipv6_cidr_blocks  = ["::/0"]
}
resource "aws_vpc_security_group_ingress_rule" "new" {
  for_each          = { web = 443, range = 80, unknown = length(local.unknown) }
  security_group_id = local.unknown
  ip_protocol       = "tcp"
  from_port         = each.value
  to_port           = 443
  cidr_ipv4         = "0.0.0.0/0"
}
resource "aws_vpc_security_group_ingress_rule" "masked" {
  security_group_id = local.unknown
  ip_protocol       = "tcp"
  from_port         = sensitive(443)
  to_port           = 443
  cidr_ipv4         = "0.0.0.0/0"
}

resource "aws_s3_bucket" "new" {
  for_each = {
    complete      = { owner = "app", environment = "prod" }
    partial       = { owner = "app" }
    none          = null
    empty_value   = { note = "", owner = "app" }
    empty_extra   = { note = "", owner = "app", environment = "prod" }
    unknown_value = { owner = local.unknown, environment = local.unknown }
    unknown_map   = jsondecode(local.unknown)
  }
  provider = aws.untagged
  tags     = each.value
}
resource "aws_s3_bucket" "masked" {
  provider = aws.untagged
  tags     = sensitive({ owner = "SECRET_NAME", environment = "prod" })
}
resource "aws_s3_bucket" "defaults" { tags = { build = local.unknown } }
resource "aws_s3_bucket" "defaults_and_empty" { tags = { note = "" } }

resource "aws_s3_bucket" "logs" {
  for_each = toset(["a", "b"])
  bucket   = "logs-${each.key}"
}
resource "aws_s3_bucket_public_access_block" "by_id" {
  for_each = aws_s3_bucket.logs
  bucket   = each.value.id
}
resource "aws_s3_bucket_public_access_block" "by_name" { bucket = aws_s3_bucket.logs["a"].bucket }
resource "aws_s3_bucket_public_access_block" "twice" {
  count  = 2
  bucket = aws_s3_bucket.logs["a"].id
}

resource "aws_db_instance" "public" {
  for_each            = { demo = true, import = true, other = true, private = false }
  instance_class      = "db.t3.micro"
  publicly_accessible = each.value
}
""".replace("SECRET_RANGE", SECRET_RANGE).replace("SECRET_NAME", SECRET_NAME)


def make_state_and_plan(terraform):
    """Return the state document, and the output of `terraform show -json` for the plan."""
    install_providers(terraform, "aws")
    with running_cloud() as url:
        terraform.variables.update(
            AWS_ENDPOINT_URL=url,
            AWS_REGION=REGION,
            AWS_ACCESS_KEY_ID="test",
            AWS_SECRET_ACCESS_KEY="test",
            AWS_EC2_METADATA_DISABLED="true",
        )
        terraform.write(_EXISTING + _IMPORTS.replace("QUEUE_URL", _create_slow_objects(url)))
        terraform("init")
        skip_checksums(terraform)
        terraform.apply()
        terraform.write(_EXISTING + _NEW)
        replaced = '-replace=aws_db_instance.main["replaced"]'
        terraform("plan", "-var=edited=true", replaced, "-out=plan")
        plan = json.loads(terraform("show", "-json", "plan"))
    return json.loads((terraform.folder / "terraform.tfstate").read_text()), plan


def _create_slow_objects(url):
    """Create the databases and the queue, and return the queue's URL."""
    session = boto3.Session("test", "test", region_name=REGION)
    databases = session.client("rds", endpoint_url=url)
    for name in ("kept", "replaced", "destroyed"):
        databases.create_db_instance(
            DBInstanceIdentifier=name, DBInstanceClass="db.t3.micro", Engine="postgres"
        )
    session.client("sqs", endpoint_url=url).create_queue(QueueName="jobs")
    return f"https://sqs.{REGION}.amazonaws.com/{ACCOUNT}/jobs"
