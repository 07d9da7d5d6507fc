"""The real Terraform with other lock methods, an expiring token, and unusual sensitive paths."""

import json

import pytest

from tests.support.processes.waiting import wait_for
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = [pytest.mark.slow, pytest.mark.opentofu]

READABLE = [
    None,
    [None, []],
    [[{"TYPE": "get_attr", "Value": "id", "future": 1}]],
    [[{"type": "get_attr", "value": None}]],
    [[{"type": "index", "value": None}]],
    [[{"type": "index", "value": {"type": "number", "value": "1"}}]],
    [[{"type": "index", "value": {"type": "string", "value": 1}}]],
    [[{"type": "index", "value": {"type": ["list", "string"], "value": ["a"]}}]],
]
UNREADABLE = [
    {},
    ["id"],
    [["id"]],
    [[None]],
    [[{"type": "new", "value": "id"}]],
    [[{"type": "get_attr"}]],
    [[{"type": "get_attr", "value": 1}]],
    [[{"type": "index", "value": 0}]],
    [[{"type": "index", "value": {"value": 0}}]],
    [[{"type": "index", "value": {"value": 0, "type": "integer"}}]],
    [[{"type": "index", "value": {"value": 0, "type": "number", "more": 1}}]],
]
WAITING = """
resource "terraform_data" "a" {
  provisioner "local-exec" {
    command = "touch started; until [ -e go ]; do sleep 0.05; done"
  }
}
"""


@pytest.mark.parametrize("suffix", ["", "/lock"])
def test_a_backend_block_from_gitlab(terraform, backend, suffix):
    terraform.variables.update(
        TF_HTTP_LOCK_METHOD="POST",
        TF_HTTP_UNLOCK_METHOD="DELETE",
        TF_HTTP_LOCK_ADDRESS=backend.address + suffix,
        TF_HTTP_UNLOCK_ADDRESS=backend.address + suffix,
    )
    terraform.apply('resource "terraform_data" "a" {}')
    assert backend.lock(lock_info("stale")).status_code == 200
    assert "ID=stale" in terraform.attempt("plan").err
    for _ in range(2):
        terraform("force-unlock", "-force", "stale")
    assert "No changes" in terraform("plan")


def test_terraform_reports_an_unlock_method_that_leaves_the_lock(terraform):
    terraform.apply('resource "terraform_data" "a" {}')
    terraform.variables.update(TF_HTTP_UNLOCK_METHOD="POST")
    assert "Error releasing the state lock" in terraform.attempt("plan").err


def test_sensitive_paths_are_stored_if_terraform_reads_them(folder, service):
    terraform = folder()
    for paths in READABLE + UNREADABLE:
        document = state(1, resource("a", instance(sensitive_attributes=paths)))
        terraform.write(json.dumps(document), "terraform.tfstate")
        found = (
            terraform.attempt("state", "list").exit_code,
            service.backend().post(document).status_code,
        )
        assert found == ((0, 200) if paths in READABLE else (1, 400)), paths


def test_a_token_expires_during_the_first_apply(folder, newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        terraform = folder(server.backend())
        token = Guarded(server).token("state:read", "state:write")
        terraform.variables.update(TF_HTTP_USERNAME="kl", TF_HTTP_PASSWORD=token)
        terraform.write(WAITING)
        with terraform.running("apply", "-auto-approve") as apply:
            wait_for((terraform.folder / "started").exists)
            server.rows("update kl_internal.tokens set expires_at = now() returning id")
            (terraform.folder / "go").touch()
            done = apply.finish()
        assert done.exit_code == 0, done.out
        assert server.rows("select address from kl.resources") == [("terraform_data.a",)]
        assert server.rows("select from kl.state_locks") == []
        assert "requires auth" in terraform.attempt("plan").err
