"""A team moves in, runs the example workflows under the CI guide's rules, and moves out."""

import json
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
from tests.support.teams.github_runner import GitHub
from tests.support.teams.gitlab_runner import GitLab
from tests.support.teams.guides import server_with_ci_rules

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
    with server_with_ci_rules(newest_cluster, issuer, tmp_path_factory.mktemp("admin")) as running:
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
def test_a_custom_resource_gets_a_second_review(repository, kubernetes, tmp_path):
    tools = Terraform(tmp_path / "tools", programs()["terraform"])
    kubernetes.configure(tools, with_blocks=False)
    repository.variables = tools.variables | {"TF_CLI_CONFIG_FILE": str(tools.folder / "cli.tfrc")}
    group = f"{uuid4().hex}.example.com"
    repository.commit("")
    request = repository.propose(
        {
            "main.tf": DEFINITION.replace("GROUP", group),
            "app/main.tf": repository.backend("/app") + WIDGET.replace("GROUP", group),
            ".kl.toml": '[[root]]\ndirectory = "app"\nafter = ["."]\n',
        }
    )
    assert "waiting" in request.last_comment
    assert "CRD may not be installed" in request.last_comment

    first = repository.land(request)
    assert first.exit_code == 1, first.log
    assert "needs another review" in first.log
    assert kubernetes.api.get(f"/apis/{group}/v1/widgets").json()["items"] == []
    assert "kubernetes_manifest.widget" in request.last_comment

    second = repository.apply_offer(request.last_comment)
    assert second.exit_code == 0, second.log
    kubernetes.api.get(f"/apis/{group}/v1/widgets/first").raise_for_status()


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
        repository.commit(configuration("prod", 2))
        commit = repository.merge(repository.propose({"main.tf": configuration("prod", 3)}))
        job = repository.run("push", commit)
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
