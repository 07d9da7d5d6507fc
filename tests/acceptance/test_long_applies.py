"""A running apply blocks only what it changes, also after Terraform has saved."""

from contextlib import contextmanager

import pytest

from tests.support.modules.scoped_plans import install_providers, is_native, kl, run, with_receipts
from tests.support.processes.waiting import wait_for
from tests.support.states.documents import instance, resource
from tests.support.teams.branches import APPLY, Team

pytestmark = pytest.mark.slow

CONFIGURATION = """
R "db" { input = "old-db" }
R "replica" { input = T.db.output }
R "monitor" {
  input = timestamp()
  lifecycle { ignore_changes = [input] }
  depends_on = [T.db]
}
data "terraform_remote_state" "lookup" {
  backend  = "local"
  config   = { path = "lookup.tfstate" }
  defaults = { db = T.db.id, size = "old-size" }
}
R "reader" { input = data.terraform_remote_state.lookup.outputs.size }
R "web" { input = "old-web" }
output "both" { value = [T.db.id, T.web.output] }
-- lookup.tfstate --
{"version": 4, "serial": 1, "lineage": "l", "outputs": {}, "resources": []}
"""
WAITS = """
R "new" {
  input = T.db.output
  provisioner "local-exec" { command = "touch begun; while true; do sleep 0.1; done" }
}
"""


@contextmanager
def long_apply(team):
    """Run an apply that changes the database, and save its progress as it does after 20 seconds."""
    alice = team.clone("alice")
    alice.edit("main.tf", "old-db", "alice-db")
    alice.commit("main.tf", "", WAITS)
    with kl(alice.terraform).running(*APPLY.split()):
        wait_for((alice.folder / "begun").exists)
        (lock,) = team.backend.server.call("state_status", state=team.backend.name)["locks"]
        locked = team.backend.slice(lock["slice"])
        document = locked.get().json()
        document["serial"] += 1
        document["resources"].append(resource("new", instance({"id": "new"})))
        for block in document["resources"]:
            if block["name"] == "db":
                attributes = block["instances"][0]["attributes"]
                attributes["input"]["value"] = attributes["output"]["value"] = "alice-db"
        locked.post(document, lock["lock_id"]).raise_for_status()
        yield


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, CONFIGURATION)


@pytest.mark.variant
def test_an_unrelated_edit_applies_after_the_first_save(team):
    bob = team.clone("bob")
    bob.commit("main.tf", "old-web", "bob-web")
    with long_apply(team):
        notices = bob.kl(APPLY)
    left_out = notices.partition("another run is changing ")[2].partition(", which")[0]
    names = {address.rpartition(".")[2] for address in left_out.split(", ")}
    assert names == {"db", "replica", "monitor", "lookup", "reader", "new", "both"}
    document = team.backend.get().json()
    assert document["outputs"]["both"]["value"][1] == "bob-web"
    assert {"new", "lookup"} <= {block["name"] for block in document["resources"]}
    assert team.has("alice-db")


@pytest.mark.costly
@pytest.mark.parametrize(
    "edit",
    [
        ("old-db", "bob-db"),
        ("old-size", "bob-size"),
        ('R "replica" { input = T.db.output }', ""),
        ("outputs.size }", "outputs.db }"),
    ],
    ids=["block", "lookup", "deletion", "reader"],
)
def test_an_edit_is_never_left_out(team, edit):
    bob = team.clone("bob")
    bob.edit("main.tf", "old-web", "bob-web")
    bob.commit("main.tf", *edit)
    bob.kl("plan -changed")  # this must not make the edit look harmless
    with long_apply(team):
        done = run(bob.terraform, f"{APPLY} -allow-removed", 1)
    assert "Error acquiring the state lock" in done.out
    assert not team.has("bob-web")


@pytest.mark.costly
def test_a_precaution_never_causes_the_fallback(terraform, backend):
    install_providers(terraform, "tls")
    with_receipts(
        terraform,
        """
        R "cluster" { input = {{3=>4}} }
        provider "tls" {
          proxy { from_env = T.cluster.id == "" }
        }
        resource "tls_private_key" "workload" { algorithm = "ED25519" }
        """,
    )
    run(terraform, "plan -changed -refresh")  # this confirms the provider's settings
    run(terraform, "refresh")
    assert is_native(run(terraform, "plan -changed -out=saved").err)
    (planned,) = backend.server.call("list_slices", state=backend.name)
    assert planned["writes"] == ["terraform_data.cluster"]
    # The provider reads the ID, which a replacement changes.
    assert "which is in the scope" in run(terraform, "plan -changed -replace=T.cluster").err
