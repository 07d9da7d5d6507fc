"""kl migrate switch takes a backend file, a variable file or a copy only for what it belongs to."""

from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.modules.switching import Repository, backend, block, read, tables, write
from tests.support.states.documents import encoded, output, state

pytestmark = pytest.mark.slow

SIZE = 'variable "size" { default = 1 }\n'


@pytest.fixture
def repository(kl, service, monkeypatch):
    Path("work").mkdir()
    monkeypatch.chdir("work")
    return Repository(kl, service)


@pytest.fixture
def key(repository):
    key = f"{uuid4().hex}.tfstate"
    repository.imported("app", key)
    return key


def variable_files():
    return {name: table.get("var_files") for name, table in tables().items()}


@pytest.mark.parametrize(
    ("name", "default", "automatic", "is_used"),
    [
        ("prod.s3.tfbackend", "", "", False),
        ("backend-prod.tfvars", 'default = "eu"', "", False),
        ("backend-prod.tfvars", "", 'region = "eu"', False),
        ("backend-prod.tfvars", "", "", True),
    ],
)
def test_a_backend_file_overrides_no_variable(repository, key, name, default, automatic, is_used):
    write({"app/b.tf": block() + f'variable "region" {{ {default} }}'})
    write({f"app/{name}": f'bucket = "sw"\nkey = "{key}"\nregion = "us"'})
    write({"app/a.auto.tfvars": automatic})
    assert repository.switch() == {}
    assert variable_files() == {"app:prod": [name] if is_used else None}


def test_the_variable_file_of_another_root_module(repository):
    for name in ("app", "db"):
        repository.imported(f"{name}@prod", f"env:/prod/{name}")
        write({f"stacks/{name}/b.tf": backend(name) + SIZE})
    write({"envs/prod/db.tfvars": "size = 2"})
    assert repository.switch() == {}
    assert variable_files() == {
        "stacks/app:prod": None,
        "stacks/db:prod": ["../../envs/prod/db.tfvars"],
    }


def test_the_variable_file_of_a_distant_root_module(repository):
    for name, directory in {"app": "stacks/web/app", "db": "stacks/data/db"}.items():
        repository.imported(f"{name}@prod", f"env:/prod/{name}")
        write({f"{directory}/b.tf": backend(name) + SIZE})
    write({"config/db/prod.tfvars": "size = 2"})
    assert repository.switch() == {}
    assert variable_files() == {
        "stacks/web/app:prod": None,
        "stacks/data/db:prod": ["../../../config/db/prod.tfvars"],
    }


@pytest.mark.parametrize(
    ("path", "text", "is_used"),
    [
        ("config/prod.tfvars", "", True),
        ("config/backend/prod.tfvars", "", True),
        ("config/backend/prod.tfvars", 'container_name = "web"', True),
        ("config/app/prod.tfvars", "", True),
        ("envs/prod/app.tfvars", "", True),
        ("config/legacy/app/prod.tfvars", "", False),
        ("backend/prod.tfvars", 'bucket = "sw"', False),
    ],
)
def test_whose_an_outside_variable_file_is(repository, path, text, is_used):
    repository.imported("app@prod", "env:/prod/app")
    more = 'variable "container_name" {}\nmodule "m" { source = "../../modules/config" }'
    write({"stacks/app/b.tf": backend("app") + SIZE + more, path: f"size = 2\n{text}"})
    write({f"{other}/m.tf": "" for other in ("modules/config", "legacy/app", "boot/envs/prod")})
    repository.switch()
    assert variable_files() == {"stacks/app:prod": [f"../../{path}"] if is_used else None}
    assert (f'uses them: ["../../{path}"]' in read(".kl.toml")) == ("legacy" in path)


def test_the_variable_file_of_another_environment(repository):
    repository.imported("eu", "eu")
    for name in ("eu", "us"):
        repository.imported(f"{name}@prod", f"env:/prod/{name}")
        write({f"app/{name}.tfbackend": f'key = "{name}"'})
    write({"app/b.tf": block(bucket="sw") + SIZE, "app/vars/eu/prod.tfvars": "size = 2"})
    assert repository.switch() == {}
    assert variable_files() == {
        "app:eu": None,
        "app:eu-prod": ["vars/eu/prod.tfvars"],
        "app:us-prod": None,
    }


@pytest.mark.parametrize("root", ["app", "backend"])
def test_a_generic_backend_file_names_no_environment(repository, key, root):
    write({f"{root}/b.tf": block(bucket="sw"), f"{root}/backend.hcl": f'key = "{key}"'})
    write({f"{root}/dev.tfvars": "", f"{root}/prod.tfvars": ""})
    assert "no environment's name" in repository.switch()[root]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("terraform.tfvars", 'bucket = "assets"\nkey = "a.zip"'),
        ("files/app.conf", 'bucket = "assets"'),
        ("app.hcl", 'key = "host"'),
    ],
)
def test_an_unrelated_bucket_or_key(repository, key, name, text):
    write({"backend/b.tf": backend(key), f"backend/{name}": text})
    assert repository.switch() == {}
    assert f'"{repository.url}/app"' in read("backend/b.tf")


