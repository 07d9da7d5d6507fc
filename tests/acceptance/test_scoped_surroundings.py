"""Plans and applies of a part with odd flags and folders, and when somebody ends them."""

import os
import shutil
import signal

import pytest

from tests.support.modules.scoped_plans import apply_scope, edited, inputs, kl
from tests.support.modules.terraform import Terraform
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import Backend
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.slow

MAIN = """
variable "stage" { default = "dev" }
resource "terraform_data" "a" { input = "${var.stage} {{1=>2}}" }
resource "terraform_data" "b" { input = {{1=>2}} }
"""
WORKING = """
resource "terraform_data" "a" {
  provisioner "local-exec" { command = "touch begun; until [ -e go ]; do sleep 0.02; done" }
}
resource "terraform_data" "b" { input = terraform_data.a.id }
"""
A = "-target=terraform_data.a"
B = "-target=terraform_data.b"


@pytest.mark.costly
@pytest.mark.opentofu
def test_files_and_variables_with_flags(terraform: Terraform, backend: Backend) -> None:
    edited(terraform, MAIN)
    shared = terraform.folder.parent / "shared"
    shared.mkdir()
    (shared / "live.tfvars").write_text('stage = "live"')
    apply_scope(terraform, A, "-var-file=../shared/live.tfvars")
    assert inputs(backend) == {"a": "live 2", "b": 1}
    terraform.variables["TF_CLI_ARGS_apply"] = "-auto-approve -var='stage=a b'"
    apply_scope(terraform, A)
    assert inputs(backend) == {"a": "a b 2", "b": 1}


def test_other_text_than_utf_8(terraform: Terraform, backend: Backend) -> None:
    edited(terraform, MAIN)
    text = 'resource "terraform_data" "c" {\n  # Grüße\n  input = 1\n}\n'
    (terraform.folder / "c.tf").write_text(text, "latin-1")
    (terraform.folder / "d.tf.json").write_text('{"variable": {"unused": null}}')
    apply_scope(terraform, "-f", "c.tf")
    assert inputs(backend) == {"a": "dev 1", "b": 1, "c": 1}


@pytest.mark.costly
def test_an_import_outside_of_the_scope_is_named(terraform: Terraform) -> None:
    text = """
{{=>import {
  to = terraform_data.b
  id = "known"
}
resource "terraform_data" "b" {}}}
resource "terraform_data" "a" { input = [{{1=>2, terraform_data.b.id}}] }
"""
    edited(terraform, text)
    done = kl(terraform).attempt("apply", A, "-auto-approve")
    assert done.exit_code == 1
    assert B in done.err
    apply_scope(terraform, A, B)


@pytest.mark.costly
def test_a_refused_plan_can_be_applied_later(terraform: Terraform, backend: Backend) -> None:
    terraform.point_at(f"{backend.address}?team=core")
    edited(terraform, MAIN)
    program = kl(terraform)
    program("plan", A, "-out=saved")
    info = {"ID": "other", "Operation": "OperationTypeApply", "Who": "ann@laptop"}
    backend.lock(info)
    assert "ann@laptop locked" in program.attempt("apply", "saved").err
    backend.unlock(info)
    program("apply", "saved")
    assert inputs(backend) == {"a": "dev 2", "b": 1}


@pytest.mark.costly
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
@pytest.mark.opentofu
def test_terraform_ends_in_order(terraform: Terraform, backend: Backend, number: int) -> None:
    """SIGTERM stops it. SIGHUP comes if the terminal is closed, and stops nothing."""
    terraform.write(WORKING)
    with kl(terraform).running("apply", "-auto-approve", A, B) as running:
        wait_for((terraform.folder / "begun").exists)
        if number == signal.SIGTERM:
            running.process.send_signal(number)
            assert running.finish().exit_code == 1
        else:
            os.killpg(running.process.pid, number)
            (terraform.folder / "go").touch()
            assert running.finish().exit_code == 0
    assert len(inputs(backend)) == (1 if number == signal.SIGTERM else 2)
    assert backend.server.call("state_status", state=backend.name)["locks"] == []


@pytest.mark.costly
def test_unsaved_state_outlives_the_folder_of_terraform(
    terraform: Terraform, backend: Backend
) -> None:
    terraform.write(WORKING)
    program = kl(terraform)
    with program.running("apply", "-auto-approve", A) as running:
        wait_for((terraform.folder / "begun").exists)
        lock_id = _lock_id(backend)
        assert lock_id in program("status")  # the state does not exist yet
        backend.server.call("force_unlock", state=backend.name, lock_id=lock_id)
        (terraform.folder / "go").touch()
        assert running.finish().exit_code == 1
    shutil.rmtree(terraform.folder / ".terraform")
    terraform("init")
    assert "first run: kl recover" in program.attempt("apply", "-auto-approve", A).err
    program("recover")
    assert inputs(backend) == {"a": None}
    assert "nothing to recover" in program.attempt("recover").err


def test_recovery_names_a_lock_that_it_leaves(terraform: Terraform, backend: Backend) -> None:
    terraform.write(WORKING)
    lock = {"ID": "killed", "Operation": "OperationTypePlan", "Who": "ann@ci"}
    backend.server.call("lock_state", state=backend.name, lock_info=lock)
    done = kl(terraform).attempt("recover")
    assert done.exit_code == 0
    assert "a lock remains: ann@ci" in done.err
    assert f"run: kl unlock {backend.name} killed" in done.err
    assert _lock_id(backend) == "killed"


def test_another_backend_has_no_guard_or_policy(terraform: Terraform) -> None:
    terraform.write('terraform {\n  backend "local" {}\n}\n', "backend.tf")
    shutil.rmtree(terraform.folder / ".terraform")
    terraform("init")
    for words in (("plan", "-out=saved"), ("apply", "saved"), ("apply", "-auto-approve")):
        done = kl(terraform).attempt(*words)
        assert done.exit_code == 0
        assert "is not Kilolock, so no guard or policy applies" in done.err


def test_recovery_overwrites_nothing(terraform: Terraform, backend: Backend) -> None:
    """Somebody else frees the lock and applies the same part."""
    terraform.write(WORKING)
    program = kl(terraform)
    with program.running("apply", "-auto-approve", A) as running:
        wait_for((terraform.folder / "begun").exists)
        backend.server.call("force_unlock", state=backend.name, lock_id=_lock_id(backend))
        info = {"ID": "other", "Operation": "OperationTypeApply", "Who": "ann@laptop"}
        backend.lock(info)
        known = instance({"id": "known"})
        theirs = state(1, resource("a", known, type="terraform_data"))
        assert backend.post(theirs, "other").status_code == 200
        backend.unlock(info)
        (terraform.folder / "go").touch()
        assert running.finish().exit_code == 1
    done = program.attempt("recover")
    assert "another run has changed this scope" in done.err
    part = (terraform.folder / "errored.tfstate").read_bytes()
    assert backend.post(part, source="import", force="true").status_code == 409
    (found,) = backend.get().json()["resources"]
    assert found["instances"][0]["attributes"]["id"] == "known"


def test_a_deleted_state_is_not_made_again(terraform: Terraform, backend: Backend) -> None:
    edited(terraform, MAIN)
    assert backend.delete().status_code == 200
    done = kl(terraform).attempt("plan", A, "-detailed-exitcode")
    assert done.exit_code == 1, done.err
    assert "kl undelete" in done.err


def _lock_id(backend: Backend) -> str:
    (lock,) = backend.server.call("state_status", state=backend.name)["locks"]
    return str(lock["lock_id"])
