"""kl provider configure -from: Terraform evaluates the provider blocks of a folder."""

from pathlib import Path
from shutil import which
from subprocess import PIPE

import pytest

from tests.provider_stub.install import install_stub
from tests.support.clouds.cloud import find_mirror, provider_block, running_cloud
from tests.support.clouds.refreshing import PROVIDER as WIDGET
from tests.support.clouds.refreshing import Refreshing, widget
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Folders, Terraform
from tests.support.processes.client import Done, start
from tests.support.servers.service import Backend
from tests.support.states.documents import Json, state

pytestmark = pytest.mark.slow

SCHEMA = {
    "block": {
        "attributes": [
            {"name": "region", "type": "string", "optional": True},
            {"name": "token", "type": "string", "optional": True, "sensitive": True},
        ],
        "block_types": [
            {
                "type_name": "assume",
                "nesting": "LIST",
                "block": {
                    "attributes": [
                        {"name": "role", "type": "string", "optional": True},
                        {"name": "password", "type": "string", "optional": True, "sensitive": True},
                    ]
                },
            }
        ],
    }
}
SETTINGS = """
terraform {
  required_providers {
    widget = { source = "registry.terraform.io/acme/widget" }
  }
}
"""
MAIN = """
variable "region" {}
variable "password" {}
variable "token" {
  default   = "t0p"
  sensitive = true
}
variable "nothing" {
  default   = null
  sensitive = true
}
variable "short" {
  default   = "lived"
  ephemeral = true
}
resource "terraform_data" "old" { input = "known" }
resource "terraform_data" "new" {}
resource "terraform_data" "uses" { input = terraform_data.new.id }
module "net" { source = "./net" }

provider "widget" {
  region = upper("${var.region}-${terraform_data.old.output}")
  token  = var.nothing
  assume {
    role     = <<-EOT
      admin
    EOT
    password = var.password
  }
  assume {}
}
provider "widget" {
  alias = "empty"
}
provider "widget" {
  alias = "marked"
  region = var.token
}
provider "widget" {
  alias = "composed"
  token = "x-${var.password}"
}
provider "widget" {
  alias = "unknown"
  region = terraform_data.new.id
}
provider "widget" {
  alias = "dynamic"
  dynamic "assume" {
    for_each = ["a"]
    content { role = assume.value }
  }
}
provider "widget" {
  alias = "ephemeral"
  token = var.short
}
"""
MODULE = """
provider "widget" {
  region = basename(abspath(path.module))
}
"""


JSON = """
{"provider": {"widget": {"alias": "json", "region": "eu", "token": "${var.password}"}}}
"""
FOR_EACH = """
provider "widget" {
  alias    = "by"
  for_each = toset(["eu", "us"])
  region   = "${each.value}-1"
}
"""


def _kl(terraform: Terraform, *words: str) -> Done:
    """Run `kl` with the server that the folder names, and the same program."""
    with start(*words, env=kl(terraform).environment(), stdout=PIPE, stderr=PIPE) as process:
        out, err = process.communicate(timeout=300)
    return Done(process.returncode, out, err.decode())


def _stored(backend: Backend) -> Json:
    found = backend.server.call("provider_configs", state=backend.name)
    return {row["provider"]: row["config"] for row in found}


@pytest.mark.costly
@pytest.mark.opentofu
def test_blocks_of_all_kinds(terraform: Terraform, backend: Backend, tmp_path: Path) -> None:
    install_stub(tmp_path / "mirror", {"tls": True, "provider_schema": SCHEMA})
    terraform.find_providers_in(tmp_path / "mirror")
    terraform.apply('resource "terraform_data" "old" { input = "known" }')
    terraform.write(SETTINGS + MAIN)
    terraform.write(SETTINGS + MODULE, "net/main.tf")
    terraform.write(JSON, "more.tf.json")
    terraform.write('provider "widget" {\n  alias = "json"\n  region = "us"\n}', "a_override.tf")
    terraform("init")
    terraform.variables["TF_VAR_password"] = "s3cret"
    words = ("provider", "configure", "-from", str(terraform.folder), "-json")
    done = _kl(terraform, *words)
    assert done.exit_code == 1
    problems = {row["provider"]: row["problem"] for row in done.json}
    assert "No value for required variable" in problems[WIDGET]
    assert problems[f"{WIDGET}.json"] is None

    done = _kl(terraform, *words, "-var=region=eu")
    assert done.exit_code == 1
    by_hand = "to store this block, use -from-json"
    assert {row["provider"]: row["problem"] for row in done.json} == {
        WIDGET: None,
        f"{WIDGET}.empty": None,
        f"{WIDGET}.marked": "region is secret; set it with TF_VAR_token in the environment",
        f"{WIDGET}.composed": f"token is secret; {by_hand}",
        f"{WIDGET}.unknown": f"region is known only after an apply; {by_hand}",
        f"{WIDGET}.dynamic": None,
        f"{WIDGET}.ephemeral": "token is secret; set it with TF_VAR_short in the environment",
        f"{WIDGET}.json": None,
        f"module.net.{WIDGET}": None,
    }
    password = {"env": "TF_VAR_password"}
    assert _stored(backend) == {
        WIDGET: {
            "region": "EU-KNOWN",
            "token": None,
            "assume": [{"role": "admin\n", "password": password}, {}],
        },
        f"{WIDGET}.empty": {},
        f"{WIDGET}.dynamic": {"assume": [{"role": "a"}]},
        f"{WIDGET}.json": {"region": "us", "token": password},
        f"module.net.{WIDGET}": {"region": "net"},
    }
    assert backend.versions() == 1  # nothing was applied


