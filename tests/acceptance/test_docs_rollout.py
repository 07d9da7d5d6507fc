"""A team moves in, runs the example workflows under the rules of docs/ci.md, and moves out."""

import json
import re
import shutil
import subprocess
from datetime import datetime
from itertools import product
from uuid import uuid4

import pytest

from tests.support.buckets import Bucket, aws_variables, use_cloud
from tests.support.client import start
from tests.support.cloud import running_cloud
from tests.support.identity import running_issuer
from tests.support.pages import ROOT
from tests.support.pipelines import Repository
from tests.support.reader import reading
from tests.support.service import running_server
from tests.support.terraform import Terraform, programs

pytestmark = pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH")

WORKSPACES = ("default", "staging", "prod")


def configuration(workspace, release):
    return f"""
resource "terraform_data" "database" {{ triggers_replace = "db-{workspace}" }}
resource "terraform_data" "service" {{ input = "release-{release}" }}
"""


@pytest.fixture(scope="module")
def issuer():
    with running_issuer() as running:
        yield running


@pytest.fixture(scope="module")
def server(newest_cluster, issuer, tmp_path_factory):
    """A server with the guide's rules. Its client has a token that reads and writes."""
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
        reader.read("docs/ci.md")
        token = reader.run("kld token create ops --permission state:read --permission state:write")
        running.client.headers["Authorization"] = f"Bearer {token.strip()}"
        yield running


@pytest.mark.skipif(not shutil.which("actionlint"), reason="actionlint is not on PATH")
def test_the_github_workflow_is_valid():
    subprocess.run([shutil.which("actionlint"), ROOT / "examples/ci/github.yml"], check=True)


@pytest.mark.slow
@pytest.mark.parametrize("service_name", ["github", "gitlab"])
def test_workflow(server, issuer, tmp_path, service_name):
    state = f"app-{service_name}"
    repository = Repository(tmp_path, server.url, issuer, state)
    run = getattr(repository, service_name)
    first = repository.commit(configuration("prod", 1))
    review = run("push", first)
    assert "terraform_data.database" in review.summary, review.log
    for job in (review.approve(), run("schedule", first)):
        assert job.exit_code == 0, job.log
    history = server.call("state_history", state=state)
    assert [(row["source"], row["git_commit"]) for row in history] == [
        ("refresh", first),
        ("apply", first),
    ]
    unchanged = run("push", first)
    assert (unchanged.exit_code, unchanged.approve) == (0, None), unchanged.log

    second = repository.commit(configuration("prod", 2))
    job = run("pull_request", second, "refs/heads/topic")
    assert (job.exit_code, job.approve) == (0, None), job.log
    assert "1 of 2 blocks" in job.log
    assert "terraform_data.service" in job.summary
    assert "release-" not in job.summary

    branch = run("push", second, "refs/heads/topic")
    if branch.approve:  # on GitLab, every branch can plan
        branch = branch.approve()
    assert (branch.exit_code, "rule" in branch.log) == (1, True), branch.log
    late = review.approve()
    assert (late.exit_code, "1 file changed" in late.log) == (1, True), late.log
    broken = run("push", repository.commit('output "a" { value = var.missing }'))
    assert (broken.exit_code, broken.approve) == (1, None), broken.log
    assert server.call("state_history", state=state) == history


@pytest.mark.slow
@pytest.mark.parametrize("service_name", ["github", "gitlab"])
def test_a_workflow_applies_only_what_was_reviewed(server, issuer, tmp_path, service_name):
    state = f"app-bounded-{service_name}"
    repository = Repository(tmp_path, server.url, issuer, state)
    run, backend = getattr(repository, service_name), server.backend(state)
    job = run("push", repository.commit(configuration("prod", 1))).approve()
    assert job.exit_code == 0, job.log
    removal = repository.commit('resource "terraform_data" "service" { input = "release-1" }')
    proposal = run("pull_request", removal, "refs/heads/topic")
    assert "terraform_data.database" in proposal.summary
    assert "-allow-removed" not in proposal.summary
    review = run("push", removal)

    document = backend.get().json()  # a colleague adds a resource before the approval
    document["resources"].append(document["resources"][0] | {"name": "theirs"})
    document["serial"] += 1
    assert server.client.post(f"/v1/states/{state}", json=document).is_success
    job = review.approve()
    assert job.exit_code == 1, job.log
    assert "review again" in job.log
    assert "terraform_data.theirs" in job.log
    assert backend.get().json()["serial"] == document["serial"]

    job = run("push", removal).approve()
    assert job.exit_code == 0, job.log
    assert [each["name"] for each in backend.get().json()["resources"]] == ["service"]


