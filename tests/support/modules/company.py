"""The AWS configuration of a small company, and 20 everyday edits. Its root is envs/prod."""

_MOTO = """
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_requesting_account_id  = true
"""
PROVIDER = f'provider "aws" {{\n  region = "eu-west-1"{_MOTO}}}\n'
ALIAS = f'provider "aws" {{\n  alias  = "us"\n  region = "us-east-1"{_MOTO}}}\n'

FILES = """
terraform { required_version = ">= 1.7" }
-- variables.tf --
variable "owner" { type = string }
variable "retention_days" {
  default = 14
  validation {
    condition     = var.retention_days >= 7
    error_message = "Keep logs for at least a week."
  }
}
-- terraform.tfvars --
owner = "platform"
-- locals.tf --
locals {
  repository = "${path.module}/../.."
  tags       = { Owner = var.owner, Stage = "prod" }
  teams      = yamldecode(file("../../config/teams.yaml"))
}
-- network.tf --
locals { port = 443 }
resource "aws_vpc" "main" {
  cidr_block = "10.0.0.0/16"
  tags       = merge(local.tags, { Name = "main" })
}
resource "aws_subnet" "private" {
  count      = 2
  vpc_id     = aws_vpc.main.id
  cidr_block = cidrsubnet(aws_vpc.main.cidr_block, 8, count.index)
}
-- security.tf --
resource "aws_security_group" "web" {
  name   = "web"
  vpc_id = aws_vpc.main.id
}
resource "aws_vpc_security_group_ingress_rule" "web" {
  security_group_id = aws_security_group.web.id
  cidr_ipv4         = "10.0.0.0/8"
  ip_protocol       = "tcp"
  from_port         = local.port
  to_port           = local.port
}
-- teams.tf --
module "team" {
  source         = "../../modules/team"
  for_each       = local.teams
  name           = each.key
  contact        = each.value.contact
  retention_days = var.retention_days
}
-- users.tf --
resource "aws_iam_user" "person" {
  for_each = fileset("${local.repository}/config/users", "*.yaml")
  name     = trimsuffix(each.key, ".yaml")
  tags     = yamldecode(file("${local.repository}/config/users/${each.key}"))
}
-- alerts.tf --
resource "aws_sns_topic" "alerts" {
  name         = "alerts"
  display_name = "Alerts"
}
-- function.tf --
data "archive_file" "notify" {
  type        = "zip"
  source_dir  = "${local.repository}/functions/notify"
  output_path = "${local.repository}/build/notify.zip"
}
resource "aws_lambda_function" "notify" {
  function_name    = "notify"
  role             = aws_iam_role.notify.arn
  handler          = "main.handle"
  runtime          = "python3.12"
  timeout          = 10
  filename         = data.archive_file.notify.output_path
  source_code_hash = data.archive_file.notify.output_base64sha256
}
resource "aws_sns_topic_subscription" "notify" {
  topic_arn = aws_sns_topic.alerts.arn
  protocol  = "lambda"
  endpoint  = aws_lambda_function.notify.arn
}
-- iam.tf --
resource "aws_iam_role" "notify" {
  name               = "notify"
  assume_role_policy = templatefile("${path.module}/templates/trust.json", { service = "lambda" })
}
data "aws_iam_policy_document" "notify" {
  statement {
    actions   = ["sns:Publish", "s3:GetObject"]
    resources = [aws_sns_topic.alerts.arn, module.team["data"].bucket_arn]
  }
}
resource "aws_iam_role_policy" "notify" {
  role   = aws_iam_role.notify.id
  policy = data.aws_iam_policy_document.notify.json
}
-- parameters.tf --
resource "aws_ssm_parameter" "subnets" {
  provider = aws.us
  name     = "/prod/subnets"
  type     = "String"
  value    = join(",", aws_subnet.private[*].id)
}
-- legacy.tf --
resource "aws_iam_group" "legacy" { name = "legacy" }
-- outputs.tf --
output "vpc" { value = aws_vpc.main.id }
-- templates/trust.json --
{"Version": "2012-10-17", "Statement": [
  {"Effect": "Allow", "Action": "sts:AssumeRole",
   "Principal": {"Service": "${service}.amazonaws.com"}}
]}
-- ../../config/teams.yaml --
data: { contact: data-oncall }
web: { contact: web-oncall }
-- ../../config/users/deploy.yaml --
Role: pipeline
-- ../../functions/notify/main.py --
def handle(event, context):
    return "sent"
-- ../../modules/team/variables.tf --
variable "name" {}
variable "contact" {}
variable "retention_days" {}
-- ../../modules/team/main.tf --
resource "aws_s3_bucket" "files" { bucket = "company-${var.name}" }
resource "aws_s3_bucket_public_access_block" "files" {
  bucket            = aws_s3_bucket.files.id
  block_public_acls = false
}
resource "aws_cloudwatch_log_group" "app" {
  name              = "/teams/${var.name}"
  retention_in_days = var.retention_days
  tags              = { Contact = var.contact }
}
output "bucket_arn" { value = aws_s3_bucket.files.arn }
"""

_TEAMS = "../../config/teams.yaml"
_LEGACY = 'resource "aws_iam_group" "legacy" { name = "legacy" }'
_MOVED = "\nmoved {\nfrom = aws_iam_group.legacy\nto = aws_iam_group.old\n}"
_REMOVED = "removed {\nfrom = aws_iam_group.legacy\nlifecycle { destroy = false }\n}"
# File, old text, new text, and whether the plan of that file has all changes of the full plan.
EDITS = {
    "a tag of the VPC": ("network.tf", 'Name = "main"', 'Name = "core"', True),
    "a third subnet": ("network.tf", "= 2", "= 3", False),
    "a local beside resources": ("network.tf", "443", "8443", False),
    "a renamed security group": ("security.tf", '= "web"', '= "www"', True),
    "a shared tag": ("locals.tf", '"prod"', '"production"', True),
    "a value in tfvars": ("terraform.tfvars", "platform", "operations", True),
    "a default": ("variables.tf", "14", "30", True),
    "a new team": (_TEAMS, "web:", "ml: { contact: ml }\nweb:", True),
    "a contact in YAML": (_TEAMS, "web-oncall", "frontend", True),
    "a new user file": ("../../config/users/backup.yaml", "", "Role: backup\n", True),
    "a setting in a module": ("../../modules/team/main.tf", "false", "true", True),
    "a replaced topic": ("alerts.tf", '= "alerts"', '= "alarms"', False),
    "an updated topic": ("alerts.tf", '"Alerts"', '"Alarms"', False),
    "the code of a function": ("../../functions/notify/main.py", "sent", "done", True),
    "a template": ("templates/trust.json", '"Effect"', '"Sid": "Trust", "Effect"', True),
    "a policy document": ("iam.tf", "s3:GetObject", "s3:ListBucket", True),
    "a resource of the alias": ("parameters.tf", '","', '";"', True),
    "a rename with moved": (
        "legacy.tf",
        _LEGACY,
        _LEGACY.replace("legacy", "old", 1) + _MOVED,
        True,
    ),
    "a resource that is forgotten": ("legacy.tf", _LEGACY, _REMOVED, True),
    "an output": ("outputs.tf", "main.id", "main.arn", True),
}


def cloud_variables(url):
    """Send every service to moto. An `endpoints` block would double the cost of each plan."""
    return {
        "AWS_ENDPOINT_URL": url,
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
