"""The workflows of examples/atlantis, which check the default branch after a merge and at night."""

import shutil
import subprocess
from uuid import uuid4

import pytest

from tests.support.modules.terraform import Terraform, programs
from tests.support.network.comment_api import running_api
from tests.support.network.identity import running_issuer
from tests.support.project.reader import reading
from tests.support.servers.service import running_server
from tests.support.teams.atlantis import EXAMPLE
from tests.support.teams.branches import SKIP, Engineer
from tests.support.teams.github_runner import GitHub
from tests.support.teams.gitlab_runner import GitLab

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH"),
]

BUCKETS = """
resource "terraform_data" "bucket" {
  for_each = yamldecode(file("buckets.yml"))
  input    = each.value
  lifecycle { prevent_destroy = true }
}
"""


@pytest.fixture(scope="module")
def issuer():
    with running_issuer() as running:
        yield running


@pytest.fixture(scope="module")
def server(newest_cluster, issuer, tmp_path_factory):
    """A server with the guide's rules."""
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_AUTH="database") as running,
        reading(tmp_path_factory.mktemp("admin"), database) as reader,
    ):
        reader.here |= {
            "https://kilolock.example.com": running.url,
            "https://token.actions.githubusercontent.com": issuer.url,
            "https://gitlab.example.com": issuer.url,
        }
        reader.administrate()
        reader.read("docs/plan-and-apply/atlantis.md")
        yield running


@pytest.fixture(params=[GitHub, GitLab])
def repository(request, server, issuer, tmp_path):
    with running_api() as api:
        made = request.param(tmp_path, server.url, issuer, f"app/{uuid4()}", api)
        made.examples = EXAMPLE
        (made.origin / ".ci").mkdir()
        for script in EXAMPLE.glob("*.sh"):
            shutil.copy(script, made.origin / ".ci")
        made.commit(".terraform*\ncli.tfrc\n.cache\n", ".gitignore")
        yield made


def person(server, repository, name):
    ((token,),) = server.rows("select token from kl.create_token('a', '{state:read,state:write}')")
    directory = repository.new_directory()
    repository.check_out("main", directory)
    terraform = Terraform(directory, programs()["terraform"])
    terraform.variables.update(KL_ACTOR=name, TF_HTTP_USERNAME=name, TF_HTTP_PASSWORD=token)
    return Engineer(terraform)


@pytest.mark.skipif(not shutil.which("actionlint"), reason="actionlint is not on PATH")
def test_the_github_workflow_is_valid():
    subprocess.run([shutil.which("actionlint"), EXAMPLE / "github.yml"], check=True)


def test_open_work_passes_and_an_unapplied_merge_is_reported(server, repository):
    repository.commit("a: small\n", "buckets.yml")
    first = repository.commit(BUCKETS)
    ann, bob = person(server, repository, "ann"), person(server, repository, "bob")
    bob.kl("apply -auto-approve")
    ann.shell("git checkout -qb ann")
    ann.commit("buckets.yml", "", "anns: small")
    ann.kl(SKIP)
    nightly = repository.run("schedule", first)
    assert nightly.exit_code == 0, nightly.log
    assert 'left out: terraform_data.bucket["anns"]' in nightly.log

    repository.commit((ann.folder / "buckets.yml").read_text(), "buckets.yml")
    merged = repository.commit("a: large\nanns: small\n", "buckets.yml")
    job = repository.run("push", merged)
    assert job.exit_code == 1, job.log
    assert 'terraform_data.bucket["a"]: update' in job.log

    bob.shell("git pull -q --ff-only")
    command = job.log.partition("To review and apply the changes, run: kl ")[2].splitlines()[0]
    bob.kl(f"{command} -auto-approve")
    assert "No changes" in bob.terraform("plan")
    assert repository.run("push", merged).exit_code == 0


def test_only_the_default_branch_gets_a_token(repository):
    job = repository.run("push", repository.commit(BUCKETS), ref="refs/heads/topic")
    assert job.exit_code == 1
    assert "===" not in job.log


def test_a_failure_does_not_end_the_check_of_other_root_modules(repository):
    listing = """echo '[{"directory": "a b"}, {"directory": "c"}]'"""
    fails = 'echo "$(basename "$PWD"): $*" >&2; test "$(basename "$PWD")" = c'
    repository.stub("kl", f'case "$*" in token*) ;; *-list*) {listing} ;; *) {fails} ;; esac')
    repository.commit("", "a b/main.tf")
    job = repository.run("schedule", repository.commit("", "c/main.tf"))
    assert job.exit_code == 1
    assert job.log.index("c: plan -changed -refresh") < job.log.index("nothing to apply")
    assert job.log.endswith("sections above: a b\n")
