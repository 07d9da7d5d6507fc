"""kl migrate switch places readers by their records, and keeps what varies in their addresses."""

from uuid import uuid4

import pytest

from tests.support.modules.switching import Repository, backend, having_read, read, reader, write
from tests.support.states.documents import encoded, state

pytestmark = pytest.mark.variant

VARIABLES = 'variable "bucket" {}\nvariable "env" {}\n'


@pytest.fixture
def repository(kl, service):
    made = Repository(kl, service)
    made.bucket = uuid4().hex  # the records of all tests are on one server
    return made


def root(repository, name, document=None):
    repository.imported(name, document=document)
    write({f"{name}/b.tf": backend(f"{name}.tfstate").replace('"sw"', f'"{repository.bucket}"')})


def app(repository, text, *keys):
    configs = ({"bucket": repository.bucket, "key": f"{key}.tfstate"} for key in keys)
    root(repository, "app", having_read(*configs))
    write({"app/r.tf": text.replace('"sw"', f'"{repository.bucket}"')})


def test_only_the_recorded_state_is_in_the_map(repository):
    for name in ("dev/net", "prod/net"):
        root(repository, name)
    app(repository, VARIABLES + reader('"${var.env}/net.tfstate"', bucket="var.bucket"), "prod/net")
    assert repository.switch() == {}
    entry = f'"{repository.bucket}/prod" = "{repository.url}/prod/net"'
    assert f'address = {{ {entry} }}["${{var.bucket}}/${{var.env}}"]\n' in read("app/r.tf")


def test_a_record_replaces_a_default_that_was_never_used(repository):
    root(repository, "net")
    app(repository, 'variable "key" { default = "example" }\n' + reader("var.key"), "net")
    assert repository.switch() == {}
    assert f'{{ "net.tfstate" = "{repository.url}/net" }}[var.key]' in read("app/r.tf")


def test_a_record_from_before_an_edit_is_ignored(repository):
    for name in ("old", "new"):
        root(repository, name)
    app(repository, reader('"new.tfstate"'), "old")
    assert repository.switch() == {}
    assert f'address = "{repository.url}/new"' in read("app/r.tf")


def test_an_abandoned_state_is_out_of_reach(repository):
    root(repository, "prod/net")
    repository.imported("old/net", document=state())
    text = VARIABLES + reader('"${var.env}/net.tfstate"', bucket=f'"{repository.bucket}"')
    write({"app/r.tf": text})
    assert repository.switch() == {}
    assert f'{{ "prod" = "{repository.url}/prod/net" }}[var.env]' in read("app/r.tf")


def test_one_instance_gets_no_constant(repository):
    root(repository, "east")
    app(repository, reader("each.key", '  for_each = toset(["east.tfstate"])\n'), "east")
    assert repository.switch() == {}
    assert "}[each.key]" in read("app/r.tf")


@pytest.mark.parametrize("config", ["var.state", "merge(var.state, {})"])
def test_a_variable_config_gets_no_constant(repository, config):
    root(repository, "east")
    given = f'{{ bucket = "{repository.bucket}", key = "east.tfstate" }}'
    write({"app/m.tf": f'module "m" {{\nsource = "../m"\nstate = {given}\n}}'})
    block = f'data "terraform_remote_state" "up" {{\nbackend = "s3"\nconfig = {config}\n}}'
    write({"m/r.tf": f'variable "state" {{}}\n{block}'})
    assert "varies" in repository.switch(exit_code=1)["m/r.tf"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "config"),
    [
        ("gcs", 'bucket = "b", prefix = "net"'),
        ("s3", 'bucket = "b", key = "net"'),
        ("consul", 'path = "net"'),
        ("http", 'address = "https://git.example.com/state/net"'),
    ],
)
def test_a_reader_of_a_pulled_state_is_reported(repository, kind, config):
    write({".pulled/net.tfstate": encoded(state())})
    repository.run("from", ".pulled")
    block = (
        f'data "terraform_remote_state" "up" {{\nbackend = "{kind}"\nconfig = {{ {config} }}\n}}'
    )
    write({"app/r.tf": block})
    assert list(repository.switch()) == ["app/r.tf"]
    write({"net/b.tf": f'terraform {{\nbackend "http" {{ address = "{repository.url}/net" }}\n}}'})
    assert "cannot tell" in repository.switch(exit_code=1)["app/r.tf"]


def test_a_gcs_reader_in_another_repository(repository):
    write({f".copy/{repository.bucket}/net/default.tfstate": encoded(state())})
    repository.run("from", ".copy")
    config = {"bucket": repository.bucket, "prefix": "net", "credentials": "hunter2"}
    far = repository.imported("far", document=having_read(config, backend="gcs"))
    arguments = f'bucket = "{repository.bucket}"\nprefix = "net"'
    write({"net/b.tf": f'terraform {{\nbackend "gcs" {{\n{arguments}\n}}\n}}'})
    assert list(repository.switch(exit_code=1)) == [f"state {far.name}"]
    (row,) = (row for row in far.server.call("external_state_reads") if row["state"] == far.name)
    assert row["arguments"] == {"bucket": repository.bucket, "prefix": "net"}
