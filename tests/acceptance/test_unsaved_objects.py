"""`kl recover` fails if a killed apply may have left objects in no state."""

import re

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.processes.waiting import wait_for

pytestmark = pytest.mark.variant

WORKING = """
resource "terraform_data" "first" { triggers_replace = 1 }
resource "terraform_data" "slow" {
  depends_on = [terraform_data.first]
  provisioner "local-exec" {
    command = <<-END
      echo ${terraform_data.first.id} >id; mv id begun
      until [ -e go ]; do sleep 0.02; done
    END
  }
}
"""


def _kill_during_creation(terraform, *flags):
    """Kill an apply that has created one object, and begun another. Return the ID of the first."""
    terraform.write(WORKING)
    with kl(terraform).running("apply", "-auto-approve", *flags) as running:
        wait_for(lambda: "local-exec" in running.log.read_text("utf-8"))
        wait_for((terraform.folder / "begun").exists)
        running.kill()
    (terraform.folder / "go").touch()
    return (terraform.folder / "begun").read_text("utf-8").strip()


@pytest.mark.opentofu
@pytest.mark.real_executables
def test_recover_names_the_objects_of_a_killed_apply_once(terraform):
    created = _kill_during_creation(terraform, "-f", "main.tf")
    done = kl(terraform).attempt("recover")
    assert done.exit_code == 1
    assert f"terraform_data.first (created with the ID {created})" in done.err
    assert "terraform_data.slow (was being created)" in done.err
    kl(terraform)("recover")


@pytest.mark.costly
@pytest.mark.real_executables
def test_a_colleagues_object_at_the_address_hides_no_unsaved_one(terraform, folder, backend):
    created = _kill_during_creation(terraform, "-json")
    backend.server.call("force_unlock", state=backend.name)
    folder(backend).apply('resource "terraform_data" "first" {}')
    done = kl(terraform).attempt("recover")
    assert done.exit_code == 1
    assert re.findall(r"created with the ID ([\w-]+)", done.err) == [created]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("errors", "exit_code"),
    [("Error: refused\n", 0), ("Two interrupts received.\n\nError: operation canceled\n", 1)],
    ids=["failed", "second signal"],
)
def test_an_error_proves_a_save_unless_it_follows_a_second_signal(terraform, errors, exit_code):
    terraform.write(WORKING)
    run = terraform.folder / ".terraform" / "kl" / "run-1"
    run.mkdir(parents=True)
    (run / "output.stdout").write_text("terraform_data.first: Creating...\n", "utf-8")
    (run / "output.stderr").write_text(errors, "utf-8")
    assert kl(terraform).attempt("recover").exit_code == exit_code
