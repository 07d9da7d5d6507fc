"""Refreshes of root modules whose states are in HCP Terraform or GitLab."""

import json
import os
import subprocess
from pathlib import Path
from uuid import uuid4

import msgpack
import pytest

from tests.support.clouds.refreshing import SOURCE, Refreshing, widget
from tests.support.modules.switching import block, having_read, write
from tests.support.processes.forking import KL
from tests.support.servers.daemons import require
from tests.support.states.documents import resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow

REQUIRED = f'terraform {{\nrequired_providers {{\nwidget = {{ source = "{SOURCE}" }}\n}}\n}}\n'


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


@pytest.fixture
def plugins(mirror, services, tmp_path, monkeypatch):  # noqa: ARG001 - it sets the file's path
    """The stub provider, which `terraform init` can install."""
    require("terraform")
    plugins = Refreshing(mirror.server.database, tmp_path / ".plugins", "")
    region = {"name": "region", "type": "string", "optional": True}
    plugins.provider(tls=True, provider_schema={"block": {"attributes": [region]}})
    method = f'filesystem_mirror {{ path = "{plugins.mirror}" }}'
    with Path(os.environ["TF_CLI_CONFIG_FILE"]).open("a") as config:
        config.write(f"provider_installation {{\n{method}\n}}")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / ".cache"))
    return plugins


def root(name, backend, more=""):
    """Write a root module whose provider's region tells the directory and the workspace."""
    provider = f'provider "widget" {{ region = "{name} ${{terraform.workspace}}" }}\n'
    thing = 'resource "widget_thing" "a" {}\n'
    write({f"{name}/main.tf": backend + REQUIRED + provider + thing + more})


def applied():
    return state(1, widget("a"), lineage=uuid4().hex)


def regions(plugins):
    configs = [bytes.fromhex(call["config"]) for call in plugins.calls("Configure")]
    return sorted(msgpack.unpackb(config)["region"] for config in configs)


def refresh(mirror, *words, directory=".", exit_code=0):
    """-recursive forks, which is unsafe after a test has used gRPC."""
    command = [KL, "refresh", f"-state-url={mirror.server.url}", *words]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == exit_code, done.stderr + done.stdout
    return done.stderr + done.stdout


def uncovered(report):
    lines = [line.partition("not covered (")[2] for line in report.splitlines()]
    return {line.rpartition("): ")[2]: line.rpartition("): ")[0] for line in lines if line}


@pytest.mark.variant
def test_a_refresh_finds_its_workspaces_and_creates_none(mirror, hcp, plugins):
    root("app", hcp.block('tags = ["app"]'))
    root("new", hcp.block('name = "new"'))
    hcp.add("app-prod", applied(), tags={"app": ""})
    hcp.add("app-remote", applied(), tags={"app": ""}, execution_mode="remote")
    hcp.add("untagged", applied())
    mirror.run(hcp.location)
    report = refresh(mirror, "-recursive")
    assert regions(plugins) == ["app app-prod"]
    assert uncovered(report).keys() == {"new", "app:app-remote"}
    assert "runs remotely" in uncovered(report)["app:app-remote"]
    assert {request.method for request in hcp.requests} == {"GET"}
    assert not [request for request in hcp.requests if request.path.endswith("/ping")]


