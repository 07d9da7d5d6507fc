"""The workflows of examples/ci. Each test runs on the mock of GitHub, and again on GitLab's.

`repository` has the real kl and Terraform, and a server with the guide's rules. `scripts` has a
stub of kl instead, and is for what the workflows' own scripts decide.
"""

from uuid import uuid4

import pytest

from tests.support.modules.terraform import programs
from tests.support.network.comment_api import running_api
from tests.support.network.identity import running_issuer
from tests.support.teams import stub_kl
from tests.support.teams.github_runner import GitHub
from tests.support.teams.gitlab_runner import GitLab
from tests.support.teams.guides import server_with_ci_rules


@pytest.fixture(scope="module")
def issuer():
    with running_issuer() as running:
        yield running


@pytest.fixture(scope="module")
def server(newest_cluster, issuer, tmp_path_factory):
    if "terraform" not in programs():
        pytest.skip("terraform is not on PATH")
    with server_with_ci_rules(newest_cluster, issuer, tmp_path_factory.mktemp("admin")) as running:
        yield running


@pytest.fixture
def api():
    with running_api() as running:
        yield running


@pytest.fixture(params=[GitHub, GitLab])
def platform(request):
    return request.param


@pytest.fixture
def repository(platform, server, issuer, api, tmp_path):
    made = platform(tmp_path, server.url, issuer, f"app/{uuid4()}", api)
    made.fork_kl()
    made.commit("")
    return made


@pytest.fixture
def scripts(platform, issuer, api, tmp_path):
    made = platform(tmp_path, api.url, issuer, "app", api)
    stub_kl.install(made)
    return made
