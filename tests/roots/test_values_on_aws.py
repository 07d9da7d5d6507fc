"""With the AWS provider, a preview's values bind the apply, and stop nothing needlessly."""

import pytest

from tests.support.clouds.cloud import provider_block, running_cloud
from tests.support.modules.scoped_plans import install_providers

pytestmark = pytest.mark.costly

PLAN = "-values -out ../review.json -summary ../plan.md"
APPLY = "apply -recursive ../review.json"
NETWORK = """
R "a" { input = [80, 443] }
output "id" { value = T.a.id }
output "ports" { value = T.a.output }
output "pin" {
  value     = "kiwi"
  sensitive = true
}
"""
APP = """READ(net)
variable "action" { default = "ssm:Get" }
resource "aws_ssm_parameter" "pin" {
  name  = "pin"
  type  = "SecureString"
  value = O.net.pin
}
data "aws_iam_policy_document" "a" {
  statement {
    actions   = [var.action]
    resources = ["arn:aws:s3:::${O.net.id}"]
  }
}
resource "aws_iam_policy" "a" { policy = data.aws_iam_policy_document.a.json }
R "reader" { input = "${var.action} ${aws_ssm_parameter.pin.arn}" }
resource "aws_security_group" "a" {
  tags = { Name = "a" }
  dynamic "ingress" {
    for_each = O.net.ports
    content {
      from_port   = ingress.value
      to_port     = ingress.value
      protocol    = "tcp"
      cidr_blocks = ["10.0.0.0/8"]
    }
  }
}
"""


def test_a_preview_on_unknown_outputs(repository):
    install_providers(repository.terraform, "aws")
    summary = repository.top.parent / "plan.md"
    with running_cloud() as url:
        tags = 'default_tags { tags = { Team = "shop", Net = O.net.id } }'
        provider = provider_block(url).replace(
            "endpoints {", f'{tags}\nendpoints {{\nec2 = "{url}"'
        )
        repository.root("net", NETWORK)
        repository.root("app", provider + APP)
        repository.plan(PLAN)
        assert 'actions = ["ssm:Get"]' in summary.read_text()

        _, detail = repository.kl(APPLY, 1, TF_VAR_action="*").table["app"]
        assert detail.startswith(
            "these values were not reviewed: data.aws_iam_policy_document.a has"
            ' statement.actions = "*" instead of "ssm:Get"; review again'
        )
        assert repository.kl(APPLY).results == {"app": "applied"}

        repository.plan(PLAN, TF_VAR_action="ssm:Put")
    assert '-> "ssm:Put arn:aws:ssm:' in summary.read_text()
    assert "kiwi" not in summary.read_text()
