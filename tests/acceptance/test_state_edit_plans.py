"""Terraform reads what kl state edit has written."""

import pytest

from tests.support.modules.scoped_plans import kl

pytestmark = pytest.mark.variant


def test_terraform_plans_from_the_edit(terraform, backend, tmp_path):
    terraform.apply('resource "terraform_data" "a" { input = "old" }')
    terraform.write('resource "terraform_data" "a" { input = "<new>" }')
    patch = tmp_path / "patch.json"
    patch.write_text('{"input": {"value": "<new>"}, "output": {"value": "<new>"}}')
    kl(terraform)("state", "edit", "terraform_data.a", f"-patch={patch}")
    edited = backend.get().json()["resources"]
    assert "No changes" in terraform.apply()
    assert backend.get().json()["resources"] == edited


@pytest.mark.slow
def test_null_removes_a_key_of_a_map_and_clears_a_field(terraform, tmp_path):
    block = (
        'resource "terraform_data" "a" {{ triggers_replace = {{ map = tomap({}), object = {} }} }}'
    )
    terraform.apply(block.format('{ a = "x", b = "y" }', '{ a = "x", b = "y" }'))
    terraform.write(block.format('{ a = "x" }', '{ a = "x", b = tostring(null) }'))
    patch = tmp_path / "patch.json"
    patch.write_text('{"triggers_replace": {"value": {"map": {"b": null}, "object": {"b": null}}}}')
    kl(terraform)("state", "edit", "terraform_data.a", f"-patch={patch}")
    assert "No changes" in terraform.apply()
