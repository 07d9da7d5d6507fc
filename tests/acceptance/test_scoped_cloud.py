"""Plans of a part with the real provider of AWS, and a cloud on this machine."""

import boto3
import pytest

from tests.support.clouds.cloud import find_mirror, running_cloud
from tests.support.modules.company import PROVIDER, cloud_variables
from tests.support.modules.scoped_plans import kl, skip_checksums, write_version
from tests.support.modules.terraform import Terraform

pytestmark = pytest.mark.slow

REQUIRED = """
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}
"""
PARAMETERS = """
resource "aws_ssm_parameter" "a" {
  name  = "/kl/a"
  type  = "String"
  value = "1"
}
resource "aws_ssm_parameter" "b" {
  name  = "/kl/b"
  type  = "String"
  value = "${aws_ssm_parameter.a.value}-{{1=>2}}"
}
resource "aws_ssm_parameter" "other" {
  name  = "/kl/other"
  type  = "String"
  value = "{{1=>2}}"
}
"""


@pytest.mark.costly
def test_a_neighbour_that_somebody_changed_by_hand_stays(terraform: Terraform) -> None:
    mirror = find_mirror()
    if mirror is None:
        pytest.skip("hashicorp/aws is not installed; name its folder in KL_TEST_PROVIDER_MIRROR")
    terraform.find_providers_in(mirror)
    with running_cloud() as url:
        terraform.variables.update(cloud_variables(url))
        terraform.write(REQUIRED + PROVIDER, "provider.tf")
        write_version(terraform, PARAMETERS, 1)
        terraform("init")
        skip_checksums(terraform)
        terraform.apply()
        keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
        ssm = boto3.client("ssm", "eu-west-1", endpoint_url=url, **keys)
        ssm.put_parameter(Name="/kl/a", Value="by hand", Overwrite=True)
        write_version(terraform, PARAMETERS, 2)

        done = kl(terraform).attempt("apply", "-target=aws_ssm_parameter.b", "-auto-approve")
        assert done.exit_code == 0, done
        assert "a change is pending: aws_ssm_parameter.a" in done.err
        names = ["/kl/a", "/kl/b", "/kl/other"]
        found = ssm.get_parameters(Names=names)["Parameters"]
        assert {item["Name"]: item["Value"] for item in found} == {
            "/kl/a": "by hand",
            "/kl/b": "by hand-2",
            "/kl/other": "1",
        }
