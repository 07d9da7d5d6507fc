"""A real terraform_remote_state counts as a reader, whatever Terraform marks in it."""

import pytest

from tests.support.modules.scoped_plans import run
from tests.support.states.documents import output, state

pytestmark = pytest.mark.opentofu

_READER = """
data "terraform_remote_state" "network" {
  backend = "http"
  config  = { address = "%s", username = "ci", password = sensitive("treetops") }
}
"""


def test_a_reader_with_a_sensitive_token(service, backend, terraform):
    source = service.backend()
    source.post(state(outputs={"a": {"value": "b", "type": "string"}})).raise_for_status()
    terraform.apply(_READER % source.address)
    consumers = service.call("output_consumers", state=source.name)
    assert [row["state_name"] for row in consumers] == [backend.name], backend.get().text
    assert "treetops" not in str(backend.rows("select * from kl.resources"))


_DATABASE = """
resource "terraform_data" "db" {
  input = { key = sensitive("made-up-key"), region = "eu-central-1" }
}
output "password" {
  value     = "made-up-<password>"
  sensitive = true
}
output "login" {
  value     = terraform_data.db.input
  sensitive = true
}
"""
_APP = """
locals { db = data.terraform_remote_state.network.outputs }
resource "terraform_data" "json" { input = jsonencode({ url = "pg://db/${local.db.password}" }) }
resource "terraform_data" "key" { input = local.db.login.key }
resource "terraform_data" "arn" { input = "arn:aws:ecs:${local.db.login.region}:1:app" }
output "copy" { value = local.db.password }
"""


@pytest.mark.slow
def test_sensitive_outputs_are_masked_in_the_reader(service, backend, terraform, folder):
    source = service.backend()
    folder(source).apply(_DATABASE)
    terraform.apply(_READER % source.address + _APP)
    assert backend.get().text.count("made-up") >= 5
    shown = str(
        backend.rows(
            "select attributes from kl.resources where state_name = %(name)s"
            " union all select value from kl.outputs where state_name = %(name)s"
        )
    )
    assert "made-up" not in shown
    assert "arn:aws:ecs:eu-central-1:1:app" in shown


_SOURCE = """
data "terraform_remote_state" "db" {
  backend = "http"
  config  = { address = %s }
}
"""
_SCOPED = """
resource "terraform_data" "url" { input = "%s" }
resource "terraform_data" "app" { input = data.terraform_remote_state.db.outputs.password }
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scope", "address"),
    [
        ("-changed", '"URL"'),
        ("-f app.tf", 'sensitive("URL")'),
        ("-f app.tf", "terraform_data.url.output"),
    ],
    ids=["changed", "sensitive", "read during apply"],
)
def test_a_scoped_apply_masks_what_it_reads(service, backend, terraform, scope, address):
    """kl cannot record the last two addresses, and the apply does not store the data source."""
    source = service.backend()
    source.post(state(outputs={"password": output("made-up-password", sensitive=True)}))
    terraform.write('resource "terraform_data" "idle" {}', "idle.tf")
    terraform.apply()
    if scope == "-changed":
        run(terraform, "plan -changed")
    terraform.write(_SOURCE % address.replace("URL", source.address))
    terraform.write(_SCOPED % source.address, "app.tf")
    assert "(scoped plan)" in run(terraform, f"apply -auto-approve {scope}").err
    stored = backend.get().text
    assert "made-up" in stored
    assert ('"type":"terraform_remote_state"' in stored) == (scope == "-changed")
    query = "select attributes from kl.resources where state_name = %(name)s"
    assert "made-up" not in str(backend.rows(query))


_USES_PASSWORD = """
data "terraform_remote_state" "db" {
  backend = "http"
  config  = { address = "%s" }
}
resource "terraform_data" "app" { input = data.terraform_remote_state.db.outputs.password }
resource "terraform_data" "engine" { input = "postgres" }
"""


@pytest.mark.slow
@pytest.mark.parametrize("scope", ["-changed", "-f app.tf"])
def test_a_scoped_apply_masks_only_what_it_reads(service, backend, terraform, scope):
    source = service.backend()
    values = {"password": "made-up-password", "user": "postgres"}
    source.post(state(outputs={name: output(v, sensitive=True) for name, v in values.items()}))
    terraform.write('resource "terraform_data" "idle" {}', "idle.tf")
    terraform.apply()
    terraform.write(_USES_PASSWORD % source.address, "app.tf")
    run(terraform, f"apply -auto-approve {scope}")
    query = "select attributes from kl.resources where state_name = %(name)s and mode = 'managed'"
    shown = str(backend.rows(query))
    assert "made-up" not in shown
    assert "postgres" in shown
