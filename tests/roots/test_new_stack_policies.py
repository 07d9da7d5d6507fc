"""Mandatory policies and the unknown values of new stacks, in real plans."""

from contextlib import ExitStack

import pytest

from pyengine.install import tree
from tests.support.clouds.cloud import running_cloud
from tests.support.modules.scoped_plans import install_providers
from tests.support.states.policies import stored

PROVIDER = """
variable "tags" { default = { owner = "shop", environment = "prod" } }
provider "aws" {
  default_tags { tags = var.tags }
}
"""
NETWORK = """
resource "aws_vpc" "main" {
  cidr_block = "10.77.0.0/16"
  tags       = merge(var.tags, { Name = "main", Note = "" })
}
resource "aws_subnet" "main" {
  vpc_id     = aws_vpc.main.id
  cidr_block = cidrsubnet(aws_vpc.main.cidr_block, 8, 1)
  tags       = { Network = aws_vpc.main.id }
}
output "id" { value = aws_vpc.main.id }
"""
APP = """READ(net)
variable "has_storage" { default = true }
variable "name" { default = null }
variable "password" {
  default   = "correct-horse-battery"
  sensitive = true
}
R "suffix" {}
resource "aws_security_group" "web" {
  vpc_id = O.net.id
  dynamic "ingress" {
    for_each = [80, 443]
    content {
      protocol    = "tcp"
      from_port   = ingress.value
      to_port     = ingress.value
      cidr_blocks = ["0.0.0.0/0"]
    }
  }
}
resource "aws_security_group" "db" {
  vpc_id = O.net.id
  ingress {
    protocol        = "tcp"
    from_port       = 5432
    to_port         = 5432
    security_groups = [aws_security_group.web.id]
  }
}
resource "aws_security_group" "empty" { vpc_id = O.net.id }
resource "aws_vpc_security_group_ingress_rule" "ssh" {
  security_group_id            = aws_security_group.empty.id
  referenced_security_group_id = aws_security_group.web.id
  ip_protocol                  = "tcp"
  from_port                    = 22
  to_port                      = 22
}
resource "aws_s3_bucket" "files" {
  count  = var.has_storage ? 1 : 0
  bucket = "files-${T.suffix.id}"
}
resource "aws_s3_bucket_public_access_block" "files" {
  count  = length(aws_s3_bucket.files)
  bucket = aws_s3_bucket.files[0].id
}
resource "aws_sns_topic" "alerts" { name = var.name }
resource "aws_cloudwatch_log_group" "app" { name = "app-${T.suffix.id}" }
resource "aws_iam_role" "app" {
  name_prefix = "app-"
  assume_role_policy = jsonencode({ Version = "2012-10-17", Statement = [{
    Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" }
  }] })
}
data "aws_iam_policy_document" "app" {
  statement {
    actions   = ["sns:Publish"]
    resources = [aws_sns_topic.alerts.arn]
  }
}
resource "aws_iam_policy" "app" { policy = data.aws_iam_policy_document.app.json }
resource "aws_iam_role_policy_attachment" "app" {
  role       = aws_iam_role.app.name
  policy_arn = aws_iam_policy.app.arn
}
resource "aws_db_instance" "main" {
  count               = var.has_storage ? 1 : 0
  engine              = "postgres"
  instance_class      = "db.t3.micro"
  allocated_storage   = 5
  username            = "app"
  password            = var.password
  publicly_accessible = false
}
"""
ENCRYPTED_DISKS = """
    select state_name, address, 'not encrypted' as message from planned_changes
    where attributes @? '$.root_block_device[*] ? (@.encrypted == false)'
"""
INSTANCE = """
variable "disks" { default = [] }
R "later" {}
resource "aws_instance" "a" {
  ami           = "ami-12c6146b"
  instance_type = "t3.micro"
  dynamic "root_block_device" {
    for_each = DISKS
    content { encrypted = T.later.id != "" }
  }
}
"""
GROUPS = """
R "later" {}
resource "aws_security_group" "empty" {}
resource "aws_security_group" "open" {
  dynamic "ingress" {
    for_each = split(",", T.later.id)
    content {
      protocol    = "tcp"
      from_port   = 22
      to_port     = 22
      cidr_blocks = ["0.0.0.0/0"]
    }
  }
}
"""
REQUEST = """
R "later" {}
resource "tls_cert_request" "a" {
  private_key_pem = T.later.id
  dynamic "subject" {
    for_each = NAMES
    content { common_name = "*" }
  }
}
"""
COMMON_NAMES = """
    select state_name, address, 'wildcard' as message from planned_changes
    where attributes #>> '{subject,0,common_name}' = '*'
"""
PRIVATE = """
    select state_name, address, 'public' as message from planned_changes
    where attributes #>> '{input,value}' = 'public'
"""


@pytest.fixture
def aws(repository):
    install_providers(repository.terraform, "aws")
    with running_cloud() as url:
        repository.terraform.variables.update(
            AWS_ENDPOINT_URL=url,
            AWS_REGION="eu-west-1",
            AWS_ACCESS_KEY_ID="test",
            AWS_SECRET_ACCESS_KEY="test",
            AWS_EC2_METADATA_DISABLED="true",
        )
        yield