@pytest.mark.slow
def test_from_s3_through_ci_and_back(server, issuer, tmp_path, monkeypatch):
    token = server.client.headers["Authorization"].split()[1]

    def kl(*words):
        env = {"KL_STATE_URL": server.url, "KL_TOKEN": token}
        with start(*words, "-json", env=env, stdout=subprocess.PIPE) as process:
            out, _ = process.communicate()
        assert process.returncode == 0
        return json.loads(out)

    with running_cloud() as url:
        use_cloud(monkeypatch, url)
        old, new, options = Bucket(url), Bucket(url), (f"-endpoint={url}", "-prefix=apps")
        on_s3 = Terraform(tmp_path / "s3", programs()["terraform"], aws_variables(url))
        states = _fill(old, on_s3)

        addresses = kl("migrate", "from", f"{old.url}/live", *options)["addresses"]
        assert (len(addresses), addresses.keys()) == (30, states.keys())
        login = {"TF_HTTP_USERNAME": "kl", "TF_HTTP_PASSWORD": token}
        terraform = Terraform(tmp_path / "http", programs()["terraform"], login)
        for name, (key, workspace) in states.items():
            history = server.call("state_history", state=name)[::-1]
            dates = [datetime.fromisoformat(row["created_at"]) for row in history]
            assert dates == [version["LastModified"] for version in old.versions(key)]
            terraform.use(addresses[name])
            terraform.write(configuration(workspace, 2))
            assert "No changes" in terraform("plan")

        repository = Repository(tmp_path / "ci", server.url, issuer, "apps/0@prod")
        commit = repository.commit(configuration("prod", 3))
        job = repository.github("push", commit).approve()
        assert job.exit_code == 0, job.log
        change = kl("history", "apps/0@prod")[0]
        assert (change["git_commit"], change["person"], change["changed"]) == (commit, "ann", 1)
        assert "git_commit" in change["proven"]

        kl("migrate", "to", f"{new.url}/live", *options)
        assert len(new.versions()) == 30
        for name, (key, _) in states.items():
            expected = server.backend(name).get().content if name == "apps/0@prod" else old.get(key)
            assert _parsed(new.get(key)) == _parsed(expected)
        on_s3.write(new.backend_block("live/0/terraform.tfstate"), "backend.tf")
        on_s3.write(configuration("${terraform.workspace}", 3))
        on_s3("init", "-reconfigure")
        assert "No changes" in on_s3("plan")


def _fill(bucket, terraform):
    """Apply twice in three workspaces, and copy each result to ten root modules."""
    states, lineages = {}, {}
    terraform.write(bucket.backend_block("template"), "backend.tf")
    terraform("init")
    for workspace, release in product(WORKSPACES, (1, 2)):
        terraform("workspace", "select", "-or-create", workspace)
        terraform.apply(configuration("${terraform.workspace}", release))
        prefix = "" if workspace == "default" else f"env:/{workspace}/"
        document = json.loads(bucket.get(f"{prefix}template"))
        for number in range(10):
            key = f"{prefix}live/{number}/terraform.tfstate"
            bucket.put(key, document | {"lineage": lineages.setdefault(key, str(uuid4()))})
            states[f"apps/{number}@{workspace}".removesuffix("@default")] = key, workspace
    return states


def _parsed(document):
    """Parse a state without the default value that Kilolock does not store."""
    default = ("identity_schema_version", 0)
    return json.loads(
        document, object_pairs_hook=lambda pairs: dict(p for p in pairs if p != default)
    )


@pytest.mark.parametrize("platform", ["github", "gitlab"])
def test_a_workflow_starts_each_kl_that_writes_with_exec(platform):
    text = (ROOT / f"examples/ci/{platform}.yml").read_text()
    writers = re.findall(r"(\S+) +kl (?:apply|refresh|plan .*-verify)", text)
    assert writers == ["exec"] * 3