def test_a_folder_without_provider_blocks(terraform: Terraform, backend: Backend) -> None:
    terraform.apply('resource "terraform_data" "a" {}')
    done = _kl(terraform, "provider", "configure", "-from", str(terraform.folder))
    assert (done.exit_code, _stored(backend)) == (0, {}), done


@pytest.mark.skipif(which("tofu") is None, reason="tofu is not installed")
def test_opentofu_for_each(backend: Backend, tmp_path: Path) -> None:
    """The state still has the provider's name from Terraform, which a refresh looks for."""
    tofu = Folders(tmp_path, ("tofu",))(backend)
    source = "registry.opentofu.org/acme/widget"
    at = Refreshing(backend.server.database, tmp_path / "mirror", backend.name)
    at.provider(source, tls=True, provider_schema=SCHEMA)
    tofu.find_providers_in(tmp_path / "mirror")
    backend.post(state(1, widget("a")))
    tofu.write(SETTINGS.replace("registry.terraform.io/", "") + FOR_EACH)
    tofu("init")
    done = _kl(tofu, "provider", "configure", "-from", str(tofu.folder))
    assert (done.exit_code, done.err) == (0, "")
    assert _stored(backend) == {
        f'{WIDGET}.by["{key}"]': {"region": f"{key}-1"} for key in ("eu", "us")
    }

    keyed = {key: widget(key, provider=f'{WIDGET}.by["{key}"]') for key in ("eu", "ap")}
    backend.post(state(2, *keyed.values()))
    backend.server.call("remove_provider_config", state=at.name, provider=keyed["eu"]["provider"])
    [failure] = _kl(tofu, f"-chdir={tofu.folder}", "refresh", "-json").json["failures"]
    assert failure["address"] == "widget_thing.ap"
    [call] = at.calls("Configure")
    assert b"eu-1" in bytes.fromhex(call["config"])


@pytest.mark.costly
def test_refresh_needs_no_more_setup(terraform: Terraform, backend: Backend) -> None:
    """Two regions of AWS, and a secret that only the environment has."""
    mirror = find_mirror()
    if mirror is None:
        pytest.skip("hashicorp/aws is not installed; name its folder in KL_TEST_PROVIDER_MIRROR")
    terraform.find_providers_in(mirror)
    terraform.variables["TF_VAR_key"] = "s3cret"
    with running_cloud() as url:
        # A provider that missed its block must still stay on this machine.
        terraform.variables.update(AWS_ENDPOINT_URL=url, AWS_EC2_METADATA_DISABLED="true")
        settings, block = provider_block(url).split('provider "aws" {')
        block = block.replace('secret_key = "test"', "secret_key = var.key")
        terraform.write(settings + 'variable "key" { sensitive = true }\n')
        for region in ("eu-west-1", "us-east-1"):
            terraform.write(
                f"""
provider "aws" {{
  alias = "{region}"
  {block.replace("eu-west-1", region)}
resource "aws_ssm_parameter" "{region}" {{
  provider = aws.{region}
  name     = "/kl/{region}"
  type     = "String"
  value    = "1"
}}
""",
                f"{region}.tf",
            )
        terraform("init")
        terraform.apply()
        done = _kl(terraform, f"-chdir={terraform.folder}", "provider", "configure", "-from", ".")
        assert (done.exit_code, done.err) == (0, "")
        assert [config["secret_key"] for config in _stored(backend).values()] == [
            {"env": "TF_VAR_key"}
        ] * 2
        done = _kl(terraform, f"-chdir={terraform.folder}", "refresh", "-json")
    assert (done.exit_code, done.err) == (0, "")
    assert (done.json["resources_checked"], done.json["changes"]) == (2, [])
