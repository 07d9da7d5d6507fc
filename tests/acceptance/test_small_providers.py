"""kl refresh beside Terraform, with the real providers null, random, local, time and tls."""

import json
import shutil
from pathlib import Path

import pytest

from tests.support.clouds.cloud import find_mirror
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Terraform
from tests.support.servers.service import Backend
from tests.support.states.equality import objects

pytestmark = [pytest.mark.slow, pytest.mark.opentofu]

PROVIDERS = ("null", "random", "local", "time", "tls")
SOURCES = {name: {"source": f"registry.terraform.io/hashicorp/{name}"} for name in PROVIDERS}
MAIN = """
resource "null_resource" "n" {
  count    = 2
  triggers = { number = count.index }
}

resource "random_integer" "large" {
  min = 1
  max = 1234567890123456789
}
resource "random_id" "r" { byte_length = 8 }
resource "random_password" "r" { length = 12 }
resource "random_pet" "r" { for_each = toset(["a.b", "c/d"]) }
resource "random_shuffle" "r" { input = ["x", "y", "z"] }
resource "random_string" "r" { length = 6 }
resource "random_uuid" "r" {}

resource "local_file" "f" {
  for_each = toset(["kept", "gone", "edited"])
  filename = "files/${each.key}.txt"
  content  = random_uuid.r.result
}
resource "local_sensitive_file" "f" {
  filename = "files/secret.txt"
  content  = random_password.r.result
}

resource "time_static" "t" {}
resource "time_offset" "t" { offset_days = 7 }
resource "time_sleep" "t" { create_duration = "1ms" }
resource "time_rotating" "kept" { rotation_years = 90 }
resource "time_rotating" "past" { rotation_rfc3339 = "2020-01-01T00:00:00Z" }

resource "tls_private_key" "k" { algorithm = "ED25519" }
resource "tls_cert_request" "c" {
  private_key_pem = tls_private_key.k.private_key_pem
  subject { common_name = "kilolock.example" }
}
resource "tls_self_signed_cert" "c" {
  for_each              = { kept = 1, renew = 3 }
  private_key_pem       = tls_private_key.k.private_key_pem
  allowed_uses          = ["server_auth"]
  validity_period_hours = 2
  early_renewal_hours   = each.value
  subject { common_name = each.key }
}
"""


@pytest.fixture
def mirror() -> Path:
    """A folder that has all five."""
    found = find_mirror(*(f"hashicorp/{name}" for name in PROVIDERS))
    if found is None:
        pytest.skip(f"KL_TEST_PROVIDER_MIRROR names no folder with {', '.join(PROVIDERS)}")
    return found


def _proposed(terraform: Terraform) -> dict[str, list[str]]:
    terraform("plan", "-refresh=false", "-out=saved")
    plan = json.loads(terraform("show", "-json", "saved"))
    return {
        change["address"]: change["change"]["actions"]
        for change in plan["resource_changes"]
        if change["change"]["actions"] != ["no-op"]
    }


@pytest.mark.costly
def test_both_read_the_same(terraform: Terraform, backend: Backend, mirror: Path) -> None:
    terraform.find_providers_in(mirror)
    terraform.write(MAIN)
    terraform.write(json.dumps({"terraform": {"required_providers": SOURCES}}), "sources.tf.json")
    terraform("init")
    terraform.apply()
    copy = backend.server.backend()
    assert copy.post(backend.get().content).status_code == 200

    files = terraform.folder / "files"
    (files / "gone.txt").unlink()
    (files / "edited.txt").write_text("by hand", "utf-8")
    shutil.copy(files / "kept.txt", files / "secret.txt")

    kl(terraform)("refresh", "-accept-deletions")
    proposed = _proposed(terraform)
    terraform.use(copy.address)
    terraform.apply(None, "-refresh-only")

    assert objects(backend.get().content) == objects(copy.get().content)
    assert proposed == _proposed(terraform)
    assert sorted(proposed) == [
        'local_file.f["edited"]',
        'local_file.f["gone"]',
        "local_sensitive_file.f",
        "time_rotating.past",
        'tls_self_signed_cert.c["renew"]',
    ]
