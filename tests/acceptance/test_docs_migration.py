"""The guides for moving in, with the real s3 backend and the real Terragrunt."""

import pytest

from tests.support.clouds.buckets import Bucket, aws_variables, use_cloud
from tests.support.clouds.cloud import running_cloud
from tests.support.modules.terragrunt import MODULE, VARIABLE_FILE, needs_terragrunt
from tests.support.project.pages import ROOT
from tests.support.project.reader import reading
from tests.support.servers.service import running_server
from tests.support.states.documents import resource, state

pytestmark = pytest.mark.slow

DATABASE = 'resource "terraform_data" "database" { triggers_replace = "db-${terraform.workspace}" }'


@pytest.fixture
def reader(tmp_path, newest_cluster):
    with (
        newest_cluster.clone() as database,
        running_server(database) as server,
        reading(tmp_path, database, KL_STATE_URL=server.url) as started,
    ):
        started.here["https://kilolock.example.com"] = server.url
        started.run("mkdir ~/work; cd ~/work")
        yield started


@pytest.fixture
def bucket(reader, monkeypatch):
    with running_cloud() as url:
        use_cloud(monkeypatch, url)
        reader.run("export " + " ".join(map("=".join, aws_variables(url).items())))
        yield Bucket(url, name="acme-states")


def test_migration_guide(reader, bucket):
    bucket.put("live/network.tfstate", state())
    arguments = f'backend = "s3"\nconfig = {bucket.backend_arguments("live/network.tfstate")}'
    reader.run("git init -q; mkdir app network")
    reader.write("network/backend.tf", bucket.backend_block("live/network.tfstate"))
    reader.write("app/net.tf", f'data "terraform_remote_state" "network" {{\n{arguments}\n}}')
    reader.write("app/backend.tf", bucket.backend_block("live/app/terraform.tfstate"))
    reader.write("app/main.tf", DATABASE)
    for command in ("init", "workspace new prod", "apply -auto-approve"):
        reader.run(f"terraform -chdir=app {command}", must_succeed=True)
    reader.read("docs/move-in/migration.md")

    reader.run('cd app; eval "$(kl env prod)"; terraform apply -auto-approve', must_succeed=True)
    report = reader.run("kl migrate from s3://acme-states/live", must_succeed=True)
    assert "1 advanced, 1 unchanged" in report
    assert "data.terraform_remote_state" not in report

    reader.write("main.tf", DATABASE)  # the hazard that the switch avoids
    assert '"db-prod" -> "db-default"' in reader.run("terraform plan")
    reader.run('eval "$(kl env)"; cp main.tf ~/exported/app; cd ~/exported/app')
    assert "No changes" in reader.run("TF_WORKSPACE=prod terraform plan")


def test_mirror_guide(reader, bucket):
    for key in ("live/network.tfstate", "live/retired.tfstate"):
        bucket.put(key, state())
    arguments = f'backend = "s3"\nconfig = {bucket.backend_arguments("live/network.tfstate")}'
    reader.write("net.tf", f'data "terraform_remote_state" "network" {{\n{arguments}\n}}')
    reader.write("main.tf", bucket.backend_block("live/app.tfstate") + DATABASE)
    reader.run("terraform init; terraform apply -auto-approve", must_succeed=True)
    before = bucket.versions()
    reader.read("docs/move-in/mirror.md")
    assert bucket.versions() == before
    assert "network" in reader.run("kl query 'select reads_state from remote_state_reads'")

    bucket.delete("live/retired.tfstate")
    report = reader.run("cut -d ' ' -f 6- crontab | sh", must_succeed=True)
    assert "3 states: 1 removed, 2 unchanged" in report


@pytest.mark.costly
@needs_terragrunt
def test_the_job_of_the_mirror_covers_workspaces_and_units(reader, bucket):
    page = (ROOT / "docs/move-in/mirror.md").read_text()
    for name, fence in ((".kl.toml", "```toml\n"), ("job.sh", '```sh title="job.sh"\n')):
        reader.write(name, page.partition(fence)[2].partition("```")[0])
    reader.run("git init -q; mkdir -p service tg/alerts modules/alerts")
    backend = bucket.backend_block("live/alerts/terraform.tfstate")
    generate = f'path = "backend.tf"\nif_exists = "overwrite"\ncontents = <<X\n{backend}X'
    unit = f'terraform {{ source = "../../modules/alerts" }}\ngenerate "b" {{\n{generate}\n}}'
    reader.write("tg/alerts/terragrunt.hcl", unit)
    reader.write("modules/alerts/main.tf", MODULE)
    reader.write("service/main.tf", bucket.backend_block("live/service.tfstate") + MODULE)
    bucket.put("live/alerts/terraform.tfstate", state(1, resource("a")))
    for name in ("staging", "prod"):
        reader.write(f"service/{name}.tfvars", "size = 1")
        bucket.put(f"env:/{name}/live/service.tfstate", state(1, resource("a"), lineage=name))
    reader.run("sh job.sh", must_succeed=True)
    assert "no drift; 3 of 3 states covered" in reader.run("kl drift")


@pytest.mark.costly
@needs_terragrunt
def test_terragrunt(reader, bucket):
    reader.run("mkdir -p app modules/app; export TG_TF_PATH=terraform")
    reader.write("modules/app/main.tf", MODULE)
    backend = bucket.backend_block("live/${path_relative_to_include()}/terraform.tfstate")
    generated = f'path = "backend.tf"\nif_exists = "overwrite"\ncontents = <<EOT\n{backend}EOT'
    reader.write("root.hcl", f'generate "backend" {{\n{generated}\n}}')
    include = 'include "root" { path = find_in_parent_folders("root.hcl") }'
    block = f'terraform {{\nsource = "../modules/app"\n{VARIABLE_FILE}\n}}'
    reader.write("app/terragrunt.hcl", f"{include}\n{block}")
    reader.write("app/unit.tfvars", "size = 2")
    reader.run("(cd app; terragrunt apply -auto-approve)", must_succeed=True)
    reader.read("docs/start/terragrunt.md")

    for options in ("-changed -auto-approve", "-auto-approve"):
        refusal = reader.run(f"terragrunt exec --in-download-dir -- kl apply {options}")
        assert "extra_arguments" in refusal
    assert "terraform_data.a[1]" in reader.run("kl state list -state app")
    for command in ("plan -changed", "history"):
        assert "this is a Terragrunt unit" in reader.run(f"kl {command}")
