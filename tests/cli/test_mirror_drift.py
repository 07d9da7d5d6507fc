"""Refreshes of mirrored states: their drift across imports, and their root modules."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from uuid import uuid4

import msgpack
import pytest

from tests.support.daemons import require
from tests.support.documents import instance, resource, state
from tests.support.forking import KL
from tests.support.mirroring import Mirror
from tests.support.refreshing import SOURCE, Refreshing, widget
from tests.support.startup import NetworkTrace
from tests.support.switching import block, write

pytestmark = pytest.mark.slow


def sized(**sizes):
    return [resource(name, instance({"id": name, "size": size})) for name, size in sizes.items()]


@pytest.fixture
def mirror(kl, service):
    return Mirror(kl, service, uuid4().hex)


class App:
    """A mirrored state with the objects a and b."""

    def __init__(self, mirror):
        self.mirror, self.backend, self.serial = mirror, mirror.backend("app"), 0
        self.apply(a=1, b=1)

    def apply(self, **sizes):
        """Write the source, and import it."""
        self.serial += 1
        self.source = state(self.serial, *sized(**sizes))
        self.path = self.mirror.save("app.tfstate", self.source)
        self.mirror.run("source")
        assert self.backend.get().json() == self.source

    def call(self, function, **arguments):
        return self.mirror.server.call(function, state=self.backend.name, **arguments)

    def refresh(self, **sizes):
        """Find only these objects. Return what the refresh announces."""
        stored = self.mirror.as_owner(
            "app",
            "select address, id from kl_internal.objects where state_id = kl.state_id(%(name)s)",
        )
        read = {number for row in self.call("required_providers") for number in row["objects"]}
        gone = [number for address, number in stored if number in read and address[-1] not in sizes]
        ((run_id,),) = self.backend.rows("select run_id::text from kl.begin_refresh(%(name)s)")
        (result,) = self.call(
            "commit_refresh",
            run_id=run_id,
            gone=gone,
            upgraded=[],
            checked=2,
            resources=sized(**sizes),
        )
        assert result["superseded"] == 0
        return {change["address"][-1]: change["kind"] for change in result["changes"]}

    def drift(self):
        return {row["address"][-1]: row["kind"] for row in self.call("open_drift")}

    def changes(self):
        return self.backend.rows(
            "select right(address, 1), source from kl.resource_changes"
            " where state_name = %(name)s and version_no > 1 order by version_no"
        )


@pytest.fixture
def app(mirror):
    return App(mirror)


@pytest.mark.quick
@pytest.mark.parametrize(("found", "kind"), [({"a": 2}, "changed"), ({}, "deleted")])
def test_drift_outlasts_imports_and_is_announced_once(app, found, kind):
    assert app.refresh(b=1, **found) == {"a": kind}
    for size in (2, 3):
        app.apply(a=1, b=size)
        assert app.drift() == {"a": kind}
    assert app.refresh(b=3, **found) == {}
    assert app.drift() == {"a": kind}
    assert app.changes() == [("b", "import")] * 2


@pytest.mark.parametrize(
    ("found", "applied", "left"),
    [
        ({"a": 2}, {"a": 2}, {"a": "changed"}),
        ({"a": 2}, {"a": 3}, {}),
        ({"a": 2}, {}, {}),
        ({}, {}, {"a": "deleted"}),
        ({}, {"a": 3}, {}),
    ],
)
def test_an_import_ends_drift_only_with_a_new_value(app, found, applied, left):
    app.refresh(b=1, **found)
    app.apply(**applied, b=1)
    assert app.drift() == left
    assert app.changes() == [("a", "import")]


@pytest.mark.parametrize(("size", "announced", "rows"), [(1, "settled", 0), (3, "changed", 1)])
def test_carried_drift_can_end_or_grow(app, size, announced, rows):
    app.refresh(a=2, b=1)
    app.apply(a=1, b=2)
    assert app.refresh(a=size, b=2) == {"a": announced}
    assert len(app.call("open_drift")) == rows


def test_an_import_keeps_its_date_although_a_refresh_came_between(app):
    path = app.mirror.save("app.tfstate", state(2, *sized(a=1, b=2)))
    app.refresh(a=2, b=1)
    times = (
        "select detected_at, last_refresh_at from kl.drift join kl.freshness using (state_name)"
        " where state_name = %(name)s"
    )
    (refreshed,) = app.backend.rows(times)
    app.mirror.run("source")
    ((applied,),) = app.backend.rows("select updated_at from kl.states where state_name = %(name)s")
    assert applied.timestamp() == pytest.approx(path.stat().st_mtime, abs=0.001)
    assert app.backend.rows(times) == [refreshed]


def test_accepted_drift_stays_accepted(app):
    app.refresh(a=2, b=1)
    app.call("accept_drift", addresses=["terraform_data.a"], reason="agreed")
    for size in (2, 3):
        app.apply(a=1, b=size)
        assert app.refresh(a=2, b=size) == {}
    assert app.drift() == {}


@pytest.mark.parametrize(
    ("size", "announced", "left"), [(1, "settled", {}), (2, "changed", {"a": "changed"})]
)
def test_a_deleted_object_returns_without_an_import(app, size, announced, left):
    app.refresh(b=1)
    assert app.refresh(b=1) == {}
    app.mirror.as_owner("app", "select from kl.prune_state(%(name)s, '0 seconds', true)")
    assert app.refresh(a=size, b=1) == {"a": announced}
    assert app.drift() == left
    assert app.backend.get().json()["resources"] == sized(a=size, b=1)
    assert app.refresh(a=size, b=1) == {}
    assert app.changes() == []


@pytest.mark.parametrize(("failed", "count"), [(0, 2), (1, 1)])
def test_an_object_that_was_read_unchanged_returns_to_the_inventory(app, failed, count):
    app.refresh(b=1)
    run_id = app.call("begin_refresh")["run_id"]
    (result,) = app.call(
        "commit_refresh",
        run_id=run_id,
        gone=[],
        upgraded=[],
        checked=2,
        failed=failed,
        resources=[],
    )
    assert len(result["changes"]) == count - 1
    query = "select count(*) from kl.inventory where state_name = %(name)s"
    assert app.backend.rows(query) == [(count,)]


def test_a_deleted_object_is_not_read_after_the_switch(app):
    app.refresh(b=1)
    app.call("record_switch")
    assert [len(row["objects"]) for row in app.call("required_providers")] == [1]


@pytest.mark.parametrize(("found", "kind"), [({"a": 2}, "changed"), ({}, "deleted")])
def test_accepted_drift_can_be_reverted_and_can_recur(app, found, kind):
    app.refresh(b=1, **found)
    app.call("accept_drift", addresses=["terraform_data.a"], reason="agreed")
    assert set(app.refresh(a=1, b=1).values()) <= {"settled"}
    assert app.drift() == {}
    assert app.refresh(b=1, **found) == {"a": kind}
    app.apply(a=1, b=2)
    assert app.refresh(b=2, **found) == {}
    assert app.drift() == {"a": kind}


def test_carried_drift_survives_pruning(app):
    prune = "select from kl.prune_state(%(name)s, '0 seconds', true)"
    app.refresh(a=2, b=1)
    app.mirror.as_owner("app", prune)
    app.apply(a=1, b=2)
    app.mirror.as_owner("app", prune)
    assert app.refresh(a=2, b=2) == {}
    assert app.drift() == {"a": "changed"}


def test_the_last_import_restores_the_source_and_an_apply_settles(app, mirror):
    app.refresh(a=2, b=1)
    assert mirror.run("source").lines == ["1 state: 1 unchanged"]
    mirror.update()
    assert app.backend.get().json() == app.source
    assert app.drift() == {"a": "changed"}
    app.backend.post(state(9, *sized(a=3, b=1))).raise_for_status()
    assert app.drift() == {}


def test_a_refresh_after_the_switch_is_kept(app, mirror):
    app.call("record_switch")
    app.refresh(a=2, b=1)
    assert mirror.update().lines[0] == "1 state: 1 advanced"
    assert app.changes() == [("a", "refresh")]


def test_a_refreshed_state_can_be_a_copy_and_can_be_deleted(app, mirror):
    app.apply(x=1, y=1)  # no other test has these objects
    mirror.save("moved.tfstate", app.source)
    app.refresh(x=2, y=1)
    assert f"kl delete {app.backend.name}" in mirror.run("source").err
    app.path.unlink()
    mirror.run("source", "-delete-missing")
    assert mirror.names() == ["moved"]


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


def test_tables_give_each_workspace_its_variables(mirror, plugins):
    workspaces(mirror)
    report = refresh_roots(mirror)
    assert regions(plugins) == ["east-prod", "west-staging"]
    assert "(no [[root]] table has the name of this workspace): web:trial\n" in report
    assert "not covered" not in refresh_roots(mirror, "-only=web:staging")
    assert regions(plugins) == ["west-staging"]


def test_one_table_is_refreshed_in_its_own_workspace(mirror, plugins, monkeypatch):
    workspaces(mirror)
    monkeypatch.setenv("TF_WORKSPACE", "staging")
    mirror.command("refresh", "-root=web:prod")
    assert regions(plugins) == ["east-prod"]


@pytest.mark.usefixtures("plugins")
def test_a_newer_source_supersedes_the_refresh_of_a_root(mirror):
    root(mirror, "app", '"x"')
    mirror.save(f"{mirror.prefix}/app.tfstate", state(1, widget("a")))
    mirror.run("source")
    mirror.save(f"{mirror.prefix}/app.tfstate", state(2, widget("a")))
    assert "app: not covered" in refresh_roots(mirror)
    assert mirror.backend(f"{mirror.prefix}/app").versions() == 1
