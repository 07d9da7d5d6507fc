"""A saved plan cannot change an object that its team has handed over since."""

import pytest

from tests.support.modules.scoped_plans import inputs, kl
from tests.support.states.documents import state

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


@pytest.mark.costly
def test_a_scoped_apply_of_rest_spares_a_block_that_has_left(backend, folder):
    block = 'resource "terraform_data" "%s" { input = "%s" }\n'
    backend.post(state())
    backend.slice("net", "module.net")
    rest = folder(backend.slice("rest"))
    rest.apply(block % ("vpn", "old") + block % ("web", "old"))
    kl(rest)("slice", "add", "-name=net", "terraform_data.vpn")
    rest.write(block % ("vpn", "new") + block % ("web", "new"))

    refused = kl(rest).attempt("apply", "-f", "main.tf", "-auto-approve")
    assert "terraform_data.vpn, which belongs to the slice net" in refused.err
    assert all(row["permanent"] for row in backend.server.call("list_slices", state=backend.name))
    kl(rest)("apply", "-target=terraform_data.web", "-auto-approve")
    assert inputs(backend) == {"vpn": "old", "web": "new"}


@pytest.mark.slow
def test_an_object_that_is_destroyed_too_is_no_user(backend, folder):
    user = 'resource "terraform_data" "%s" { input = terraform_data.db.id }\n'
    backend.post(state())
    backend.slice("net", "module.net")
    rest = folder(backend.slice("rest"))
    rest.apply('resource "terraform_data" "db" {}\n' + user % "own" + user % "foreign")
    kl(rest)("slice", "add", "-name=net", "terraform_data.foreign")
    rest.write("")

    planned = kl(rest).attempt("plan", "-target=terraform_data.db", "-target=terraform_data.own")

    assert "2 to destroy" in planned.out
    warning = planned.err.partition("destroys objects that")[2]
    assert "terraform_data.foreign" in warning
    assert "terraform_data.own" not in warning
