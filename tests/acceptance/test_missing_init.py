"""kl runs a missing `init` itself, because only kl has the user's token."""

import json
import shutil
import uuid

import pytest

from tests.support.modules.scoped_plans import install_providers, run
from tests.support.modules.terraform import Terraform, programs
from tests.support.servers.service import running_server
from tests.support.teams.branches import shell

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH"),
]

RUNNING = "running terraform init"


@pytest.fixture(scope="module")
def server(newest_cluster):
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_AUTH="database") as running,
    ):
        yield running


@pytest.fixture
def checkout(server, tmp_path):
    """A directory without `.terraform`, whose user has a token only in KL_TOKEN."""
    ((token,),) = server.rows("select token from kl.create_token('a', '{state:read,state:write}')")
    terraform = Terraform(tmp_path.resolve(), programs()["terraform"])
    terraform.variables.update(KL_TOKEN=token, KL_STATE_URL=server.url)
    address = f"{server.url}/v1/states/{uuid.uuid4()}"
    lines = "".join(f'{kind}address = "{address}"\n' for kind in ("", "lock_", "unlock_"))
    terraform.write(f'terraform {{\nbackend "http" {{\n{lines}}}\n}}', "backend.tf")
    terraform.write('resource "terraform_data" "a" {}')
    return terraform


def forget_init(terraform):
    shutil.rmtree(terraform.folder / ".terraform")


@pytest.mark.variant
def test_the_first_command_initializes(checkout):
    assert RUNNING in run(checkout, "apply -changed -auto-approve").err
    assert RUNNING not in run(checkout, "plan -detailed-exitcode").err


@pytest.mark.costly
def test_every_command_that_runs_terraform_initializes(checkout):
    done = run(checkout, "plan -json -out=saved")
    assert all(map(json.loads, done.out.splitlines()))
    for line in ("apply saved", "refresh", "plan -f main.tf -detailed-exitcode"):
        forget_init(checkout)
        assert RUNNING in run(checkout, line).err, line


@pytest.mark.costly
def test_a_pull_brings_a_module_and_a_provider(checkout):
    install_providers(checkout, "null")
    run(checkout, "apply -auto-approve")
    checkout.write('module "m" { source = "./m" }', "call.tf")
    checkout.write('resource "null_resource" "a" {}', "m/main.tf")
    assert "1 added" in run(checkout, "apply -changed -auto-approve").out

    shutil.rmtree(checkout.folder / ".terraform/providers")
    assert RUNNING in run(checkout, "plan -detailed-exitcode").err


@pytest.mark.costly
def test_a_pull_changes_the_source_of_a_module(checkout, tmp_path_factory):
    library = tmp_path_factory.mktemp("library")
    shell(library, "git init -q; touch main.tf; commit empty; git tag v1.0.2")
    shell(library, "echo 'resource terraform_data b {}' >main.tf; commit b; git tag v1.2.0")
    for tag in ("v1.0.2", "v1.2.0"):
        checkout.write(f'module "m" {{ source = "git::file://{library}?ref={tag}" }}', "call.tf")
        done = run(checkout, "apply -changed -auto-approve")
        assert RUNNING in done.err
        assert "1 added" in done.out
    assert RUNNING not in run(checkout, "plan -detailed-exitcode").err


def test_an_upgrade_is_left_to_the_user_with_the_variables_for_the_token(checkout):
    install_providers(checkout, "null")
    checkout.write('resource "null_resource" "a" {}')
    run(checkout, "plan")
    lock_file = checkout.folder / ".terraform.lock.hcl"
    locked = lock_file.read_text()
    checkout.write('terraform {\nrequired_providers { null = "< 1.0" }\n}', "versions.tf")
    for line in ("plan", "plan -changed"):
        assert "init, set TF_HTTP_PASSWORD to that token" in run(checkout, line, 1).err
    assert lock_file.read_text() == locked


def test_a_local_state_is_not_migrated(checkout):
    backend = (checkout.folder / "backend.tf").rename(checkout.folder / "backend.off")
    checkout.apply()
    backend.rename(checkout.folder / "backend.tf")
    for _ in range(2):
        assert "init failed" in run(checkout, "apply -auto-approve", 1).err
    assert "terraform_data" in (checkout.folder / "terraform.tfstate").read_text()


def test_a_server_that_only_the_checkout_names_gets_no_token(checkout):
    del checkout.variables["KL_STATE_URL"]
    assert "requires auth" in run(checkout, "plan", 1).err
