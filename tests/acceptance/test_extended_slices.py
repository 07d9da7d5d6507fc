"""A saved plan cannot change an object that its team has handed over since."""

import pytest

from tests.support.scoped_plans import inputs, kl

BLOCKS = """
resource "terraform_data" "db" { input = "old" }
resource "terraform_data" "web" { input = "old" }
"""


@pytest.mark.costly
def test_only_the_affected_plans_become_stale(terraform, backend):
    terraform.apply(BLOCKS)
    backend.slice("net", "module.net")
    terraform.point_at(backend.slice("rest").address)
    terraform.write(BLOCKS.replace("old", "new"))
    terraform("plan", "-out=whole")
    for name in ("db", "web"):
        kl(terraform)("plan", f"-target=terraform_data.{name}", f"-out={name}")

    kl(terraform)("slice", "add", "-name=net", "terraform_data.db")
    assert "stale" in terraform.attempt("apply", "whole").err
    refused = kl(terraform).attempt("apply", "db")
    assert "stale" in refused.out + refused.err
    kl(terraform)("apply", "web")
    assert inputs(backend) == {"db": "old", "web": "new"}