@pytest.mark.costly
@pytest.mark.usefixtures("aws")
def test_the_shipped_policies_stop_no_ordinary_stack(repository, service):
    repository.root("net", PROVIDER + NETWORK)
    repository.root("app", PROVIDER + APP)
    with ExitStack() as policies:
        for path in (tree.directory() / "policies").glob("*.sql"):
            policies.enter_context(stored(service, path.stem, path.read_text()))
        printed = repository.plan().err
        printed += repository.kl_in("net", "apply -auto-approve").err
        printed += repository.kl_in("app", "plan -out=tfplan").err

        repository.plain("app", "plan", "-out=plain")
        repository.write("app/plan.json", repository.plain("app", "show", "-json", "plain"))
        printed += repository.kl_in("app", "check plan.json").out

        # A bucket's tags need S3 Control, and the provider waits a minute for a database.
        done = repository.apply(TF_VAR_has_storage="false")
    assert done.results["app"] == "applied"
    assert "violation of" not in done.err
    notices = [line for line in (printed + done.err).splitlines() if "could not check" in line]
    for unset in (
        "aws_sns_topic",
        "aws_iam_role",
        "aws_security_group",
        "aws_s3_bucket",
        "account",
    ):
        assert unset not in "".join(notices)


@pytest.mark.costly
@pytest.mark.usefixtures("aws")
def test_the_json_alone_shows_the_dynamic_rules_of_a_security_group(repository, service):
    repository.root("a", PROVIDER + GROUPS)
    repository.plain("a", "init")
    repository.plain("a", "plan", "-out=tfplan")
    repository.write("plan.json", repository.plain("a", "show", "-json", "tfplan"))
    with stored(service, "ingress", (tree.directory() / "policies/public_ingress.sql").read_text()):
        printed = repository.kl(
            f"check {repository.prefix}/a=plan.json", 3, KL_STATE_URL=service.url
        ).out
    assert "policy ingress: aws_security_group.open" in printed
    assert "aws_security_group.empty" not in printed


@pytest.mark.costly
@pytest.mark.usefixtures("aws")
def test_an_unknown_value_in_a_dynamic_block_stops(repository, service):
    repository.root("known", PROVIDER + INSTANCE.replace("DISKS", "[1]"))
    repository.root("unknown", PROVIDER + INSTANCE.replace("DISKS", 'split(",", T.later.id)'))
    repository.root("empty", PROVIDER + INSTANCE.replace("DISKS", "var.disks"))
    with stored(service, "disks", ENCRYPTED_DISKS):
        printed = repository.plan(code=1).err
    assert f"{repository.prefix}/known: cannot read root_block_device.0.encrypted" in printed
    assert f"{repository.prefix}/unknown: cannot read root_block_device" in printed
    assert f"aws_instance.a in {repository.prefix}/empty" not in printed


@pytest.mark.costly
def test_the_advice_of_a_stop_leads_to_the_apply(repository, service):
    supplier = 'R "access" { input = "private" }\n'
    reader = 'R "logs" { input = T.access.output }'
    with stored(service, "private", PRIVATE):
        repository.root("a", supplier + reader)
        repository.plain("a", "init")
        stop = repository.kl_in("a", "apply -auto-approve", 1).err
        assert "terraform_data.access supplies it. First apply that in a change of its own" in stop
        for text in (supplier, supplier + reader):
            repository.root("a", text)
            repository.kl_in("a", "apply -auto-approve")

        repository.root("a", supplier.replace("private", "internal") + reader)
        assert "or with -target" in repository.kl_in("a", "apply -auto-approve", 1).err
        repository.kl_in("a", "apply -auto-approve -target terraform_data.access")
        repository.kl_in("a", "apply -auto-approve")
        assert "No changes." in repository.plain("a", "plan")


@pytest.mark.slow
@pytest.mark.parametrize(("planned", "code"), [("T.key.id", 0), ("T.key.output", 1)])
def test_a_saved_plan_is_traced_in_its_own_files(repository, service, planned, code):
    policy = PRIVATE.replace("{input,value}", "{input,value,key_id}")
    module = 'variable "id" {}\nR "user" { input = { key_id = var.id } }'
    root = 'R "key" { input = "a" }\nmodule "m" {\nsource = "./m"\nid = %s\n}'
    repository.write("a/m/main.tf", module)
    repository.root("a", root % planned)
    repository.plain("a", "init")
    repository.plain("a", "plan", "-out=tfplan")
    repository.root("a", root % ("T.key.id" if code else "T.key.output"))
    with stored(service, "private", policy + " and name = 'user'"):
        printed = repository.kl_in("a", "apply tfplan", code).err
    assert ("cannot read input.value.key_id" in printed) == bool(code)


@pytest.mark.costly
def test_a_preview_is_not_stopped_for_what_its_apply_will_know(repository, service):
    repository.root("a", 'R "a" { input = "private" }\noutput "o" { value = T.a.output }')
    repository.root("b", 'READ(a)\nR "b" { input = O.a.o }')
    repository.root("c", 'R "c" { input = timestamp() }')
    with stored(service, "private", PRIVATE):
        printed = repository.plan(code=1).err
        assert "could not check input of terraform_data.b" in printed
        assert f"{repository.prefix}/b: cannot read" not in printed
        assert f"{repository.prefix}/c: cannot read input" in printed
        results = repository.apply(code=1).results
    assert results == {"a": "applied", "b": "applied", "c": "stopped"}


@pytest.mark.slow
@pytest.mark.parametrize(("names", "code"), [('split(",", T.later.id)', 3), ("[]", 0)])
def test_a_check_in_the_root_module_sees_a_dynamic_block(repository, service, names, code):
    install_providers(repository.terraform, "tls")
    repository.root("a", REQUEST.replace("NAMES", names))
    repository.plain("a", "init")
    repository.plain("a", "plan", "-out=tfplan")
    repository.write("a/plan.json", repository.plain("a", "show", "-json", "tfplan"))
    with stored(service, "names", COMMON_NAMES):
        printed = repository.kl(f"-chdir={repository.top}/a check plan.json", code=code).out
    assert ("cannot read subject" in printed) == bool(code)
