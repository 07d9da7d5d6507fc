"""A deployer in Google's `default_labels` blocks nobody, in a scoped plan and in the fallback.

The provider is a stub with Google's model of labels. The oracle is Terraform's plan of the merge.
"""

import json
import re
import sys

import pytest

from tests.provider_stub.google import SOURCE
from tests.provider_stub.install import install_program
from tests.support.modules.scoped_plans import mirror_of
from tests.support.states.documents import state
from tests.support.teams.atlantis import apply_merged
from tests.support.teams.branches import SKIP, Team

pytestmark = pytest.mark.costly

VERSIONS = f'terraform {{\nrequired_providers {{\ngoogle = {{ source = "{SOURCE}" }}\n}}\n}}\n'
BUCKETS = """
variable "deployer" { default = "pipeline" }
provider "google" {
  default_labels = { access = "open", deployed_by = var.deployer }
}
resource "google_framework_bucket" "all" {
  for_each      = yamldecode(file("classes.yml"))
  name          = each.key
  storage_class = each.value
}
-- logs.tf --
resource "google_storage_bucket" "logs" {
  name          = "logs"
  storage_class = "old-logs"
  labels        = { team = "audit" }
}
-- .kl.toml --
unbound_attributes = ["labels.deployed_by"]
-- classes.yml --
api: old-api

web: old-web
"""


class Project:
    """A service for `Team`."""

    def __init__(self, directory):
        self._directory = directory

    def configure(self, terraform, *, with_blocks=True):
        mirror = mirror_of(terraform)
        install_program(mirror, [sys.executable, "-m", "tests.provider_stub.google"], source=SOURCE)
        terraform.find_providers_in(mirror)
        terraform.variables["BUCKETS"] = str(self._directory)
        if with_blocks:
            terraform.write(VERSIONS, "versions.tf")

    def labels(self, key):
        """Return the value of one label on each bucket."""
        buckets = [json.loads(path.read_text()) for path in self._directory.iterdir()]
        return {bucket["name"]: bucket["effective_labels"].get(key) for bucket in buckets}


@pytest.fixture
def project(tmp_path_factory):
    return Project(tmp_path_factory.mktemp("buckets"))


@pytest.fixture
def start(folder, backend, project):
    def make(backend=backend, *, caches_results=True):
        return Team(folder, backend, BUCKETS, services=[project], caches_results=caches_results)

    return make


@pytest.fixture
def sliced(start, backend):
    """Return a team whose backend is a named slice, so that every plan takes the fallback."""
    backend.post(state(1)).raise_for_status()
    blocks = ("google_framework_bucket.all", "google_storage_bucket.logs")
    return start(backend.slice("web", *blocks), caches_results=False)


def deployer(team, name, *edit):
    engineer = team.clone(name)
    engineer.terraform.variables["TF_VAR_deployer"] = name
    engineer.commit(*edit)
    return engineer


def assert_only_the_deployer_differs(team, *engineers):
    for engineer in engineers:
        team.merge(engineer)
    printed = team.main.terraform("plan")
    assert re.search(r"Plan: 0 to add, \d+ to change, 0 to destroy", printed)
    changed = set(re.findall(r'(?m)^ +[-+~] "?([\w-]+)"? += ', printed))
    assert changed == {"terraform_labels", "effective_labels", "deployed_by"}


def reported(printed):
    """Return the changes that the job after the merge lists."""
    return re.findall(r"(?m)^  (\S+: [a-z, ]+)$", printed)


def test_each_branch_changes_only_the_bucket_that_it_has_edited(start, project):
    team = start()
    ann = deployer(team, "ann", "classes.yml", "old-api", "new-api")
    bob = deployer(team, "bob", "logs.tf", "audit", "security")
    ann.kl("plan -changed -summary=summary.log")
    summary = (ann.folder / "summary.log").read_text()
    real, relabelled = (line for line in summary.splitlines() if line.startswith("| update"))
    assert '["api"]' in real
    assert "only default tags: `deployed_by`" in relabelled

    assert "left out: 2 updates of only the default tags in unbound_attributes" in ann.kl(SKIP)
    assert 'left out: google_framework_bucket.all["api"], which would revert' in bob.kl(SKIP)
    assert project.labels("deployed_by") == {"api": "ann", "logs": "bob", "web": "pipeline"}
    assert project.labels("team")["logs"] == "security"
    assert_only_the_deployer_differs(team, ann, bob)
    assert "has nothing to apply" in apply_merged(team)


def test_a_new_bucket_waits_for_an_edit_of_another_default_label(start, project):
    team = start()
    ann = deployer(team, "ann", "main.tf", '"open"', '"closed"')
    bob = deployer(team, "bob", "classes.yml", "", "new: new-class")
    ann.kl(SKIP)
    printed = bob.kl(SKIP, 1)
    assert "wait for the merge of the work of ann" in printed
    assert '["labels.deployed_by", "labels.access"]' in printed
    team.merge(ann)
    bob.shell("git pull -q --no-rebase --no-edit origin main")
    bob.kl(SKIP)
    assert project.labels("access") == dict.fromkeys(["api", "logs", "new", "web"], "closed")
    assert_only_the_deployer_differs(team, bob)


def test_the_labels_of_a_slice_neither_block_a_colleague_nor_fail_the_job(sliced, project):
    ann = deployer(sliced, "ann", "classes.yml", "old-api", "new-api")
    bob = deployer(sliced, "bob", "logs.tf", "old-logs", "new-logs")
    assert "3 changed" in ann.kl(SKIP)
    assert "1 changed" in bob.kl("apply -f logs.tf -skip-reverts -auto-approve")
    assert_only_the_deployer_differs(sliced, ann, bob)

    assert "has nothing to apply" in apply_merged(sliced)
    assert project.labels("deployed_by") == {"api": "ann", "logs": "bob", "web": "ann"}
    sliced.main.kl("plan -changed -detailed-exitcode", 2)


def test_the_job_of_a_slice_reports_only_the_unapplied_edits(sliced, project):
    main = sliced.main
    main.terraform.variables["TF_VAR_deployer"] = "job"
    main.commit("main.tf", '"open"', '"closed"')
    assert len(reported(apply_merged(sliced, 2))) == 3

    main.edit("main.tf", '"closed"', '"open"')
    main.commit("logs.tf", "", 'output "a" { value = 1 }')
    assert reported(apply_merged(sliced, 2)) == ["output.a: create"]

    main.commit("logs.tf", "audit", "security")
    printed = apply_merged(sliced, 2)
    assert reported(printed) == ["google_storage_bucket.logs: update"]
    assert set(project.labels("deployed_by").values()) == {"pipeline"}

    (command,) = re.findall(r"To review and apply the changes, run: kl (.*)", printed)
    main.kl(f"{command} -auto-approve")
    sliced.assert_applied()
