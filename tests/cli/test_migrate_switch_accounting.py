"""kl migrate switch accounts for every import and backend file, and drops none silently."""

from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.modules.switching import Repository, backend, block, read, tables, write
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.slow

DATABASE = 'resource "terraform_data" "db" {}\n'
PRODUCTION = 'bucket = "sw"\nkey = "prod.tfstate"\n'


@pytest.fixture
def repository(kl, service):
    return Repository(kl, service)


def managing(name, **members):
    """Return a state with one resource, which copies no other state."""
    one = resource(name, instance({"id": str(uuid4())}), **members)
    return state(1, one, lineage=str(uuid4()))


@pytest.fixture
def app(repository):
    """Add a root module whose block names its state, and return that state."""
    document = managing("db")
    repository.imported("app", document=document)
    write({"app/b.tf": backend("app.tfstate") + DATABASE})
    return document


@pytest.mark.usefixtures("app")
@pytest.mark.parametrize("bucket", ["sw", "live"])
def test_a_pattern_overrides_a_complete_block(repository, bucket):
    repository.bucket = bucket
    repository.imported("app/prod", document=managing("db"))
    options = "-backend-config=key=app/{env}.tfstate", f"-backend-config=bucket={bucket}"
    assert repository.switch(".", *options) == {}
    assert tables()["app:prod"]["address"] == f"{repository.url}/app/prod"
    assert tables()["app:default"]["address"] == f"{repository.url}/app"


def test_an_overridden_location_without_an_import_is_named(repository):
    repository.imported("app/prod")
    write({"app/b.tf": backend("dev.tfstate")})
    (note,) = repository.report("-backend-config=key=app/{env}.tfstate")["notes"]
    assert "s3://sw/dev.tfstate, which was not imported" in note


@pytest.mark.usefixtures("app")
def test_a_pattern_for_another_root_leaves_a_complete_block_alone(repository):
    repository.imported("prod", document=managing("db"))
    write({"web/b.tf": block(bucket="sw") + DATABASE})
    assert repository.switch(".", "-backend-config=key={env}.tfstate") == {}
    assert list(tables()) == ["web:prod"]


@pytest.mark.usefixtures("app")
def test_a_similar_import_holds_a_root_back_until_its_states_are_declared(repository):
    repository.imported("live", document=managing("db"))
    assert "s3://sw/live.tfstate" in repository.switch(exit_code=1)["app"]
    write({".kl.toml": f'[[root]]\ndirectory = "app"\naddress = "{repository.url}/app"'})
    assert repository.switch() == {}


@pytest.mark.usefixtures("app")
@pytest.mark.parametrize(("name", "stays"), [("app-prod", True), ("dns", False)])
def test_an_encrypted_import_is_judged_by_its_key(repository, name, stays):
    document = {"serial": 1, "lineage": str(uuid4()), "meta": {}}
    document |= {"encrypted_data": "AAAA", "encryption_version": "v0"}
    repository.imported(name, document=document)
    assert ("app" in repository.switch()) == stays


@pytest.mark.usefixtures("app")
def test_an_empty_or_unrelated_import_holds_nothing_back(repository):
    repository.imported("app-old", document=state())
    repository.imported("app-dns", document=managing("zone"))
    assert repository.switch() == {}


@pytest.mark.parametrize("names", [["old"], ["old", "older", "oldest"]])
def test_a_copy_is_named_with_its_remedy(repository, app, names):
    for name in names:
        repository.imported(name, document=app)
    done = repository.run("switch", ".")
    assert done.exit_code == 0
    for name in names:
        assert f"kl delete {repository.prefix}/{name} " in done.out.decode()
    assert f"kl delete {repository.prefix}/app" not in done.out.decode()


def test_a_copy_that_a_pattern_takes_for_an_environment_is_named(repository, app):
    repository.imported("old", document=app)
    (note,) = repository.report("-backend-config=key={env}.tfstate")["notes"]
    assert "kl delete" in note


@pytest.mark.parametrize(
    ("text", "is_root"),
    [
        (DATABASE, False),
        ('module "net" { source = "a/b/c" }', True),
        ("moved {\nfrom = module.net\nto = module.new\n}", True),
        ("removed {\nfrom = module.net\n}", True),
    ],
)
def test_a_root_declares_something_of_its_state(repository, text, is_root):
    repository.imported("app", document=managing("db", module='module.net["a"].module.inner'))
    write({"app/b.tf": backend("app.tfstate") + text})
    assert repository.report()["roots"] == (["app"] if is_root else [])


def test_a_pattern_takes_no_state_of_another_configuration(repository):
    repository.imported("prod", document=managing("db"))
    repository.imported("dns", document=managing("zone"))
    write({"app/b.tf": block(bucket="sw") + DATABASE})
    report = repository.report("-backend-config=key={env}.tfstate")
    assert list(tables()) == ["app:prod"]
    assert report["unclaimed_states"] == [f"{repository.prefix}/dns"]


@pytest.fixture
def environments(repository):
    """Import dev and prod, and add a root module with a backend file only for dev."""
    for name in ("dev", "prod"):
        repository.imported(name)
    write({"app/b.tf": block(), "app/env/dev.tfbackend": PRODUCTION.replace("prod", "dev")})


