"""The two incidents in which the manual advises an undo after an apply with wrong variables."""

import json

import pytest

from tests.support.clouds.disk import REQUIRED, install_disk, use_account
from tests.support.modules.scoped_plans import install_providers, kl
from tests.support.project.pages import PAGES, blocks

pytestmark = pytest.mark.costly

VARIABLE = 'variable "env" { default = "prod" }\n'
DISK = 'resource "disk_item" "data" { name = "data-${var.env}" }\n'
KEY = """
resource "random_id" "key" {
  byte_length = 16
  keepers     = { env = var.env }
}
resource "local_file" "replaced" {
  filename = "${var.env}.conf"
  content  = random_id.key.id
}
output "key" { value = random_id.key.id }
"""


def _advice(address):
    page = blocks(PAGES["docs/operate/history-and-repairs.md"])
    (command,) = (block.text for block in page if address in block.text)
    return command.removeprefix("kl ")


def test_a_disk_survives_an_apply_in_another_account(terraform):
    disk = install_disk(terraform) / "data-prod.json"
    terraform.write(REQUIRED + VARIABLE + DISK)
    terraform("init")
    terraform.apply()
    filled = json.loads(disk.read_text()) | {"etag": "has data"}
    disk.write_text(json.dumps(filled))
    use_account(terraform, "staging")
    terraform.apply(None, "-var=env=staging")

    use_account(terraform, "own")
    assert "1 to add" in terraform("plan")
    kl(terraform)(*_advice("aws_ebs_volume.data").replace("aws_ebs_volume", "disk_item").split())
    assert "0 added" in kl(terraform)("apply", "-auto-approve")
    assert json.loads(disk.read_text()) == filled


def test_a_generated_key_returns_and_no_replacement_is_orphaned(terraform):
    install_providers(terraform, "random", "local")
    terraform.write(VARIABLE + KEY)
    terraform("init")
    terraform.apply()
    key = terraform("output", "-raw", "key")
    terraform.apply(None, "-var=env=staging")

    assert f"manages {key} again" in kl(terraform)(*_advice("random_id.key").split())
    kl(terraform)("apply", "-auto-approve")
    assert terraform("output", "-raw", "key") == key
    files = {path.name: path.read_text() for path in terraform.folder.glob("*.conf")}
    assert files == {"prod.conf": key}
