"""Scoped runs that overlap, are interrupted, or apply a saved plan after another write."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.modules.scoped_plans import (
    CHAIN,
    apply_scope,
    edited,
    inputs,
    kl,
    plan_with_kl,
)
from tests.support.modules.terraform import Folders, Terraform
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import Backend
from tests.support.states.documents import lock_info

pytestmark = pytest.mark.slow


def test_two_runs_in_one_folder(terraform: Terraform) -> None:
    edited(terraform, CHAIN)
    targets = ["-target=terraform_data.a", "-target=terraform_data.other"] * 2
    with ThreadPoolExecutor(4) as pool:
        done = list(pool.map(lambda target: kl(terraform).attempt("plan", target), targets))
    assert [each.exit_code for each in done] == [0] * 4, done


def test_equal_applies_at_the_same_time(terraform: Terraform, backend: Backend) -> None:
    text = """
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "b" { input = 1 }
output "both" { value = [terraform_data.a.output, terraform_data.b.output] }
"""
    edited(terraform, text)
    words = ("apply", "-target=terraform_data.a", "-auto-approve", "-lock-timeout=60s")
    with ThreadPoolExecutor(2) as pool:
        done = list(pool.map(lambda _: kl(terraform).attempt(*words), range(2)))
    assert 0 in [each.exit_code for each in done], done  # the other one may be stale
    assert "No changes" in terraform("plan")
    assert len(backend.get().json()["resources"]) == 2


def test_terraform_survives_kl(terraform: Terraform, backend: Backend) -> None:
    terraform.write(
        """
resource "terraform_data" "a" {
  provisioner "local-exec" { command = "touch begun; until [ -e go ]; do sleep 0.02; done" }
}
resource "terraform_data" "b" { input = terraform_data.a.id }
"""
    )
    words = ("apply", "-auto-approve", "-target=terraform_data.a", "-target=terraform_data.b")
    with kl(terraform).running(*words) as running:
        wait_for((terraform.folder / "begun").exists)
        running.process.kill()
        running.process.wait()
        (terraform.folder / "go").touch()
        wait_for(lambda: backend.get().status_code == 200 and len(inputs(backend)) == 2)
        info = lock_info("free")
        wait_for(lambda: backend.lock(info).status_code == 200)
    backend.unlock(info)
    assert "No changes" in terraform("plan")


def test_a_saved_plan_is_stale_after_a_change_of_its_scope(terraform: Terraform) -> None:
    edited(terraform, CHAIN)
    plan_with_kl(terraform, "-target=terraform_data.a")
    apply_scope(terraform, "-target=terraform_data.other")
    apply_scope(terraform, "-target=terraform_data.a")
    done = kl(terraform).attempt("apply", "kl.plan")
    assert done.exit_code == 1
    assert "stale" in done.out + done.err


@pytest.mark.costly
def test_a_saved_plan_fits_after_changes_elsewhere(
    terraform: Terraform, backend: Backend, folder: Folders
) -> None:
    text = """
resource "terraform_data" "a" { input = {{1=>2}} }
resource "terraform_data" "seen" { input = 1 }
output "both" { value = [terraform_data.a.output, terraform_data.seen.output] }
"""
    edited(terraform, text)
    plan_with_kl(terraform, "-target=terraform_data.a")
    other = folder(backend)
    other("destroy", "-auto-approve", "-target=terraform_data.seen")
    done = kl(terraform).attempt("apply", "kl.plan")
    assert inputs(backend) == {"a": 2}  # what was destroyed does not come back
    assert "the resources were applied, but kl could not write output.both" in done.err
    assert done.exit_code == 1


def test_a_conflict_names_who_has_the_lock(terraform: Terraform, backend: Backend) -> None:
    edited(terraform, CHAIN)
    assert backend.lock(lock_info("theirs", Who="bob@laptop")).status_code == 200
    done = kl(terraform).attempt("apply", "-target=terraform_data.a", "-auto-approve")
    assert done.exit_code == 1
    assert "bob@laptop" in done.out + done.err
