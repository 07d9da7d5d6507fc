"""A small repository of each layout plans empty after the switch, in kl and in Terraform."""

import shutil
import subprocess
from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.clouds.buckets import Bucket, aws_variables, use_cloud
from tests.support.modules.switching import tables, write
from tests.support.modules.terraform import Terraform, programs

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not programs(), reason="no terraform")]

NETWORK = 'variable "env" {}\noutput "id" { value = "net-${var.env}" }\n'
USES_UP = """resource "terraform_data" "a" {
  triggers_replace = data.terraform_remote_state.up.outputs.id
}
"""


class Move:
    """Applies root modules on their old backends, and checks them after the switch."""

    def __init__(self, kl, service, cloud):
        self._kl, self.variables = kl, aws_variables(cloud)
        self._options = f"-state-url={service.url}"
        self.prefix = uuid4().hex
        Path(".git").mkdir()

    def terraform(self, name):
        program = next(iter(programs().values()))
        return Terraform(Path(name).resolve(), program, dict(self.variables))

    def apply(self, name, *words, init=(), workspace=None):
        terraform = self.terraform(name)
        terraform("init", "-reconfigure", *(f"-backend-config={each}" for each in init))
        if workspace:
            terraform("workspace", "new", workspace)
        terraform.apply(None, *words)

    def migrate(self, *words, below="", exit_code=0):
        done = self._kl("migrate", *words, f"-prefix={self.prefix}/{below}", self._options)
        assert done.exit_code == exit_code, (done.out, done.err)
        return done.lines

    def require_empty_plans(self, number, *roots):
        done = self._kl("plan", "-recursive", "-detailed-exitcode")
        assert done.exit_code == 0, (done.out, done.err)
        assert f"{number} unchanged".encode() in done.out
        for root in roots:
            terraform, words = self.terraform(root.partition(":")[0]), []
            if ":" in root:
                table = tables()[root]
                terraform.variables["TF_HTTP_ADDRESS"] = table["address"]
                words += [f"-var-file={file}" for file in table.get("var_files", ())]
                words += [f"-var={k}={v}" for k, v in table.get("variables", {}).items()]
            terraform("init", "-reconfigure")
            assert "No changes" in terraform("plan", "-detailed-exitcode", *words)


@pytest.fixture
def move(kl, service, cloud, monkeypatch):
    use_cloud(monkeypatch, cloud)
    return Move(kl, service, cloud)


def partial(bucket, key=None, more=""):
    """Return a backend block without its bucket, and perhaps without its key."""
    text = bucket.backend_block(key, more).replace(f'bucket = "{bucket.name}"', "")
    return text.replace('key = "None"', "")


def reader(bucket, key, name=None):
    config = bucket.backend_arguments(key).replace(f'"{bucket.name}"', name or f'"{bucket.name}"')
    return (
        f'data "terraform_remote_state" "up" {{\nbackend = "s3"\nconfig = {config}\n}}\n{USES_UP}'
    )


@pytest.mark.costly
def test_a_bucket_for_each_account(move, cloud):
    bucket = Bucket(cloud)
    write({"shop/config/backend.tfvars": f'bucket = "{bucket.name}"'})
    write({"shop/net/m.tf": partial(bucket, "shop/net") + NETWORK})
    variables = 'variable "bucket" {}\nvariable "env" {}\n'
    text = partial(bucket, "shop/app") + variables + reader(bucket, "${var.env}/net", "var.bucket")
    write({"shop/app/m.tf": text})
    move.variables |= {"TF_VAR_env": "shop", "TF_VAR_bucket": bucket.name}
    for name in ("net", "app"):
        move.apply(f"shop/{name}", init=["../config/backend.tfvars"])
    move.migrate("from", bucket.url)
    # Only the pipeline's Terraform has those variables, and kl does not.
    lines = move.migrate("switch", ".", "-var=env=shop", "-var-file=../config/backend.tfvars")
    assert lines[-1] == "Switched 2 root modules and 1 reader"
    move.require_empty_plans(2, "shop/app")


@pytest.mark.costly
def test_a_bucket_for_each_environment(move, cloud):
    buckets = {"dev": Bucket(cloud), "prod": Bucket(cloud)}
    one = buckets["dev"]
    write({"net/m.tf": partial(one, "net") + NETWORK})
    text = partial(one, "app") + 'variable "bucket" {}\n' + reader(one, "net", "var.bucket")
    write({"app/m.tf": text})
    for env, bucket in buckets.items():
        file = f"backends/{env}.tfvars"
        write({file: f'bucket = "{bucket.name}"', f"net/{env}.tfvars": f'env = "{env}"'})
        move.apply("net", f"-var-file={env}.tfvars", init=[f"../{file}"])
        move.apply("app", f"-var-file=../{file}", init=[f"../{file}"])
        move.migrate("from", bucket.url, below=env)
    assert move.migrate("switch", ".")[-1] == "Switched 2 root modules and 1 reader"
    move.require_empty_plans(4, "app:dev", "app:prod")


@pytest.mark.costly
def test_keys_that_only_the_pipeline_has(move, cloud):
    bucket = Bucket(cloud)
    write({"net/m.tf": partial(bucket) + NETWORK})
    for env in ("dev", "prod"):
        write({f"net/vars/{env}.tfvars": f'env = "{env}"'})
        init = f"bucket={bucket.name}", f"key=net/{env}.tfstate"
        move.apply("net", f"-var-file=vars/{env}.tfvars", init=init)
    move.migrate("from", bucket.url)
    move.migrate("switch", ".", "-backend-config=key={dir}/{env}.tfstate")
    move.require_empty_plans(2, "net:prod")