@pytest.mark.usefixtures("environments")
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("prod.tfbackend", PRODUCTION + "access_key = #{Key}#"),
        ("prod.tfbackend", 'key = "${STAGE}.tfstate"'),
        ("prod.tfbackend", "key = __KEY__"),
        ("prod.tfbackend", b"\0GITCRYPT\0\xff"),
        ("prod.cfg", PRODUCTION),
        ("backend-prod", 'key = "prod"'),
        ("prod.json", '{"bucket": "sw", "key": "prod"}'),
    ],
)
def test_a_backend_file_that_cannot_be_read(repository, name, text):
    write({f"app/env/{name}": text})
    assert f"app/env/{name} may configure its backend" in repository.switch()["app"]


@pytest.mark.usefixtures("environments")
def test_a_backend_file_that_is_a_broken_link(repository):
    Path("app/env/prod.tfbackend").symlink_to("missing")
    assert "cannot be read" in repository.switch()["app"]


@pytest.mark.usefixtures("environments")
def test_a_backend_file_in_json(repository):
    write({"app/env/prod.tfbackend.json": '{"bucket": "sw", "key": "prod.tfstate"}'})
    write({"app/env/README.md": PRODUCTION, "app/env/backend.hcl.example": PRODUCTION})
    assert repository.switch() == {}
    assert list(tables()) == ["app:dev", "app:prod"]


def test_a_shared_backend_file_that_cannot_be_read(repository):
    repository.imported("app", repository.prefix)
    write({"app/b.tf": block(key=repository.prefix)})
    write({"env/dev.hcl": 'bucket = "sw"', "env/prod.hcl": "bucket = $(BUCKET)"})
    assert "env/prod.hcl may configure" in repository.switch()["app"]


@pytest.fixture
def owners(repository):
    """Add two directories with one key, and return the workspace that each is meant to have."""
    repository.imported("hub", document=state())
    owners = {"aws": "alpha", "gcp": "beta"}
    for directory, name in owners.items():
        repository.imported(f"hub@{name}", f"env:/{name}/hub.tfstate", managing("db"))
        write({f"{directory}/b.tf": backend("hub.tfstate") + DATABASE + 'variable "a" {}'})
    return owners


@pytest.mark.parametrize(("start", "options"), [("", []), ("p-", ["-var-file=p-{env}.tfvars"])])
def test_variable_files_divide_the_workspaces_of_a_key(repository, owners, start, options):
    write({f"{directory}/{start}{name}.tfvars": "" for directory, name in owners.items()})
    assert repository.switch(".", *options) == {}
    assert list(tables()) == ["aws:alpha", "gcp:beta"]


def test_directories_with_one_key_can_switch_in_turn(repository, owners):
    write({f"{directory}/{name}.tfvars": "" for directory, name in owners.items()})
    for directory in owners:
        assert repository.switch(directory) == {}
    assert list(tables()) == ["aws:alpha", "gcp:beta"]


def test_tables_divide_the_workspaces_of_a_key(repository, owners):
    text = ""
    for directory, name in owners.items():
        text += f'[[root]]\ndirectory = "{directory}"\naddress = "{repository.url}/hub@{name}"\n'
    write({".kl.toml": text})
    assert repository.switch() == {}
    assert read(".kl.toml") == text


def test_a_workspace_with_a_file_in_both_directories(repository, owners):
    write({"aws/alpha.tfvars": "", "aws/beta.tfvars": "", "gcp/beta.tfvars": ""})
    assert repository.switch().keys() == owners.keys()


@pytest.mark.usefixtures("app")
def test_generated_files_are_edited_on_request(repository):
    write({"app/b.tf": "# DO NOT EDIT\n" + read("app/b.tf")})
    assert repository.report("-edit-generated")["generated_files"] == ["app/b.tf"]
    assert repository.url in read("app/b.tf")


def test_a_directory_without_root_modules_is_a_failure(repository):
    repository.imported("app")
    assert repository.run("switch", ".").exit_code == 1


def test_terragrunt_units_are_named_as_not_covered(repository):
    repository.imported("app")
    write({"live/terragrunt.hcl": "", "modules/app/b.tf": block()})
    write({"live/prod/terragrunt.hcl": 'terraform { source = "../../modules//app" }'})
    causes = {left["place"]: left["cause"] for left in repository.report()["left"]}
    assert causes == {"live/prod": "Terragrunt", "modules/app": "Terragrunt"}


def test_a_pattern_takes_no_state_that_shares_only_one_block(repository):
    repository.imported("app-prod", document=managing("db"))
    other = state(1, *map(resource, ("db", "disk", "backup")), lineage=str(uuid4()))
    repository.imported("app-store-prod", document=other)
    write({"app/b.tf": block(bucket="sw") + DATABASE})
    assert "at most half" in repository.switch(".", "-backend-config=key=app-{env}.tfstate")["app"]
    assert repository.switch(".", "-backend-config=key=app-{env:prod|store-prod}.tfstate") == {}


def test_a_root_does_not_switch_to_the_abandoned_copy(repository, app):
    moved_on = app | {"serial": 2}
    repository.imported("new", document=moved_on, written_at="2021-01-01T00:00:00Z")
    report = repository.report()
    assert report["roots"] == []
    assert report["copies"] == {}


@pytest.mark.usefixtures("app")
def test_a_keyless_root_with_the_same_blocks_hides_no_environment(repository):
    repository.imported("app/prod", document=managing("db"))
    write({"other/b.tf": block(bucket="sw") + DATABASE})
    assert "may be another of its states" in repository.switch()["app"]
