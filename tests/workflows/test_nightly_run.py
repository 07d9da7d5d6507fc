"""The nightly run fails while main is not applied."""

import re

import pytest

from tests.support.project.pages import PAGES
from tests.support.teams.guides import resource

pytestmark = pytest.mark.slow


def at_night(repository):
    return repository.run("schedule", repository.git("rev-parse", "main"))


def test_the_night_is_red_until_a_cancelled_merge_is_applied(repository):
    repository.merge(repository.open({"main.tf": resource("a", "a1")}))
    run = at_night(repository)
    assert run.exit_code == 1, run.log
    assert "terraform_data.a" in run.log

    repository.apply_offer(repository.by_hand().summary)
    run = at_night(repository)
    assert run.exit_code == 0, run.log


def test_the_policies_are_checked_even_if_main_is_not_applied(scripts):
    scripts.commit("not applied")
    run = at_night(scripts)
    assert run.exit_code == 1
    assert "kl check" in run.log


@pytest.mark.costly
def test_the_guide_excludes_a_root_that_always_has_changes(repository):
    # Unlike timestamp(), uuid() differs even within a second.
    sandbox = repository.backend("-sandbox") + "\n" + resource("a", "${timestamp()}${uuid()}")
    request = repository.propose({"main.tf": resource("a", "a1"), "sandbox/main.tf": sandbox})
    assert repository.land(request).exit_code == 0
    assert at_night(repository).exit_code == 1

    guide = PAGES["docs/plan-and-apply/ci.md"].read_text()
    edited = re.search(r"(?m)^(kl plan .*) -exclude=sandbox$", guide)
    repository.workflow_edits[edited[1]] = edited[0]
    run = at_night(repository)
    assert run.exit_code == 0, run.log

    repository.commit(resource("a", "a2"))
    assert at_night(repository).exit_code == 1


@pytest.mark.costly
def test_updates_of_unbound_attributes_do_not_fail_the_night(repository):
    repository.variables["TF_VAR_job"] = "first"
    request = repository.propose(
        {
            "main.tf": 'variable "job" {}\n' + resource("a", "${var.job}"),
            ".kl.toml": 'unbound_attributes = ["terraform_data.input", "var.job"]\n',
        }
    )
    assert repository.land(request).exit_code == 0
    repository.variables["TF_VAR_job"] = "second"
    run = at_night(repository)
    assert run.exit_code == 0, run.log


@pytest.mark.costly
def test_drift_fails_the_night(repository, tmp_path):
    repository.use_providers("local")
    # A refresh believes a deletion only if it finds another object of the type.
    files = f"""
    resource "local_file" "note" {{
      for_each = toset(["kept", "lost"])
      filename = "{tmp_path}/${{each.key}}"
      content  = "note"
    }}"""
    assert repository.land(repository.propose({"main.tf": files})).exit_code == 0
    (tmp_path / "lost").unlink()
    run = at_night(repository)
    assert run.exit_code == 1, run.log
    assert "Plan: 1 to add" in run.log
