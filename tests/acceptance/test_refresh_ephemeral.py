"""Provider blocks with ephemeral expressions get the values that Terraform gives them in a plan."""

import json

import msgpack
import pytest

from tests.support.clouds.refreshing import SOURCE, Refreshing, widget
from tests.support.modules.scoped_plans import kl
from tests.support.states.documents import state

pytestmark = [pytest.mark.slow, pytest.mark.opentofu]

COMMON = """
terraform {
  required_providers {
    widget = { source = "SOURCE" }
  }
}
variable "short" {
  type      = string
  ephemeral = true
  default   = "lived"
}
locals {
  role  = terraform.applying ? "writer" : "reader"
  short = var.short
}
""".replace("SOURCE", SOURCE)


def _refresh(terraform, backend, name, text):
    """Return the regions that the provider was configured with, and the failures."""
    at = Refreshing(backend.server.database, terraform.folder.parent / "mirror", backend.name)
    region = {"name": "region", "type": "string", "optional": True}
    at.provider(tls=True, provider_schema={"block": {"attributes": [region]}})
    assert backend.post(state(1, widget("a"))).is_success
    terraform.find_providers_in(at.mirror)
    terraform.write(COMMON)
    terraform.write(text, name)
    terraform("init")
    failures = json.loads(kl(terraform).attempt("refresh", "-json").out)["failures"]
    sent = [msgpack.unpackb(bytes.fromhex(call["config"])) for call in at.calls("Configure")]
    return [config["region"] for config in sent], [each["message"] for each in failures]


def test_native_syntax(terraform, backend):
    text = """provider "widget" {
      region = join(" ", [
        local.role, "terraform.applying", terraform.applying,
        coalesce(ephemeralasnull(var.short), "null"), var.short,
      ])
    }"""
    expected = "reader terraform.applying false null lived"
    assert _refresh(terraform, backend, "provider.tf", text) == ([expected], [])


def test_json_syntax(terraform, backend):
    region = "terraform.applying ${terraform.applying} ${ephemeralasnull(var.short) == null}"
    text = json.dumps({"provider": {"widget": {"region": region}}})
    expected = "terraform.applying false true"
    assert _refresh(terraform, backend, "provider.tf.json", text) == ([expected], [])


def test_a_value_that_could_differ_is_refused(terraform, backend):
    text = 'provider "widget" { region = ephemeralasnull(local.short) }'
    regions, (failure,) = _refresh(terraform, backend, "provider.tf", text)
    assert regions == []
    assert "ephemeralasnull" in failure
