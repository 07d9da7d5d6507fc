"""`show -json` has no stored state, so the guards of an encrypted plan need `state pull`."""

import json

import boto3
import pytest

from cli.terraform.plan_file import read_plan
from tests.support.cloud import running_cloud
from tests.support.company import ALIAS, PROVIDER, cloud_variables
from tests.support.documents import instance, resource, state
from tests.support.scoped_plans import install_providers
from tests.support.terraform import programs

on_opentofu = pytest.mark.parametrize(
    "repository", ["tofu"] if "tofu" in programs() else [], indirect=True
)

KEY = "-var=key=a-passphrase-for-this-test"
SETTINGS = """
variable "key" {}
terraform {
  encryption {
    key_provider "pbkdf2" "k" {
      passphrase = var.key
      iterations = 200000
    }
    method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
    plan { method = method.aes_gcm.m }
    STATE
  }
}
"""
USERS = """
resource "aws_iam_user" "a" { name = "app" }
resource "aws_iam_user" "us" {
  name     = "us"
  provider = aws.us
}
"""


@pytest.mark.slow
@on_opentofu
def test_the_wrong_account(repository, service):
    def lost():
        done = repository.kl(f"apply -recursive -auto-approve {KEY}", 1)
        assert service.backend(f"{repository.prefix}/app").get().json() == before
        assert done.results == {"app": "stopped"}
        return done.table["app"][1].split("objects of ")[1].split(";")[0]

    install_providers(repository.terraform, "aws")
    repository.root("app", PROVIDER + ALIAS + USERS)
    repository.write(
        "app/keys.tf", SETTINGS.replace("STATE", "state { method = method.aes_gcm.m }")
    )
    with running_cloud() as url:
        repository.terraform.variables.update(cloud_variables(url))
        repository.apply(KEY)
        before = service.backend(f"{repository.prefix}/app").get().json()
        assert "encrypted_data" in before
        account = boto3.Session("test", "test", region_name="us-east-1")
        iam = account.client("iam", endpoint_url=url)

        iam.delete_user(UserName="us")
        move = "moved {\nfrom = aws_iam_user.a\nto = aws_iam_user.b\n}"
        repository.root("app", PROVIDER + ALIAS + USERS.replace('"a"', '"b"') + move)
        assert lost() == 'provider["hashicorp/aws"].us'

        iam.delete_user(UserName="app")
        repository.root("app", PROVIDER + ALIAS)  # without a block, the plan lists no drift
        assert lost() == 'provider["hashicorp/aws"], provider["hashicorp/aws"].us'


@pytest.mark.slow
@on_opentofu
def test_a_generated_configuration_file_whose_provider_has_no_block_left(repository):
    install_providers(repository.terraform, "local")
    file = 'resource "local_file" "a" {\nfilename = "a.tf"\ncontent = "locals { a = 1 }"\n}'
    repository.root("net", file)
    repository.write("net/keys.tf", SETTINGS.replace("STATE", ""))
    repository.apply(KEY)
    repository.root("net")
    printed = repository.client()(
        f"-chdir={repository.top}/net", "plan", "-target=local_file.a", KEY
    )
    assert "local_file.a will be destroyed" in printed


@pytest.mark.parametrize("indent", [None, 2])
def test_a_pulled_state_among_the_lines_of_a_wrapper(tmp_path, indent):
    (tmp_path / "plan").write_text('{"encrypted_data": ""}')
    kept = resource("kept", instance() | {"skip_destroy": True})
    text = json.dumps(
        state(1, kept, resource("plain", instance())), indent=indent, separators=(",", ":")
    )
    pulled = f"[command]state pull\n{text}\n::debug::stdout: {{}}\n".encode()
    plan = read_plan(tmp_path / "plan", lambda: b"{}", lambda: pulled, tofu=True)
    assert {node.name for node, _ in plan.state.lost_objects()} == {"kept", "plain"}
    assert {node.name for node in plan.state.never_destroyed()} == {"kept"}
