"""A real terraform_remote_state counts as a reader, whatever Terraform marks in it."""

import pytest

from tests.support.documents import state

pytestmark = pytest.mark.opentofu

_READER = """
data "terraform_remote_state" "network" {
  backend = "http"
  config  = { address = "%s", username = "ci", password = sensitive("hunter22") }
}
"""


def test_a_reader_with_a_sensitive_token(service, backend, terraform):
    source = service.backend()
    source.post(state(outputs={"a": {"value": "b", "type": "string"}})).raise_for_status()
    terraform.apply(_READER % source.address)
    consumers = service.call("output_consumers", state=source.name)
    assert [row["state_name"] for row in consumers] == [backend.name], backend.get().text
    assert "hunter22" not in str(backend.rows("select * from kl.resources"))
