"""Large calls and large output end in Terraform's result, too."""

import pytest

from tests.support.clouds.relay import relaying, running_api, was_relayed
from tests.support.modules.scoped_plans import install_providers

pytestmark = pytest.mark.slow

LARGE = 'file("large.txt")'
NOISY = """
provider "aws" {
  alias                       = "ALIAS"
  region                      = "us-east-1"
  profile                     = "noisy"
  shared_config_files         = ["aws.ini"]
  skip_credentials_validation = true
  skip_requesting_account_id  = true
  skip_metadata_api_check     = true
}
data "aws_partition" "ALIAS" { provider = aws.ALIAS }
"""
CREDENTIALS = """
head -c 100000 /dev/zero >&2
echo '{"Version": 1, "AccessKeyId": "test", "SecretAccessKey": "test"}'
"""


@pytest.mark.opentofu
@pytest.mark.parametrize("size", [200_000, 300_000])
def test_a_large_call_that_needs_another_process(terraform, size):
    install_providers(terraform, "restapi")
    terraform.write("x" * size, "large.txt")
    with running_api() as api:
        text = api.configuration("east").replace("  uri", f"  id_attribute = {LARGE}\n  uri")
        terraform.write(text.replace("  path", '  id_attribute = "id"\n  path'))
        terraform("init")
        done = relaying(terraform).attempt("plan")
    assert done.exit_code == 0, done.err
    assert '+ east = "east"' in done.out
    assert was_relayed(done, "restapi") == (size < 256 * 1024)


@pytest.mark.costly
def test_a_plugin_that_writes_much_to_standard_error(terraform):
    """The AWS provider passes its standard error on to a credential program."""
    install_providers(terraform, "aws")
    terraform.write("".join(NOISY.replace("ALIAS", alias) for alias in ("east", "west")))
    terraform.write("[profile noisy]\ncredential_process = sh credentials.sh\n", "aws.ini")
    terraform.write(CREDENTIALS, "credentials.sh")
    terraform("init")
    done = relaying(terraform).attempt("plan")
    assert done.exit_code == 0, done.err
    assert was_relayed(done, "aws")
