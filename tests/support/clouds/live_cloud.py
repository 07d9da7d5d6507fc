"""Look at the objects in moto, change them by hand, and make it refuse calls."""

import shutil
from contextlib import contextmanager

import boto3
import httpx

from tests.support.modules.company import cloud_variables
from tests.support.modules.scoped_plans import install_providers, skip_checksums

_LOCK_FILE = ".terraform.lock.hcl"
_COMPLETE_LOCK_FILE = ".terraform/complete.lock.hcl"
PROVIDER = """
provider "aws" {
  region                      = "eu-west-1"
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}
"""


class LiveCloud:
    """A client for a cloud that `running_cloud` has started."""

    def __init__(self, url):
        self.url = url
        options = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
        self.ssm = boto3.client("ssm", "eu-west-1", endpoint_url=url, **options)
        self.iam = boto3.client("iam", "eu-west-1", endpoint_url=url, **options)

    def prepare(self, terraform):
        """Give a directory the AWS provider for this cloud."""
        install_providers(terraform, "aws")
        terraform.variables.update(cloud_variables(self.url))
        terraform.write(PROVIDER, "providers.tf")
        terraform("init")
        shutil.copy(terraform.folder / _LOCK_FILE, terraform.folder / _COMPLETE_LOCK_FILE)
        skip_checksums(terraform)

    def requests(self):
        """Return the number of requests that the cloud has received."""
        return int(self._control("requests"))

    @contextmanager
    def refusing(self):
        """Deny the updates of parameters and policies."""
        self._control("refuse")
        try:
            yield
        finally:
            self._control("allow")

    def actions(self):
        """Return the actions that the cloud has been asked for since the last call."""
        return self._control("actions").splitlines()

    @contextmanager
    def denying(self, pattern):
        """Deny the actions that match a regular expression."""
        self._control(f"deny?{pattern}")
        try:
            yield
        finally:
            self._control("deny")

    def set_parameter(self, name, value):
        self.ssm.put_parameter(Name=name, Value=value, Type="String", Overwrite=True)

    def objects(self, prefix):
        """Return the values of the parameters and the actions of the policies below /prefix/."""
        parameters = self.ssm.get_parameters_by_path(Path=f"/{prefix}")["Parameters"]
        found = {each["Name"].rpartition("/")[2]: each["Value"] for each in parameters}
        for policy in self.iam.list_policies(Scope="Local")["Policies"]:
            if policy["Path"] == f"/{prefix}/":
                version = self.iam.get_policy_version(
                    PolicyArn=policy["Arn"], VersionId=policy["DefaultVersionId"]
                )
                found["policy"] = version["PolicyVersion"]["Document"]["Statement"][0]["Action"]
        return found

    def _control(self, name):
        return httpx.get(f"{self.url}/control/{name}", trust_env=False).text


@contextmanager
def with_checksums(terraform):
    """Restore the lock file's hashes for a while. kl refresh starts no provider without them."""
    shutil.copy(terraform.folder / _COMPLETE_LOCK_FILE, terraform.folder / _LOCK_FILE)
    yield
    skip_checksums(terraform)


def parameter(prefix, name, value, more=""):
    """Return the block of the parameter /prefix/name. `value` is an HCL expression."""
    return (
        f'resource "aws_ssm_parameter" "{name}" {{\n'
        f'name = "/{prefix}/{name}"\ntype = "String"\nvalue = {value}\n{more}\n}}\n'
    )


def policy(prefix, action):
    """Return the block of a policy that allows one action."""
    statement = f'{{ Effect = "Allow", Action = "{action}", Resource = "*" }}'
    return (
        f'resource "aws_iam_policy" "policy" {{\nname = "{prefix}"\npath = "/{prefix}/"\n'
        f'policy = jsonencode({{ Version = "2012-10-17", Statement = [{statement}] }})\n}}\n'
    )