@pytest.mark.costly
def test_each_kind_of_block_has_its_workspace_name(mirror, hcp, plugins, monkeypatch):
    root("named", hcp.block('name = "one"'))
    root("legacy", hcp.block('name = "two"', "remote"))
    root("prefixed", hcp.block('prefix = "dns-"', "remote"))
    root("mapped", hcp.block('tags = { team = "web" }\nproject = "Shop"'))
    root("bare", f'terraform {{\ncloud {{\nhostname = "{hcp.host}"\n}}\n}}\n')
    root("json", "")
    cloud = {"hostname": hcp.host, "organization": "acme", "workspaces": [{"name": "four"}]}
    write({"json/cloud.tf.json": json.dumps({"terraform": [{"cloud": [cloud]}]})})
    root("partial", block("remote", hostname=hcp.host))
    config = hcp.reader_config(name="five", prefix=None)
    record = {"backend": {"type": "remote", "config": config}}
    write({"partial/.terraform/terraform.tfstate": json.dumps(record)})
    for name in ("one", "two", "three", "four", "five", "dns-prod", "old-dns-zone"):
        hcp.add(name, applied())
    hcp.add("dns-test", applied(), execution_mode="agent")
    hcp.add("web", applied(), tags={"team": "web"}, project="Shop")
    hcp.add("other-project", applied(), tags={"team": "web"})
    hcp.add("other-team", applied(), tags={"team": "db"}, project="Shop")
    tables = [("prefixed", "prod"), ("prefixed", "test"), ("bare", "three")]
    write({".kl.toml": "".join(f'[[root]]\ndirectory = "{d}"\nname = "{n}"\n' for d, n in tables)})
    monkeypatch.setenv("TF_CLOUD_ORGANIZATION", "acme")
    mirror.run(hcp.location)

    assert uncovered(refresh(mirror, "-recursive")) == {}
    assert regions(plugins) == [
        "bare three",
        "json four",
        "legacy default",
        "mapped web",
        "named one",
        "partial default",
        "prefixed dns-test",
        "prefixed prod",
    ]


@pytest.mark.costly
def test_one_remote_workspace_needs_its_table(mirror, hcp, plugins):
    root("app", hcp.block('name = "app"'))
    hcp.add("app", applied(), execution_mode="remote")
    mirror.run(hcp.location)
    assert "runs remotely" in refresh(mirror, directory="app", exit_code=2)
    write({".kl.toml": '[[root]]\ndirectory = "app"\n'})
    refresh(mirror, "-root=app")
    assert regions(plugins) == ["app app"]


@pytest.mark.costly
def test_only_an_apply_supersedes_a_refresh(mirror, hcp, plugins):  # noqa: ARG001
    root("app", hcp.block('name = "app"'))
    workspace = hcp.add("app", applied(), lock=("users", "Frozen"))
    mirror.run(hcp.location)
    assert "succeeded" in refresh(mirror, directory="app")
    workspace.lock = ("runs", None)
    assert "its source is locked" in refresh(mirror, directory="app")
    workspace.lock = None
    hcp.save("app", state(2))
    assert "its source has changed" in refresh(mirror, directory="app")


@pytest.mark.costly
def test_a_reader_of_a_missing_workspace_is_never_planned(mirror, hcp):
    root("app", hcp.block('name = "app"'), hcp.reader("renamed"))
    computed = hcp.reader("old").replace('"name": "old"', '"name": terraform.workspace')
    root("web", hcp.block('name = "web"'), computed.replace('"old"', '"up"'))
    root("new", hcp.block('name = "new"'), computed)
    hcp.add("app", applied())
    hcp.add("new", applied())
    hcp.add("web", having_read(hcp.reader_config(name="deleted"), backend="remote"))
    mirror.run(hcp.location)
    report = refresh(mirror, "-recursive", exit_code=1)
    assert f"it reads {hcp.location}/renamed, which is missing" in report
    assert f"it reads {hcp.location}/deleted, which is missing" in report
    assert "no apply has recorded the workspace of data.terraform_remote_state." in report


@pytest.mark.costly
def test_gitlabs_token_goes_only_to_a_named_host(mirror, gitlab, monkeypatch):
    gitlab.save("web.prod", state(1, resource("a")))
    mirror.run(gitlab.location)
    gitlab.save("web.prod", state(2))
    gitlab.requests.clear()
    assert "set GITLAB_HOST" in refresh(mirror, f"{mirror.prefix}/web.prod")
    assert gitlab.requests == []

    monkeypatch.setenv("GITLAB_HOST", f"https://{gitlab.host}/")
    assert "its source has changed" in refresh(mirror, f"{mirror.prefix}/web.prod")
