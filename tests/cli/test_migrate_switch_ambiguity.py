"""Where the records do not determine a state, kl migrate switch leaves the block and says why."""

import json
import subprocess
from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.modules.switching import (
    Repository,
    backend,
    block,
    read,
    reader,
    tables,
    tree,
    write,
)
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.slow

VARIABLE_FILES = {"app/dev.tfvars": "", "app/prod.tfvars": ""}


@pytest.fixture
def repository(kl, service, monkeypatch):
    Path("work").mkdir()
    monkeypatch.chdir("work")
    return Repository(kl, service)


@pytest.fixture
def key(repository):
    """Import a state with a key that no other test has."""
    key = f"{uuid4().hex}.tfstate"
    repository.imported("app", key)
    return key


def left(repository, *options):
    before = tree()
    reason = repository.switch(".", *options)["app"]
    assert tree() == before
    return reason


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("dev/app/default.tfstate", block("gcs", bucket="acme-prod", prefix="app")),
        (
            "dev/states/app.tfstate",
            block("azurerm", storage_account_name="b", container_name="states", key="app.tfstate"),
        ),
    ],
)
def test_the_copy_of_another_bucket(repository, path, text):
    repository.copied(path)
    write({"app/b.tf": text})
    assert "name the copy after the bucket" in left(repository)


def test_an_unnamed_copy_and_two_buckets(repository):
    repository.copied("app/default.tfstate")
    write({name + "/b.tf": block("gcs", bucket=f"b-{name}", prefix=name) for name in ("app", "db")})
    assert "name the copy after the bucket" in left(repository)


@pytest.mark.parametrize("prefix", ["a//b", "./a/b"])
def test_a_gcs_prefix_is_normalized(repository, prefix):
    repository.copied("one/a/b/default.tfstate")
    write({"app/b.tf": block("gcs", bucket="one", prefix=prefix)})
    assert repository.switch() == {}


def test_an_empty_gcs_block(repository):
    repository.imported("app")
    write({"app/b.tf": block("gcs")})
    assert "has no prefix" in left(repository)


@pytest.mark.parametrize("option", ["key={env}.tfstate", "s3.hcl"])
def test_the_bucket_of_an_option_counts(repository, key, option):
    write({"app/b.tf": block(), "app/s3.hcl": f'key = "{key}"'})
    options = "-backend-config=bucket=other", f"-backend-config={option}"
    assert "imported from s3://other/" in repository.refusal(*options)


def test_a_backend_file_that_cannot_be_used(repository, key):
    write({"app/b.tf": block(key=key), "app/bad.hcl": 'bucket = "'})
    assert "has no file typo.hcl" in repository.refusal("-backend-config=typo.hcl")
    assert "bad.hcl" in repository.run("switch", ".", "-backend-config=bad.hcl").err


@pytest.mark.parametrize("argument", ["key", "bucket"])
def test_a_file_that_overrides_the_block(repository, key, argument):
    write({"app/b.tf": backend(key), "app/prod.tfbackend": f'{argument} = "prod"'})
    assert f"prod.tfbackend and its backend block set {argument} differently" in left(repository)


def test_a_workspace_prefix_in_a_backend_file(repository, key):
    repository.imported("app@prod", f"ws/prod/{key}")
    write({"app/b.tf": block(key=key), "app/s3.hcl": 'bucket = "sw"\nworkspace_key_prefix = "ws"'})
    assert repository.switch() == {}
    assert tables().keys() == {"app:default", "app:prod"}


def test_variable_files_suggest_other_environments(repository, key):
    write({"app/b.tf": block(key=key)} | VARIABLE_FILES)
    assert "'bucket=acme-{env}'" in left(repository)
    write({"app/b.tf": block(bucket="sw")})
    assert "'key=acme-{env}'" in left(repository, f"-backend-config=key={key}")


def test_a_lone_backend_file_names_an_environment(repository, key):
    write({"app/b.tf": block(), "app/dev.s3.tfbackend": f'bucket = "sw"\nkey = "{key}"'})
    write({"app/envs/dev/main.tfvars": ""})
    assert repository.switch() == {}
    assert tables()["app:dev"]["var_files"] == ["envs/dev/main.tfvars"]


def test_variable_files_that_belong_to_others(repository):
    repository.bucket = "acme-prod"
    key = uuid4().hex
    repository.imported("app@dev", f"env:/dev/{key}")
    write({"app/b.tf": block(key=key) + 'variable "a" {}', "db/m.tf": ""})
    write({"app/prod.tfvars": "", "app/test.tfvars": "", "config/db/dev.tfvars": "a = 1"})
    assert repository.switch() == {}
    assert "var_files" not in tables()["app:dev"]


def test_a_variable_in_an_opentofu_backend(repository):
    repository.imported("dev/app")
    write({"app/b.tf": backend("${var.env}/app.tfstate") + 'variable "env" { default = "dev" }'})
    assert "no constant key" in left(repository)
    assert repository.switch(".", "-backend-config=key={env}/app.tfstate") == {}
    assert list(tables()) == ["app:dev"]


def test_a_state_that_is_in_use(repository):
    key, document = uuid4().hex, state(1)
    repository.imported("app", key, document).post(document | {"serial": 2}).raise_for_status()
    write({"app/b.tf": block(key=key)})
    assert "already writes" in left(repository)
    assert repository.switch(".", "-backend-config=bucket=sw") == {}