def library(path, text):
    write({path / "main.tf": text})
    git = ["git", "-C", path, "-c", "user.name=a", "-c", "user.email=a@example.com"]
    for words in (["init", "-q"], ["add", "."], ["commit", "-qm", "a"]):
        subprocess.run([*git, *words], check=True)
    return f'module "m" {{ source = "git::file://{path.resolve()}" }}\n'


@pytest.mark.costly
def test_workspaces_below_prefixes(move, cloud):
    bucket = Bucket(cloud)
    call = library(Path(".m"), 'resource "terraform_data" "a" { triggers_replace = path.module }')
    texts = {
        "net": call + 'output "id" { value = "net-${terraform.workspace}" }',
        "app": reader(bucket, "net/${terraform.workspace}/terraform.tfstate"),
    }
    for name, text in texts.items():
        block = bucket.backend_block("terraform.tfstate", f'workspace_key_prefix = "{name}"')
        write({f"{name}/m.tf": block + text})
        for workspace in ("dev", "prod"):
            move.apply(name, workspace=workspace)
    shutil.rmtree("net/.terraform")
    move.migrate("from", bucket.url, *(f"-workspace-key-prefix={name}" for name in texts))
    assert move.migrate("switch", ".")[-1] == "Switched 2 root modules and 1 reader"
    assert not Path("net/.terraform").exists()
    move.require_empty_plans(4, "net:prod", "app:dev")


@pytest.mark.parametrize("has_older_one", [False, True])
def test_a_module_that_is_not_installed_is_searched(move, has_older_one):
    text = 'resource "terraform_data" "a" { input = terraform.workspace }'
    write({"app/m.tf": library(Path(".m"), text)})
    move.apply("app", workspace="prod")
    shutil.rmtree("app/.terraform")
    if has_older_one:
        older = '{"Modules": [{"Key": "m", "Source": "git::file:///older", "Dir": ".terraform/m"}]}'
        write({"app/.terraform/modules/modules.json": older, "app/.terraform/m/main.tf": ""})
    move.migrate("from", ".")
    reason = "app: main.tf:1 uses terraform.workspace in a child module, module.m;"
    assert reason in "".join(move.migrate("switch", ".", exit_code=1))


@pytest.mark.costly
def test_a_copy_of_a_gcs_bucket(move):
    """No emulator is at hand, so the local backend writes the objects."""
    bucket = uuid4().hex
    path = f"../.copy/{bucket}/%s/default.tfstate"
    block = 'data "terraform_remote_state" "up" {\nbackend = "%s"\nconfig = { %s }\n}\n' + USES_UP
    write({"net/m.tf": 'output "id" { value = "net" }'})
    write({"app/m.tf": block % ("local", f'path = "{path % "net"}"')})
    for name in ("net", "app"):
        write({f"{name}/b.tf": f'terraform {{\nbackend "local" {{ path = "{path % name}" }}\n}}'})
        move.apply(name)
        arguments = f'bucket = "{bucket}"\nprefix = "{name}"'
        write({f"{name}/b.tf": f'terraform {{\nbackend "gcs" {{\n{arguments}\n}}\n}}'})
    write({"app/m.tf": block % ("gcs", f'bucket = "{bucket}", prefix = "net"')})
    move.migrate("from", ".copy")
    assert move.migrate("switch", ".")[-1] == "Switched 2 root modules and 1 reader"
    shutil.rmtree(".copy")
    move.require_empty_plans(2, "app")


@pytest.mark.costly
def test_a_copy_of_an_azure_container_with_workspaces(move):
    """As for gcs. The blob of a workspace is KEYenv:WORKSPACE."""
    account = uuid4().hex
    copy = Path(".copy", account, "states")
    copy.mkdir(parents=True)
    block = 'data "terraform_remote_state" "up" {\nbackend = "%s"\nconfig = { %s }\n}\n' + USES_UP
    named = 'resource "terraform_data" "b" { triggers_replace = terraform.workspace }\n'
    write({"net/m.tf": 'output "id" { value = "net" }', "app/n.tf": named})
    write({"app/m.tf": block % ("local", 'path = "../net/terraform.tfstate"')})
    move.apply("net")
    move.apply("app")
    move.apply("app", workspace="prod")
    Path("net/terraform.tfstate").rename(copy / "net.tfstate")
    Path("app/terraform.tfstate").rename(copy / "app.tfstate")
    Path("app/terraform.tfstate.d/prod/terraform.tfstate").rename(copy / "app.tfstateenv:prod")
    shutil.rmtree("app/.terraform")
    place = f'storage_account_name = "{account}"\ncontainer_name = "states"\nkey = "%s.tfstate"'
    for name in ("net", "app"):
        write({f"{name}/b.tf": f'terraform {{\nbackend "azurerm" {{\n{place % name}\n}}\n}}'})
    write({"app/m.tf": block % ("azurerm", place % "net")})
    move.migrate("from", ".copy")
    assert move.migrate("switch", ".")[-1] == "Switched 2 root modules and 1 reader"
    shutil.rmtree(".copy")
    move.require_empty_plans(3, "net", "app:default", "app:prod")
