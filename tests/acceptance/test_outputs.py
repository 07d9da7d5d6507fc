"""`kl output` prints what `terraform output` prints."""

import json

import pytest

from tests.support.modules.terraform import Folders, Terraform
from tests.support.processes.client import Kl
from tests.support.servers.service import Backend
from tests.support.states.documents import state
from tests.support.states.output_types import CASES

pytestmark = [pytest.mark.variant, pytest.mark.opentofu]

OUTPUTS = r"""
output "text" { value = "a \"b\" ${"$"}{c} <d> ü\ttab" }
output "lines" { value = "one\n  two\n\nEOT\n" }
output "number" { value = 12345678901234567890.5 }
output "whole" { value = 3 }
output "yes" { value = true }
output "nothing" { value = null }
output "empty" { value = [] }
output "none" { value = {} }
output "list" { value = tolist(["b", "a"]) }
output "set" { value = toset(["b", "a"]) }
output "map" { value = tomap({ "x y" = 1, b = 2 }) }
output "tuple" { value = ["a", 1, { deep = ["lines\nhere", null] }] }
output "object" { value = { name = "x", ports = tolist([80, 443]), no = tostring(null) } }
output "secret" {
  value     = "hunter2"
  sensitive = true
}
"""


@pytest.mark.costly
def test_outputs_look_the_same(
    backend: Backend, terraform: Terraform, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    kl = Kl(capfdbinary)
    terraform.apply(OUTPUTS)
    place = ("-state-url", backend.address)
    assert kl("output", *place).out.decode() == terraform("output")
    everything = json.loads(terraform("output", "-json"))
    assert kl("output", "-json", *place).json == everything
    for name, output in everything.items():
        assert kl("output", name, *place).out.decode() == terraform("output", name)
        assert kl("output", "-json", name, *place).json == output["value"]
    for name in ("text", "lines", "number", "yes", "secret"):
        raw = kl("output", "-raw", name, *place).out.decode()
        assert raw == terraform("output", "-raw", name)


def test_outputs_over_http(backend: Backend, terraform: Terraform) -> None:
    terraform.apply(OUTPUTS)
    everything = json.loads(terraform("output", "-json"))
    url = f"/v1/outputs/{backend.name}"
    assert backend.request("GET", url).json() == everything
    for name, output in everything.items():
        one = backend.request("GET", url, params={"output": name})
        assert (one.status_code, one.json()) == (200, output["value"])
    missing = backend.request("GET", url, params={"output": "other"})
    assert (missing.status_code, missing.json()["error"]) == (404, "address_not_found")
    older = backend.request("GET", url, params={"version": "v1"})
    assert (older.status_code, older.json()["error"]) == (400, "invalid_request")


@pytest.mark.costly
def test_terraform_agrees_on_which_outputs_are_readable(folder: Folders) -> None:
    terraform = folder()
    for body, is_readable in CASES:
        terraform.write(json.dumps(state(outputs={"o": body})), "terraform.tfstate")
        assert (terraform.attempt("state", "list").exit_code == 0) == is_readable, body