@pytest.mark.parametrize(
    ("more", "files"),
    [('workspace_key_prefix = "ws"\n', {}), ("", {"app/.terraform/environment": "prod"})],
)
def test_workspaces_that_were_not_imported(repository, key, more, files):
    write({"app/b.tf": backend(key, more)} | files)
    assert "workspace" in left(repository)


def test_placeholders(repository, key):
    write({"app/b.tf": block(bucket="", key=""), "app/s3.hcl": f'bucket = "sw"\nkey = "{key}"'})
    write({"app/example.tfbackend": 'bucket = "<BUCKET>"\nkey = "<KEY>"'})
    write({"app/telegraf.conf": '[[processors.regex]]\n  key = "host"\n'})
    assert repository.switch() == {}
    assert f'"{repository.url}/app"' in read("app/b.tf")


def test_a_generated_file(repository, key):
    write({"app/b.tf": "// TERRAMATE: GENERATED AUTOMATICALLY DO NOT EDIT\n" + backend(key)})
    assert "b.tf is generated" in left(repository)


def test_a_file_that_git_ignores(repository, key):
    subprocess.run(["git", "init", "--quiet"], check=True)  # noqa: S607
    write({"app/b.tf": backend(key), ".gitignore": "b.tf"})
    assert "git ignores b.tf" in left(repository)
    subprocess.run(["git", "add", "--force", "app/b.tf"], check=True)  # noqa: S607
    assert repository.switch() == {}


@pytest.mark.costly
@pytest.mark.parametrize("options", [(), ("-backend-config=bucket=sw",)])
def test_a_prefix_hides_no_environment(repository, key, options):
    own = repository.prefix
    repository.prefix, repository.bucket = uuid4().hex, "production"
    repository.imported("app", key)
    repository.prefix = own
    write({"app/b.tf": block(key=key)})
    assert f"also matches s3://production/{key}" in left(repository, *options)
    write({"backend.hcl": 'bucket = "sw"'})
    assert "-prefix hides" in left(repository, *options)
    write({"app/backend.hcl": 'bucket = "sw"'})
    assert repository.switch(".", *options) == {}


def test_the_end_of_a_longer_prefix_in_a_copy(repository):
    name = uuid4().hex
    repository.copied(f"states/old/{name}/default.tfstate")
    write({"app/b.tf": block("gcs", prefix=name)})
    assert "the end of a longer key" in left(repository)


def test_a_key_that_ends_every_key_in_a_copy(repository):
    repository.copied("account/states/legacy/terraform.tfstate")
    write({"app/b.tf": block("azurerm", key="terraform.tfstate")})
    assert "the end of a longer key" in left(repository)


def test_an_outside_file_that_overrides_the_block(repository, key):
    write({"app/b.tf": backend(key), "backends/prod.hcl": f'bucket = "prod"\nkey = "{key}"'})
    assert "set bucket differently" in left(repository)


def test_a_directory_that_only_lends_its_file(repository, key):
    write({"shared/b.tf": block(), "app/s3.hcl": f'bucket = "sw"\nkey = "{key}"'})
    Path("app/b.tf").symlink_to("../shared/b.tf")
    assert repository.switch() == {}
    assert 'backend "http"' in read("app/b.tf")


def test_a_masked_reader_elsewhere(repository, key):
    values = {"backend": "s3", "config": {"value": {"bucket": "sw", "key": key}}, "workspace": None}
    path = [{"type": "get_attr", "value": name} for name in ("config", "bucket")]
    read_by = instance(values, sensitive_attributes=[path])
    far = state(1, resource("up", read_by, mode="data", type="terraform_remote_state"))
    repository.imported("far", uuid4().hex, far)
    write({"app/b.tf": backend(key)})
    assert list(repository.switch(exit_code=1)) == [f"state {repository.prefix}/far"]


@pytest.mark.parametrize("use", ["up.workspace", 'up["a"].config.key', "up[*].backend"])
def test_a_reader_whose_arguments_are_used(repository, key, use):
    text = reader(f'"{key}"') + f"locals {{ a = data.terraform_remote_state.{use} }}"
    write({"app/b.tf": backend(key), "web/r.tf": text})
    assert "which would change" in repository.switch(exit_code=1)["web/r.tf"]


def test_a_config_block_is_not_rewritten(repository, key):
    text = reader(f'"{key}"').replace("config =", "config")
    write({"app/b.tf": backend(key), "web/r.tf": text})
    assert "web/r.tf" in repository.run("switch", ".").out.decode()
    assert read("web/r.tf") == text


def test_the_diff_shows_no_credential(repository, key):
    secrets = 'credentials = <<E\nSECRET\nE\nassume_role {\nexternal_id = "SECRET"\n}\n'
    text = reader(f'"{key}"').replace("config = {\n", 'config = {\nencryption_key = "SECRET"\n')
    config = {"bucket": "sw", "key": key, "client_certificate": "SECRET"}
    data = {"terraform_remote_state": {"j": {"backend": "s3", "config": config}}}
    write({"app/b.tf": backend(key, secrets), "web/r.tf": text})
    write({"web/r.tf.json": json.dumps({"data": data})})
    shown = repository.run("switch", ".").out.decode()
    assert "Switched 1 root module and 2 readers" in shown
    assert key in shown
    assert "SECRET" not in shown
