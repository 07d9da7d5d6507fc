"""Terraform reads what kl state edit has written."""

from tests.support.scoped_plans import kl


def test_terraform_plans_from_the_edit(terraform, backend, tmp_path):
    terraform.apply('resource "terraform_data" "a" { input = "old" }')
    terraform.write('resource "terraform_data" "a" { input = "<new>" }')
    patch = tmp_path / "patch.json"
    patch.write_text('{"input": {"value": "<new>"}, "output": {"value": "<new>"}}')
    kl(terraform)("state", "edit", "terraform_data.a", f"-patch={patch}")
    edited = backend.get().json()["resources"]
    assert "No changes" in terraform.apply()
    assert backend.get().json()["resources"] == edited