@pytest.mark.parametrize("text", ['key = "prod.tfstate"', 'bucket = "other"\nkey = "other"'])
def test_a_file_whose_content_overrides_the_block(repository, key, text):
    repository.imported("prod")
    write({"app/b.tf": backend(key), "app/envs/prod.conf": text})
    assert "differently" in repository.switch()["app"]


@pytest.mark.parametrize("name", ["backend.hcl", "terraform.tfvars", "README.md"])
def test_a_link_to_the_files_of_another_directory(repository, key, name):
    write({"prod/b.tf": block(), f"prod/{name}": 'bucket = "other"\nkey = "prod"'})
    write({"staging/backend.hcl": f'bucket = "sw"\nkey = "{key}"'})
    Path("staging/b.tf").symlink_to("../prod/b.tf")
    only_lends = name == "README.md"
    assert repository.switch().keys() == (set() if only_lends else {"prod", "staging"})
    assert repository.url not in read("prod/b.tf")


@pytest.mark.parametrize("option", [None, "bucket=gb", "bucket=g{env}"])
def test_a_gcs_bucket_is_directly_above_the_prefix(repository, option):
    end = uuid4().hex
    prefixes = "legacy/app", "dns", "prod/dns"
    repository.copied(*(f"gb/{prefix}/{end}/default.tfstate" for prefix in prefixes))
    for name in ("app", "dns", "prod/dns"):
        write({f"{name}/b.tf": block("gcs", prefix=f"{name}/{end}")})
    write({} if option else {"backend.hcl": 'bucket = "gb"'})
    options = [f"-backend-config={option}"] if option else []
    assert list(repository.switch(".", *options)) == ["app"]


def test_a_container_is_directly_above_the_key(repository):
    name = uuid4().hex
    repository.copied(f"acct/states/{name}.tfstate", f"acct/states/aks/{name}.tfstate")
    write({"core/b.tf": block("azurerm", key=f"{name}.tfstate")})
    write({"aks/b.tf": block("azurerm", key=f"aks/{name}.tfstate")})
    options = "-backend-config=storage_account_name=acct", "-backend-config=container_name=states"
    assert repository.switch(".", *options) == {}
    assert f'"{repository.url}/acct/states/{name}"' in read("core/b.tf")


def test_an_unnamed_copy_is_shown(repository):
    repository.copied("app/default.tfstate")
    write({"app/b.tf": block("gcs", bucket="acme-prod", prefix="app")})
    assert f"  {Path('../copy').resolve()} for acme-prod" in repository.run("switch", ".").lines


def test_the_diff_shows_a_switch(repository, key):
    write({"app/b.tf": backend(key, 'use_path_style = true\nsecret_key = "true"\n')})
    diff = repository.run("switch", ".").out.decode()
    assert "use_path_style = true" in diff
    assert "secret_key = (sensitive)" in diff


def test_the_diff_shows_a_switch_before_a_comma(repository, key):
    config = f'bucket = "sw", use_path_style = true, secret_key = "true", key = "{key}"'
    body = f'  backend = "s3"\n  config = {{ {config} }}\n'
    write({"app/b.tf": backend(key) + f'data "terraform_remote_state" "up" {{\n{body}}}\n'})
    diff = repository.run("switch", ".").out.decode()
    assert "use_path_style = true" in diff
    assert "secret_key = (sensitive)" in diff


@pytest.mark.parametrize("name", ["encryption_key", "credentials", "client_certificate"])
def test_the_diff_shows_no_credential_in_a_comment(repository, key, name):
    write({"app/b.tf": backend(key, f'# {name} = "SECRET"\n')})
    assert f"# {name} = (sensitive)" in repository.run("switch", ".").out.decode()


def test_a_selected_local_workspace_without_a_state(repository):
    write({"app/m.tf": "", "app/terraform.tfstate": encoded(state(outputs={"a": output("a")}))})
    write({"app/.terraform/environment": "scratch"})
    Path("app/terraform.tfstate.d/scratch").mkdir(parents=True)
    assert repository.run("from", ".").exit_code == 0
    assert repository.switch() == {}
    assert f'"{repository.url}/app"' in read("app/backend.tf")


def test_a_file_with_only_the_key_hides_no_bucket(repository, key):
    write({"app/b.tf": block(), "app/backend.hcl": f'key = "{key}"'})
    write({"app/dev.tfbackend": 'bucket = "sw"', "app/prod.tfbackend": 'bucket = "elsewhere"'})
    assert "nothing was imported from elsewhere" in str(repository.switch())


def test_the_path_of_the_checkout_names_no_environment(repository, key, monkeypatch):
    Path("dev/infra/.git").mkdir(parents=True)
    monkeypatch.chdir("dev/infra")
    write({"app/b.tf": block(key=key), "app/dev.tfbackend": 'bucket = "sw"'})
    assert repository.switch() == {}
    assert list(tables()) == ["app:dev"]
