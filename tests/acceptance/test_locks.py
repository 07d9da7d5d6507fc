"""Locks as people meet them: somebody else is at work, or was killed, or was thrown out."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.modules.terraform import Folders, Running, Terraform
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import Backend

pytestmark = pytest.mark.opentofu

# Creates "first", and then works until there is a file "go".
SLOW = """
resource "terraform_data" "first" {}
resource "terraform_data" "slow" {
  depends_on = [terraform_data.first]
  provisioner "local-exec" {
    command = "touch started; while [ ! -e go ]; do sleep 0.02; done"
  }
}
"""


@contextmanager
def working(terraform: Terraform) -> Iterator[Running]:
    """Run an apply that holds the lock until `go`."""
    terraform.write(SLOW)
    with terraform.running("apply", "-auto-approve") as run:
        started = terraform.folder / "started"
        wait_for(lambda: started.exists() or run.process.poll() is not None)
        assert run.process.poll() is None, run.finish().out
        yield run


def go(terraform: Terraform) -> None:
    """Let the apply go on."""
    (terraform.folder / "go").touch()


def lock_id(backend: Backend) -> str | None:
    """Return who holds the lock."""
    rows = backend.rows("select l.lock_id from kl.state_locks as l where l.state_name = %(name)s")
    return rows[0][0] if rows else None


def names(backend: Backend) -> list[str]:
    """Return the names of all resources. Tainted ones have an asterisk."""
    query = (
        "select r.name, r.tainted from kl.resources as r where r.state_name = %(name)s order by 1"
    )
    return [name + "*" * tainted for name, tainted in backend.rows(query)]


def test_a_second_apply_is_refused_or_waits(
    backend: Backend, terraform: Terraform, folder: Folders
) -> None:
    second = folder(backend)
    second.write('resource "terraform_data" "second" {}')
    with working(terraform) as first:
        held = lock_id(backend)
        refused = second.attempt("apply", "-auto-approve")
        assert "Error acquiring the state lock" in refused.err
        assert str(held) in refused.err
        assert second.attempt("plan", "-lock=false").exit_code == 0
        with second.running("apply", "-auto-approve", "-lock-timeout=60s") as waiting:
            go(terraform)
            assert first.finish().exit_code == 0
            assert waiting.finish().exit_code == 0
    # The second configuration has none of the first one's resources.
    assert names(backend) == ["second"]
    assert lock_id(backend) is None


def test_a_killed_apply_leaves_a_lock_that_force_unlock_frees(
    backend: Backend, terraform: Terraform
) -> None:
    with working(terraform) as run:
        run.kill()
    held = lock_id(backend)
    assert held is not None
    assert terraform.attempt("apply", "-auto-approve").exit_code == 1
    terraform("force-unlock", "-force", held)
    go(terraform)
    terraform.apply()
    assert names(backend) == ["first", "slow"]


def test_an_interrupted_apply_saves_what_it_made(backend: Backend, terraform: Terraform) -> None:
    with working(terraform) as run:
        run.interrupt()
        assert run.finish().exit_code == 1
    assert lock_id(backend) is None
    assert names(backend) == ["first", "slow*"]


def test_an_apply_whose_lock_was_taken_away_cannot_write(
    backend: Backend, terraform: Terraform, folder: Folders
) -> None:
    with working(terraform) as run:
        assert backend.delete().status_code in (404, 423)
        backend.server.call("force_unlock", state=backend.name)
        folder(backend).apply('resource "terraform_data" "other" {}')
        go(terraform)
        done = run.finish()
        assert "HTTP error: 409" in done.out
    assert names(backend) == ["other"]
    kept = json.loads((terraform.folder / "errored.tfstate").read_bytes())
    assert [resource["name"] for resource in kept["resources"]] == ["first", "slow"]
