"""A team moves in, runs the example workflows under the CI guide's rules, and moves out."""

import json
import re
import shutil
import subprocess
from datetime import datetime
from itertools import product
from uuid import uuid4

import pytest

from tests.support.clouds.buckets import Bucket, aws_variables, use_cloud
from tests.support.clouds.cloud import running_cloud
from tests.support.modules.terraform import Terraform, programs
from tests.support.network.comment_api import running_api
from tests.support.network.identity import running_issuer
from tests.support.processes.client import start
from tests.support.project.pages import ROOT
from tests.support.project.reader import reading
from tests.support.servers.service import running_server
from tests.support.states.policies import HIDDEN, stored
from tests.support.teams.github_runner import GitHub
from tests.support.teams.gitlab_runner import GitLab

pytestmark = pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH")

WORKSPACES = ("default", "staging", "prod")
# The tests share a server, so the export must not reach the other states under app/.
MIGRATED = "app/migrated"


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
        reader.read("docs/plan-and-apply/ci.md")
        token = reader.run("kld token create ops --permission state:read --permission state:write")
        running.client.headers["Authorization"] = f"Bearer {token.strip()}"
        yield running


@pytest.fixture
def api():
    with running_api() as running:
        yield running


@pytest.fixture
def state():
    return f"app/{uuid4()}"


@pytest.fixture(params=[GitHub, GitLab])
def repository(request, server, issuer, state, api, tmp_path):
    return request.param(tmp_path, server.url, issuer, state, api)


@pytest.mark.skipif(not shutil.which("actionlint"), reason="actionlint is not on PATH")
def test_the_github_workflow_is_valid():
    subprocess.run([shutil.which("actionlint"), ROOT / "examples/ci/github.yml"], check=True)


@pytest.mark.costly
def test_workflow(server, repository, state):
    run = repository.run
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
    assert "release-1" in job.summary
    assert "release-2" in job.summary
    assert job.summary in repository.api.comments[0]["body"]

    branch = run("push", second, "refs/heads/topic")
    if branch.approve:  # on GitLab, every branch can plan
        branch = branch.approve()
    assert branch.exit_code == 1, branch.log
    assert "rule" in branch.log
    late = review.approve()
    assert late.exit_code == 1, late.log
    assert "1 file changed" in late.log
    broken = run("push", repository.commit('output "a" { value = var.missing }'))
    assert (broken.exit_code, broken.approve) == (1, None), broken.log
    assert server.call("state_history", state=state) == history
    run("pull_request", repository.api.head, "refs/heads/topic")
    assert "| failed" in repository.api.comments[0]["body"]


DEFINITION = """
resource "kubernetes_manifest" "widgets" {
  manifest = {
    apiVersion = "apiextensions.k8s.io/v1"
    kind       = "CustomResourceDefinition"
    metadata   = { name = "widgets.GROUP" }
    spec = {
      group = "GROUP"
      scope = "Cluster"
      names = { plural = "widgets", singular = "widget", kind = "Widget" }
      versions = [{
        name    = "v1"
        served  = true
        storage = true
        schema  = { openAPIV3Schema = { type = "object" } }
      }]
    }
  }
  wait {
    condition {
      type   = "Established"
      status = "True"
    }
  }
}
"""
WIDGET = """
resource "kubernetes_manifest" "widget" {
  manifest = { apiVersion = "GROUP/v1", kind = "Widget", metadata = { name = "first" } }
}
"""


@pytest.mark.costly
def test_a_custom_resource_gets_a_second_review(repository, state, kubernetes, tmp_path):
    tools = Terraform(tmp_path / "tools", programs()["terraform"])
    kubernetes.configure(tools, with_blocks=False)
    repository.variables = tools.variables | {"TF_CLI_CONFIG_FILE": str(tools.folder / "cli.tfrc")}
    group = f"{uuid4().hex}.example.com"
    backend = (repository.origin / "backend.tf").read_text().replace(state, f"{state}/app")
    repository.commit(backend + WIDGET.replace("GROUP", group), "app/main.tf")
    repository.commit('[[root]]\ndirectory = "app"\nafter = ["."]\n', ".kl.toml")
    commit = repository.commit(DEFINITION.replace("GROUP", group))

    proposal = repository.run("pull_request", commit, "refs/heads/topic")
    assert proposal.exit_code == 0, proposal.log
    assert "waiting" in proposal.summary
    assert "CRD may not be installed" in proposal.summary

    first = repository.run("push", commit).approve()
    assert first.exit_code == 1, first.log
    assert "needs another review" in first.log
    assert kubernetes.api.get(f"/apis/{group}/v1/widgets").json()["items"] == []
    assert "Start their second review" in first.log

    review = repository.run("workflow_dispatch", commit)
    assert "kubernetes_manifest.widget" in review.summary, review.log
    second = review.approve()
    assert second.exit_code == 0, second.log
    kubernetes.api.get(f"/apis/{group}/v1/widgets/first").raise_for_status()


@pytest.mark.slow
def test_a_workflow_applies_only_what_was_reviewed(server, repository, state):
    run, backend = repository.run, server.backend(state)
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

    overrides = {"accept_deletions": True, "ignore_other_states": True}
    job = run("workflow_dispatch", removal, **overrides).approve()
    assert job.exit_code == 0, job.log
    assert [each["name"] for each in backend.get().json()["resources"]] == ["service"]


