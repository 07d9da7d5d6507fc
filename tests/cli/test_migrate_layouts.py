"""kl migrate reads what Terraform wrote, and writes where Terraform reads."""

import json
from uuid import uuid4

import pytest

from tests.support.clouds.buckets import Bucket, aws_variables, use_cloud
from tests.support.modules.terraform import Terraform, programs

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not programs(), reason="no terraform")]

OUTPUT = 'output "place" { value = terraform.workspace }'


@pytest.fixture
def bucket(cloud, monkeypatch):
    use_cloud(monkeypatch, cloud)
    return Bucket(cloud)


@pytest.fixture
def terraform(tmp_path, cloud):
    made = Terraform(tmp_path / "root", next(iter(programs().values())), aws_variables(cloud))
    made.write(OUTPUT)
    return made


@pytest.fixture
def migrate(here):
    def run(*words):
        done = here("migrate", *words, f"-prefix={run.prefix}", "-json")
        assert done.exit_code == 0, done.err
        rows = json.loads(done.out)["states"]
        return {row["state"].removeprefix(f"{run.prefix}/"): row["outcome"] for row in rows}

    run.prefix = uuid4().hex
    return run


@pytest.fixture
def round_trip(terraform, migrate, service):
    """Import the states of a backend, change them in Kilolock, export them and read them."""

    def run(backend, words, name, *, workspaces=True):
        terraform.write(backend, "backend.tf")
        terraform("init")
        terraform.apply()
        states = {"default": name}
        if workspaces:
            terraform("workspace", "new", "prod")
            terraform.apply()
            states["prod"] = f"{name}@prod"
        assert migrate("from", *words) == dict.fromkeys(states.values(), "imported")

        for workspace, state in states.items():
            document = service.backend(f"{migrate.prefix}/{state}").get().json()
            assert document["outputs"]["place"]["value"] == workspace
        if workspaces:
            states["stage"] = f"{name}@stage"
        for state in states.values():
            document["serial"] += 9
            document["outputs"]["place"]["value"] = f"from {state}"
            service.backend(f"{migrate.prefix}/{state}").post(document).raise_for_status()
        assert migrate("to", *words, "-force") == dict.fromkeys(states.values(), "exported")
        for workspace, state in states.items():
            terraform.variables["TF_WORKSPACE"] = workspace
            assert json.loads(terraform("output", "-json", "place")) == f"from {state}"

    return run


@pytest.mark.parametrize(
    ("key", "prefix", "source", "state"),
    [
        ("app.tfstate", "env:", "", "app"),
        ("live/app", "two/levels", "/live", "app"),
        ("storage/terraform.tfstate", "", "/storage", "default"),
        ("storage/terraform.tfstate", "", "", "storage"),
    ],
)
def test_workspaces_in_a_bucket(round_trip, bucket, key, prefix, source, state):
    backend = bucket.backend_block(key, f'workspace_key_prefix = "{prefix}"')
    round_trip(backend, [bucket.url + source, f"-workspace-key-prefix={prefix}"], state)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("key", "state"),
    [
        ("./terraform.tfstate", "default"),
        ("shared/./y.tfstate", "shared/y"),
        ("../../a/terraform.tfstate", "a"),
        ("net/lock/terraform.tfstate", "net/lock_"),
        ("errored.tfstate", "errored"),
        ("aws.backup", "aws.backup"),
        (".terragrunt-cache/a/terraform.tfstate", ".terragrunt-cache/a"),
    ],
)
def test_unusual_keys(round_trip, bucket, key, state):
    round_trip(bucket.backend_block(key), [bucket.url], state, workspaces=False)


@pytest.mark.costly
@pytest.mark.parametrize(("path", "state"), [("terraform.tfstate", "default"), ("net", "net")])
def test_local_files(round_trip, terraform, path, state):
    backend = f'terraform {{\n  backend "local" {{ path = "{path}" }}\n}}'
    round_trip(backend, [str(terraform.folder)], state, workspaces=state == "default")


@pytest.mark.costly
def test_an_unchanged_export_repairs_the_digest(terraform, migrate, bucket, service):
    bucket.create_lock_table()
    table = f"-dynamodb-table={bucket.name}"
    terraform.write(bucket.backend_block("app", f'dynamodb_table = "{bucket.name}"'), "backend.tf")
    terraform("init")
    terraform.apply()
    migrate("from", bucket.url, table)
    app = service.backend(f"{migrate.prefix}/app")
    app.post(app.get().json() | {"serial": 9}).raise_for_status()
    migrate("to", bucket.url, "-force")
    assert migrate("to", bucket.url, table, "-dry-run") == {"app": "repaired"}
    assert migrate("to", bucket.url, table) == {"app": "repaired"}
    assert migrate("to", bucket.url, table) == {"app": "unchanged"}
    assert json.loads(terraform("state", "pull"))["serial"] == 9
