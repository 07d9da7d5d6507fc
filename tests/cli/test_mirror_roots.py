"""Refreshes of mirrored states in their root modules."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from uuid import uuid4

import msgpack
import pytest

from tests.support.clouds.refreshing import SOURCE, Refreshing, widget
from tests.support.modules.switching import block, write
from tests.support.processes.forking import KL
from tests.support.processes.startup import NetworkTrace
from tests.support.servers.daemons import require
from tests.support.states.documents import resource, state
from tests.support.states.mirroring import Mirror

pytestmark = pytest.mark.slow


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


@pytest.fixture
def plugins(mirror, tmp_path, monkeypatch):
    """The stub provider, which `terraform init` can install."""
    require("terraform")
    plugins = Refreshing(mirror.server.database, tmp_path / ".plugins", "")
    region = {"name": "region", "type": "string", "optional": True}
    plugins.provider(tls=True, provider_schema={"block": {"attributes": [region]}})
    method = f'filesystem_mirror {{ path = "{plugins.mirror}" }}'
    write({".terraformrc": f"provider_installation {{\n{method}\n}}"})
    monkeypatch.setenv("TF_CLI_CONFIG_FILE", str(tmp_path / ".terraformrc"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / ".cache"))
    monkeypatch.setenv("CHECKPOINT_DISABLE", "1")
    return plugins


def root(mirror, name, region, more="", key=None):
    """Write a root module whose backend fails on any use, because it has an unknown argument."""
    backend = block(bucket=mirror.prefix, key=f"{key or name}.tfstate", unknown="1")
    required = f'terraform {{\nrequired_providers {{\nwidget = {{ source = "{SOURCE}" }}\n}}\n}}\n'
    body = f'provider "widget" {{ region = {region} }}\nresource "widget_thing" "a" {{}}\n{more}'
    write({f"{name}/main.tf": backend + required + body})


def regions(plugins):
    configs = [bytes.fromhex(call["config"]) for call in plugins.calls("Configure")]
    return [msgpack.unpackb(config)["region"] for config in configs]


def refresh_roots(mirror, *words, exit_code=0):
    """Return the notices of -recursive. It forks, which is unsafe after a test has used gRPC."""
    command = [KL, "refresh", "-recursive", f"-state-url={mirror.server.url}", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == exit_code, done.stderr + done.stdout
    return done.stderr


def test_each_workspace_is_refreshed_with_its_provider_block(mirror, plugins):
    root(mirror, "app", '"in-${terraform.workspace}"')
    root(mirror, "web", "var.region", 'variable "region" { default = "dev" }')
    root(mirror, "one", '"x"', key="shared")
    root(mirror, "two", '"x"', key="shared")
    root(mirror, "new", '"x"')
    write({"web/prod.tfvars": 'region = "prod"', "partial/main.tf": block(key="app.tfstate")})
    for key in ("app", "env:/prod/app", "web", "shared"):
        mirror.save(f"{mirror.prefix}/{key}.tfstate", state(1, widget("a")))
    mirror.run("source")

    report = refresh_roots(mirror)
    assert regions(plugins) == ["in-default", "in-prod"]
    uncovered = [line for line in report.splitlines() if "not covered" in line]
    assert {line.rpartition(": ")[2] for line in uncovered} == {"new", "one, two", "partial", "web"}
    assert list(Path("app").rglob("terraform.tfstate*")) == []
    assert sorted(path.name for path in Path("app").iterdir()) == [".terraform", "main.tf"]
    assert f"no state from s3://{mirror.prefix}/new.tfstate" in report


@pytest.mark.costly
def test_a_refresh_records_what_the_checkout_says(mirror, plugins):
    reader = """
        data "terraform_remote_state" "net" { backend = "local" }
        module "service" { source = "./service" }
        output "vpc" { value = data.terraform_remote_state.net.outputs.vpc }
    """
    root(mirror, "app", '"x"', reader)
    write({"app/service/main.tf": ""})
    mirror.save(f"{mirror.prefix}/app.tfstate", state(1, widget("a")))
    mirror.run("source")

    def recorded(columns, view):
        return mirror.server.rows(
            f"select {columns} from {view} where state_id in"
            " (select state_id from kl.states where state_name ^@ %(prefix)s)",
            prefix=mirror.prefix,
        )

    refresh_roots(mirror, "-dry-run")
    assert recorded("source", "kl.module_calls") == [(None,)]
    refresh_roots(mirror)
    assert recorded("source, recorded_by", "kl.module_calls") == [("./service", "refresh")]
    assert recorded("outputs", "kl_internal.checkout_reads") == [(["vpc"],)]
    # Without a lock file, kl's own init has chosen the version.
    assert recorded("known, recorded_by", "kl.provider_versions") == [(False, "state")]

    subprocess.run([shutil.which("terraform"), "-chdir=app", "init", "-backend=false"], check=True)
    refresh_roots(mirror)
    assert recorded("known, recorded_by", "kl.provider_versions") == [(True, "refresh")]
    assert regions(plugins) == ["x"] * 3


@pytest.mark.costly
def test_no_root_is_forked_from_a_client_of_the_database(mirror, plugins, tmp_path):
    root(mirror, "app", '"x"')
    mirror.save(f"{mirror.prefix}/app.tfstate", state(1, widget("a")))
    mirror.run("source")
    trace = NetworkTrace(tmp_path / ".trace")
    variables = trace.variables | {"KL_DATABASE_URL": mirror.server.database.conninfo()}
    subprocess.run([KL, "refresh", "-recursive"], env=os.environ | variables, check=True)
    assert regions(plugins) == ["x"]
    assert trace.processes() == ["fresh"] * 3  # the search, the root, and the report


def initialized_root(mirror):
    """Write and import the root module "app", as an earlier `init` has left it."""
    root(mirror, "app", '"old"')
    init = ["terraform", "-chdir=app", "init", "-backend=false"]
    subprocess.run(init, check=True)
    backend = {"type": "s3", "config": {"bucket": mirror.prefix, "key": "app.tfstate"}}
    # Terraform refuses this version of the record, so any use of it fails.
    write({"app/.terraform/terraform.tfstate": json.dumps({"version": 99, "backend": backend})})
    mirror.save(f"{mirror.prefix}/app.tfstate", state(1, widget("a")))
    mirror.run("source")


@pytest.mark.costly
def test_an_initialized_checkout_gets_a_new_module_and_stays_as_it_is(mirror, plugins):
    initialized_root(mirror)
    root(mirror, "app", "module.m.region", 'module "m" { source = "../m" }')
    output = 'output "region" { value = trimspace(file("${path.module}/region")) }'
    write({"m/main.tf": output, "m/region": "new"})
    before = {path: path.read_bytes() for path in Path("app").rglob("*") if path.is_file()}
    for _ in range(2):
        refresh_roots(mirror)
    assert regions(plugins) == ["new", "new"]
    assert {path: path.read_bytes() for path in before} == before


@pytest.mark.costly
def test_the_last_init_serves_if_nothing_can_be_installed(mirror, plugins, tmp_path):
    initialized_root(mirror)
    (tmp_path / "empty").mkdir()
    method = f'filesystem_mirror {{ path = "{tmp_path}/empty" }}'
    write({".terraformrc": f"provider_installation {{\n{method}\n}}"})
    assert "of the last init" in refresh_roots(mirror)
    assert regions(plugins) == ["old"]

    root(mirror, "app", '"old"', 'module "m" { source = "./missing" }')
    report = refresh_roots(mirror, exit_code=1)
    assert "app: ignore_changes was not read" in report


def test_a_gcs_block_without_a_prefix_is_not_covered(mirror):
    write({"app/main.tf": f'terraform {{\nbackend "gcs" {{ bucket = "{mirror.prefix}" }}\n}}'})
    mirror.save(f"{mirror.prefix}/default.tfstate", state(1))
    mirror.run("source")
    assert "without a constant prefix" in refresh_roots(mirror, exit_code=1)


def test_local_backends_get_advice_for_imported_states(mirror):
    write({"app/main.tf": 'terraform {\nbackend "local" {}\n}'})
    report = refresh_roots(mirror, exit_code=1)
    assert "kl refresh STATE" in report
    assert "to import" not in report


@pytest.mark.costly
def test_one_root_takes_variables_and_stored_objects(mirror, plugins, monkeypatch):
    more = 'variable "region" { default = "dev" }\nresource "terraform_data" "zone" {}'
    root(mirror, "web", '"${var.region}-${terraform_data.zone.id}"', more)
    write({"web/prod.tfvars": 'region = "prod"'})
    mirror.save(f"{mirror.prefix}/web.tfstate", state(1, widget("a"), resource("zone")))
    mirror.run("source")
    monkeypatch.chdir("web")
    refused = mirror.command("refresh", exit_code=1)
    assert "prod.tfvars may set" in refused.err + refused.out.decode()
    mirror.command("refresh", "-var-file=prod.tfvars")
    assert regions(plugins) == ["prod-zone"]


def workspaces(mirror):
    """Write and import a root module with three workspaces, of which two have a table."""
    root(mirror, "web", '"${var.region}-${terraform.workspace}"', 'variable "region" {}')
    tables = """
        [[root]]
        directory = "web"
        name = "prod"
        var_files = ["prod.tfvars"]
        [[root]]
        directory = "web"
        name = "staging"
        variables = { region = "west" }
    """
    write({".kl.toml": tables, "web/prod.tfvars": 'region = "east"'})
    for name in ("prod", "staging", "trial"):
        mirror.save(f"{mirror.prefix}/env:/{name}/web.tfstate", state(1, widget("a")))
    mirror.run("source")


@pytest.mark.costly
def test_tables_give_each_workspace_its_variables(mirror, plugins):
    workspaces(mirror)
    report = refresh_roots(mirror)
    assert regions(plugins) == ["east-prod", "west-staging"]
    assert "(no [[root]] table has the name of this workspace): web:trial\n" in report
    assert "not covered" not in refresh_roots(mirror, "-only=web:staging")
    assert regions(plugins) == ["west-staging"]


@pytest.mark.costly
def test_one_table_is_refreshed_in_its_own_workspace(mirror, plugins, monkeypatch):
    workspaces(mirror)
    monkeypatch.setenv("TF_WORKSPACE", "staging")
    mirror.command("refresh", "-root=web:prod")
    assert regions(plugins) == ["east-prod"]


def backend_files(mirror):
    """Write and import a root module with three backend files, of which two have a table."""
    root(mirror, "web", '"${var.region}-${terraform.workspace}"', 'variable "region" {}')
    main = Path("web/main.tf")
    main.write_text(main.read_text().replace('key = "web.tfstate"', ""))
    tables = [
        f'[[root]]\ndirectory = "web"\nname = "{name}"\nvariables = {{ region = "{name}" }}\n'
        for name in ("dev", "prod")
    ]
    write({".kl.toml": "".join(tables)})
    for name in ("dev", "prod", "trial"):
        write({f"web/{name}.s3.tfbackend": f'key = "{name}.tfstate"'})
        mirror.save(f"{mirror.prefix}/{name}.tfstate", state(1, widget("a")))
    mirror.run("source")


@pytest.mark.costly
def test_a_table_selects_the_backend_file_of_its_name(mirror, plugins):
    backend_files(mirror)
    report = refresh_roots(mirror, "-jobs=2")
    assert sorted(regions(plugins)) == ["dev-default", "prod-default"]
    assert "(no [[root]] table has the name of this backend file): web:trial\n" in report


@pytest.mark.costly
def test_a_backend_file_counts_only_for_a_selected_table(mirror, plugins, monkeypatch):
    backend_files(mirror)
    monkeypatch.chdir("web")
    monkeypatch.setenv("TF_WORKSPACE", "prod")
    assert "add a [[root]] table" in mirror.command("refresh", exit_code=2).err

    config = {"bucket": mirror.prefix, "key": "dev.tfstate"}
    write(
        {".terraform/terraform.tfstate": json.dumps({"backend": {"type": "s3", "config": config}})}
    )
    done = mirror.command("refresh", "-root=prod")
    assert f"{mirror.prefix}/prod" in done.out.decode()
    assert regions(plugins) == ["prod-default"]


@pytest.mark.costly
@pytest.mark.usefixtures("plugins")
def test_a_newer_source_supersedes_the_refresh_of_a_root(mirror):
    root(mirror, "app", '"x"')
    mirror.save(f"{mirror.prefix}/app.tfstate", state(1, widget("a")))
    mirror.run("source")
    mirror.save(f"{mirror.prefix}/app.tfstate", state(2, widget("a")))
    assert "app: not covered" in refresh_roots(mirror)
    assert mirror.backend(f"{mirror.prefix}/app").versions() == 1