@pytest.mark.costly
@pytest.mark.parametrize("repository", [GitHub], indirect=True)
def test_a_manual_run_overrides_a_policy(server, repository):
    commit = repository.commit(configuration("prod", 1))
    policy = "select state_name, address, 'ask first' as message from planned_changes"
    with stored(server, "freeze", policy):
        assert repository.run("pull_request", commit, "refs/heads/topic").exit_code == 1
        comment = repository.api.comments[0]["body"]
        assert "policy freeze: terraform_data.database" in comment
        assert HIDDEN in comment  # the job's token is limited to a prefix
        job = repository.run("workflow_dispatch", commit, ignore_policies="freeze").approve()
    assert job.exit_code == 0, job.log


@pytest.mark.costly
def test_a_manual_run_leaves_out_a_broken_root(server, repository, state):
    backend = (repository.origin / "backend.tf").read_text()
    (repository.origin / "backend.tf").unlink()
    valid = configuration("prod", 1)
    for name, text in {"prod-app": valid, "prod-broken": "resource {", "dev": valid}.items():
        repository.commit(backend.replace(state, f"{state}-{name}"), f"{name}/backend.tf")
        commit = repository.commit(text, f"{name}/main.tf")

    review = repository.run("workflow_dispatch", commit, only="prod-*", exclude="prod-broken")
    assert review.approve, review.log
    job = review.approve()
    assert job.exit_code == 0, job.log
    assert len(server.backend(f"{state}-prod-app").get().json()["resources"]) == 2
    assert server.backend(f"{state}-dev").get().status_code == 404


@pytest.mark.slow
@pytest.mark.parametrize("repository", [GitHub], indirect=True)
def test_a_merge_queue_only_plans(repository):
    commit = repository.commit(configuration("prod", 1))
    job = repository.run("merge_group", commit, "refs/heads/gh-readonly-queue/main/pr-7")
    assert job.exit_code == 0, job.log
    assert job.approve is None


@pytest.mark.costly
@pytest.mark.parametrize(
    ("repository", "is_declared"), [(GitHub, True), (GitLab, False)], indirect=["repository"]
)
def test_a_workflow_recovers_a_state_that_was_not_saved(server, repository, state, is_declared):
    # The server rejects this method, so the apply can neither save nor unlock, as in an outage.
    outage = "export TF_HTTP_UPDATE_METHOD=PATCH TF_HTTP_UNLOCK_METHOD=PATCH"
    real = shutil.which("terraform")
    repository.stub("terraform", f'case " $* " in *" apply "*) {outage} ;; esac; exec {real} "$@"')
    backend = (repository.origin / "backend.tf").read_text()
    (repository.origin / "backend.tf").unlink()
    if is_declared:
        backend = 'terraform {\nbackend "http" {}\n}'
        address = f"{server.url}/v1/states/{state}"
        table = f'[[root]]\ndirectory = "app"\nname = "prod"\naddress = "{address}"\n'
        repository.commit(table, ".kl.toml")
    repository.commit(backend, "app/backend.tf")
    # The recovery lists all roots, also those that the run has left out.
    repository.commit('terraform {\nbackend "http" {}\n}', "broken/backend.tf")
    repository.commit("resource {", "broken/main.tf")
    commit = repository.commit(configuration("prod", 1), "app/main.tf")
    review = repository.run("workflow_dispatch", commit, exclude="broken")
    assert review.approve, review.log
    repository.stub("sleep", "")
    job = review.approve()
    assert "saved errored.tfstate" in job.log, job.log
    assert "The recovery failed" not in job.log
    assert job.exit_code == 1
    assert len(server.backend(state).get().json()["resources"]) == 2
    assert "kl -chdir=app unlock" in job.log


@pytest.mark.costly
def test_from_s3_through_ci_and_back(server, issuer, api, tmp_path, monkeypatch):
    token = server.client.headers["Authorization"].split()[1]

    def kl(*words):
        env = {"KL_STATE_URL": server.url, "KL_TOKEN": token}
        with start(*words, "-json", env=env, stdout=subprocess.PIPE) as process:
            out, _ = process.communicate()
        assert process.returncode == 0
        return json.loads(out)

    with running_cloud() as url:
        use_cloud(monkeypatch, url)
        old, new, options = Bucket(url), Bucket(url), (f"-endpoint={url}", f"-prefix={MIGRATED}")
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

        changed = f"{MIGRATED}/0@prod"
        repository = GitHub(tmp_path / "ci", server.url, issuer, changed, api)
        commit = repository.commit(configuration("prod", 3))
        job = repository.run("push", commit).approve()
        assert job.exit_code == 0, job.log
        change = kl("history", changed)[0]
        assert (change["git_commit"], change["person"], change["changed"]) == (commit, "ann", 1)
        assert "git_commit" in change["proven"]

        kl("migrate", "to", f"{new.url}/live", *options)
        assert len(new.versions()) == 30
        for name, (key, _) in states.items():
            expected = server.backend(name).get().content if name == changed else old.get(key)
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
            states[f"{MIGRATED}/{number}@{workspace}".removesuffix("@default")] = key, workspace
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
