"""A deployer's name in `default_tags` neither dirties a refresh nor buries a real change."""

import pytest

from tests.support.clouds.cloud import provider_block, running_cloud
from tests.support.modules.scoped_plans import install_providers, run

pytestmark = pytest.mark.costly

PARAMETERS = """
variable "deployer" {}
variable "size" { default = "small" }
resource "aws_ssm_parameter" "all" {
  for_each = toset(["a", "b", "c", "d", "z"])
  name     = each.key
  type     = "String"
  value    = "x"
  tags     = each.key == "z" ? { size = var.size } : null
}
"""


def test_another_deployer(terraform):
    install_providers(terraform, "aws")
    tags = "default_tags { tags = { deployed_by = var.deployer } }"
    with running_cloud() as url:
        terraform.write(provider_block(url).replace("endpoints {", f"{tags}\nendpoints {{"), "p.tf")
        terraform.write(PARAMETERS)
        run(terraform, "apply -auto-approve -var deployer=ann")
        run(terraform, "refresh -var deployer=nightly")
        assert "No changes" in terraform("plan", "-var", "deployer=ann")

        edit = "-var deployer=bob -var size=large"
        run(terraform, f"plan -changed -refresh {edit} -values -summary plan.md")
    summary = (terraform.folder / "plan.md").read_text()
    real, retagged = (line for line in summary.splitlines() if line.startswith("| update"))
    assert '["z"]' in real
    assert retagged.endswith("and 1 more | only default tags: `deployed_by` |")
    assert summary.count("# update") == 2
    assert "and the same default tags of 3 other objects" in summary
