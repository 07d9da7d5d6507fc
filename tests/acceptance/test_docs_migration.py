"""The guides for moving in, with the real s3 backend and the real Terragrunt."""

import shutil

import pytest

from tests.support.buckets import Bucket, aws_variables, use_cloud
from tests.support.cloud import running_cloud
from tests.support.documents import state
from tests.support.reader import reading
from tests.support.service import running_server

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


def test_migration_guide(reader, monkeypatch):
    with running_cloud() as url:
        use_cloud(monkeypatch, url)
        reader.run("export " + " ".join(map("=".join, aws_variables(url).items())))
        bucket = Bucket(url, name="acme-states")
        bucket.put("live/network.tfstate", state())
        arguments = f'backend = "s3"\nconfig = {bucket.backend_arguments("live/network.tfstate")}'
        reader.run("git init -q; mkdir app network")
        reader.write("network/backend.tf", bucket.backend_block("live/network.tfstate"))
        reader.write("app/net.tf", f'data "terraform_remote_state" "network" {{\n{arguments}\n}}')
        reader.write("app/backend.tf", bucket.backend_block("live/app/terraform.tfstate"))
        reader.write("app/main.tf", DATABASE)
        for command in ("init", "workspace new prod", "apply -auto-approve"):
            reader.run(f"terraform -chdir=app {command}", must_succeed=True)
        reader.read("docs/migrate.md")

        reader.run("terraform apply -auto-approve", must_succeed=True)
        report = reader.run("kl migrate from s3://acme-states/live", must_succeed=True)
        assert "1 advanced, 1 unchanged" in report
        assert "data.terraform_remote_state" not in report

    reader.write("main.tf", DATABASE)  # the hazard that the switch avoids
    assert '"db-prod" -> "db-default"' in reader.run("terraform plan")
    reader.run('eval "$(kl env)"; cp main.tf ~/exported/app; cd ~/exported/app')
    assert "No changes" in reader.run("TF_WORKSPACE=prod terraform plan")


@pytest.mark.skipif(not shutil.which("terragrunt"), reason="terragrunt is not on PATH")
def test_terragrunt(reader):
    reader.run("mkdir -p app modules/app")
    module = 'variable "size" {}\nresource "terraform_data" "a" { count = var.size }'
    reader.write("modules/app/main.tf", module)
    reader.read("docs/terragrunt.md")
    assert "terraform_data.a[1]" in reader.run("kl state list -state app")
