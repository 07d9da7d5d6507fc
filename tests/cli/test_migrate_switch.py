"""kl migrate switch: what it rewrites and what it leaves. No Terraform runs here."""

import codecs
import json
import tomllib
from pathlib import Path
from uuid import uuid4

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.values.remote_state_urls import find_reads
from tests.support.modules.switching import Repository, backend, read, reader, tree, write
from tests.support.states.documents import encoded, instance, resource, state

pytestmark = pytest.mark.variant


@pytest.fixture
def repository(kl, service):
    return Repository(kl, service)


@pytest.mark.parametrize(("mark", "newline"), [("", "\n"), ("\ufeff", "\r\n")])
def test_all_other_bytes_stay(repository, mark, newline):
    old = """# é terraform.workspace
terraform {
\tbackend s3 { # shared
\t\tbucket = "sw"
\t\tkey    = "net.tfstate"
\t\tsecret_key = "hunter2#//"
\t}  // end
}
variable "x" { description = "was terraform.workspace" }
data "terraform_remote_state" "up" {
  backend   =   "s3" # why
  workspace = "default"
  config = { bucket = "sw", /* é */ "key": "net.tfstate" }
  defaults = { a = 1 }
}"""
    new = f"""# é terraform.workspace
terraform {{
\tbackend "http" {{
\t\t# shared
\t\taddress        = "{repository.url}/net"
\t\tlock_address   = "{repository.url}/net"
\t\tunlock_address = "{repository.url}/net"
\t}}  // end
}}
variable "x" {{ description = "was terraform.workspace" }}
data "terraform_remote_state" "up" {{
  backend   =   "http" # why
  config = {{
    /* é */
    address = "{repository.url}/net"
  }}
  defaults = {{ a = 1 }}
}}"""
    repository.imported("net")
    write({"main.tf": mark + old.replace("\n", newline)})
    Path("main.tf").chmod(0o640)
    before = tree()
    done = repository.run("switch", ".", "-dry-run")
    assert tree() == before
    assert '+  backend   =   "http" # why' in done.lines
    assert b"hunter2" not in done.out
    for _ in range(2):
        assert repository.switch() == {}
        assert read("main.tf") == mark + new.replace("\n", newline)
    assert Path("main.tf").stat().st_mode & 0o777 == 0o640


def test_a_reader_switches_only_with_or_after_its_upstream(repository):
    for name in ("net", "app"):
        repository.imported(name)
    write({"net/b.tf": backend("net.tfstate"), "app/b.tf": backend("app.tfstate")})
    write({"app/r.tf": reader('"net.tfstate"')})
    assert "not switched yet" in repository.switch("app")["app/r.tf"]
    assert '"http"' in read("app/b.tf")
    assert "outside the directory" in repository.switch("net", exit_code=1)["app/r.tf"]
    assert read("app/r.tf") == reader('"net.tfstate"')
    assert repository.switch("app") == {}
    assert f'"{repository.url}/net"' in read("app/r.tf")


def test_other_repositories(repository):
    config = {"value": {"bucket": "b", "key": "net.tfstate"}}
    values = instance({"backend": "s3", "config": config, "workspace": None})
    stale = resource("up", values, mode="data", type="terraform_remote_state")
    repository.bucket = config["value"]["bucket"] = uuid4().hex
    net, far = repository.imported("net"), repository.imported("far", document=state(1, stale))
    write({"r.tf": reader('"net.tfstate"', bucket=f'"{repository.bucket}"')})
    net.post(state(2), source="refresh").raise_for_status()
    assert list(repository.switch()) == ["r.tf"]
    net.post(state(3)).raise_for_status()
    assert list(repository.switch(exit_code=1)) == [f"state {far.name}"]
    assert '"http"' in read("r.tf")


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        ({"m.tf.json": '{"locals": {"a": "terraform.workspace"}}'}, "m.tf.json:1 uses"),
        ({"b_override.tf": backend("net.tfstate")}, "several backend blocks"),
        ({"b.tofu": backend("net.tfstate"), "b.tf": "terraform {\ncloud {}\n}"}, "several backend"),
        ({"b.tf": backend("other.tfstate")}, "imported from s3://sw/other.tfstate"),
        ({"b.tf": backend("half.tfstate")}, "has not finished"),
        ({"b.tf": backend("${var.key}")}, "no constant key"),
        ({"b.tf": 'terraform {\n  backend "s3" {}\n}'}, "has no key"),
        ({"b.tf": 'terraform {\n  backend "pg" {}\n}'}, "its backend is pg"),
        ({"m.tf": "locals {"}, "syntax error"),
        ({"m.tf": 'terraform {\n  state_store "x" {}\n}'}, "the state_store at m.tf:2"),
        ({"terragrunt.hcl": ""}, "Terragrunt"),
        ({"../twin/b.tf": backend("net.tfstate")}, "shares its state with twin"),
    ],
)
def test_root_modules_that_are_left(repository, files, reason):
    repository.imported("net")
    repository.imported("half", is_latest=False)
    write({"net/b.tf": backend("net.tfstate"), "net/r.tf": reader('"net.tfstate"')})
    write({f"net/{name}": text for name, text in files.items()})
    before = tree()
    assert reason in repository.switch("net")["net"]
    assert tree() == before


@pytest.mark.slow
def test_partial_backends(repository):
    key = f"{repository.prefix}.tfstate"
    repository.imported("net", key)
    write({"net/b.tf": 'terraform {\n  backend "s3" {}\n}', "net/s3.hcl": f'key = "{key}"'})
    assert "has no file other.hcl" in repository.refusal("-backend-config=other.hcl")
    assert repository.switch(".", "-backend-config=bucket=sw", "-backend-config=s3.hcl") == {}
    assert f'"{repository.url}/net"' in read("net/b.tf")


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_workspaces_are_declared(repository, encoding):
    repository.imported("net")
    repository.imported("net@prod", "env:/prod/net.tfstate")
    old = 'always_plan = ["a"]\r\n# no line end'.encode(encoding)
    module = 'variable "workspace" {}\nmodule "m" { source = "a/b/c" }'
    write({".kl.toml": old, "net/b.tf": backend("net.tfstate"), "net/m.tf": module})
    write({"net/env/prod.tfvars": ""})
    manifest = {"Modules": [{"Key": "m", "Source": "a/b/c", "Dir": ".terraform/modules/m"}]}
    write({"net/.terraform/modules/modules.json": json.dumps(manifest)})
    write({"net/.terraform/modules/m/m.tf": "locals { a = terraform.workspace }"})
    assert "uses terraform.workspace" in repository.switch("net")["net"]
    write({"net/.terraform/modules/m/m.tf": ""})

    assert repository.switch("net") == repository.switch("net") == {}
    assert read("net/b.tf") == 'terraform {\n  backend "http" {}\n}\n'
    new = Path(".kl.toml").read_bytes()
    assert new.startswith(old)
    assert "\n" not in new.decode(encoding).replace("\r\n", "")
    common = {"directory": "net", "data_dir": ".terraform"}
    assert tomllib.loads(new.decode(encoding))["root"] == [
        common
        | {"name": "default", "address": f"{repository.url}/net"}
        | {"variables": {"workspace": "default"}},
        common
        | {"name": "prod", "address": f"{repository.url}/net@prod"}
        | {"variables": {"workspace": "prod"}, "var_files": ["env/prod.tfvars"]},
    ]


def test_a_variable_is_not_replaced_by_its_default(repository):
    for name in ("dev/net", "prod/net"):
        repository.imported(name)
        write({f"{name}/b.tf": backend(f"{name}.tfstate")})
    old = 'variable "env" { default = "dev" }\n' + reader('"${var.env}/net.tfstate"')
    write({"dev/app/r.tf": old})
    assert "prod/net, which has not" in repository.switch("dev", exit_code=1)["dev/app/r.tf"]
    assert repository.switch() == {}
    assert f'address = "{repository.url}/${{var.env}}/net"' in read("dev/app/r.tf")


LOCAL = """data "terraform_remote_state" "up" {
  backend = "local"
  config = { path = "${path.module}/../${var.env}/terraform.tfstate" }
}"""
WORKSPACE = "  workspace = var.space\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "space", "form", "expected"),
    [
        (reader('"net.tfstate"'), "null", '/net"', "net"),
        (reader('"a/${var.key}.tfstate"'), "null", '/a/${var.key}"', "a/net"),
        (reader("var.file"), "null", "}[var.file]", "net"),
        (reader("var.file", bucket="var.bucket"), "null", '["${var.bucket}/${var.file}"]', "net"),
        (reader('"net.tfstate"', WORKSPACE), "null", "[coalesce(", "net"),
        (reader('"net.tfstate"', WORKSPACE), '""', "[coalesce(", "net"),
        (reader('"net.tfstate"', WORKSPACE), '"1"', "[coalesce(", "net@1"),
        (reader('"net.tfstate"', WORKSPACE), "1", "[coalesce(", "net@1"),
        (reader("var.file", WORKSPACE, "var.bucket"), '"1"', "/${coalesce(", "net@1"),
        (LOCAL, "null", '["${path.module}/../${var.env}"]', "dev"),
    ],
    ids=range(10),
)
def test_recursive_evaluates_each_new_address(repository, text, space, form, expected):
    """Otherwise the reader has no place in the order, and is never skipped."""
    repository.imported("net")
    repository.imported("net@1", "env:/1/net.tfstate")
    repository.imported("a/net")
    write({"dev/m.tf": "", "dev/terraform.tfstate": encoded(state(1))})
    repository.run("from", ".")
    given = {"bucket": "sw", "key": "net", "file": "net.tfstate", "env": "dev"}
    text += "".join(f'\nvariable "{k}" {{ default = "{v}" }}' for k, v in given.items())
    write({f"{name}/b.tf": backend(f"{name}.tfstate") for name in ("net", "a/net")})
    write({"app/r.tf": f'{text}\nvariable "space" {{ default = {space} }}'})
    assert repository.switch() == {}
    assert form in read("app/r.tf")
    checkout = Checkout(Path("app").resolve())
    (found,) = find_reads(checkout, checkout.variables)
    assert found.url == f"{repository.url}/{expected}"


def test_a_reader_is_not_said_to_read_what_it_only_may_read(repository):
    repository.imported("net")
    write({"net/b.tf": backend("net.tfstate"), "app/r.tf": reader('"net.tfstate"')})
    write({"far/r.tf": 'variable "b" {}\n' + reader('"net.tfstate"', bucket="var.b")})
    left = repository.switch("net", exit_code=1)
    assert left["app/r.tf"] == "it is outside the directory being switched"
    assert "cannot tell whether it reads a switched state" in left["far/r.tf"]


def test_keys_of_workspaces_and_disabled_readers(repository):
    for name, key in {"dev": "env:/dev/a/net.tfstate", "a/net": "a/net.tfstate"}.items():
        repository.imported(name, key)
    write({"net/b.tf": backend("a/net.tfstate")})
    readers = {
        "workspace": reader('"env:/${var.env}/a/net.tfstate"'),
        "default": reader('"${var.env}/net.tfstate"'),
        "disabled": reader('"a/net.tfstate"', "  count = 0\n"),
    }
    write({f"{name}/r.tf": 'variable "env" {}\n' + text for name, text in readers.items()})
    assert repository.switch() == {}
    assert f'{{ "dev" = "{repository.url}/dev" }}[var.env]' in read("workspace/r.tf")
    assert f'"{repository.url}/${{var.env}}/net"' in read("default/r.tf")
    assert f'"{repository.url}/a/net"' in read("disabled/r.tf")


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        ({"r.tf": 'variable "k" {}\n' + reader("var.k")}, "no state records it"),
        ({"r.tf": reader('strrev("etatsft.ten")')}, "key cannot be evaluated"),
        (
            {"r.tf": reader('"${each.key}.tfstate"', '  for_each = toset(["net", "other"])\n')},
            "imported from s3://sw/other.tfstate",
        ),
        ({"r.tf": reader('"net.tfstate"'), "override.tf": reader('"net.tfstate"')}, "override"),
        ({"r.tf": reader('"net.tfstate"').replace('"s3"', "lower(var.b)")}, "an expression"),
        ({"r.tf": reader('"net.tfstate"') + "{"}, "cannot be parsed"),
        ({"r.tf": codecs.BOM_UTF16_LE + reader('"x"').encode("utf-16-le")}, "cannot be parsed"),
    ],
)
def test_stale_readers_that_are_left(repository, files, reason):
    repository.imported("net")
    write({"net/b.tf": backend("net.tfstate")} | {f"app/{k}": v for k, v in files.items()})
    before = Path("app/r.tf").read_bytes()
    assert reason in repository.switch(exit_code=1)["app/r.tf"]
    assert Path("app/r.tf").read_bytes() == before


def test_a_declared_variable_file_completes_a_reader(repository):
    repository.imported("net")
    repository.imported("app")
    write({"net/b.tf": backend("net.tfstate"), "app/b.tf": backend("app.tfstate")})
    write({"app/r.tf": 'variable "k" {}\n' + reader("var.k")})
    assert "in .kl.toml" in repository.run("switch", ".", "-dry-run").lines[-2]
    table = '[[root]]\ndirectory = "app"\nvar_files = ["prod.tfvars"]\n'
    write({".kl.toml": table, "app/prod.tfvars": 'k = "net.tfstate"'})
    done = repository.run("switch", ".")
    assert done.exit_code == 0
    assert b"`kl plan -recursive`" in done.out
    assert b"`terraform init -reconfigure` after they pull" in done.out
    assert f"{repository.url}/net" in read("app/r.tf")


def test_a_local_state_must_equal_its_import(repository):
    write({"m.tf": "", "terraform.tfstate": encoded(state(1))})
    warning = repository.run("from", ".").err
    assert "REPLACE RESOURCES" in warning
    assert "only the default workspace" in warning
    write({"terraform.tfstate": encoded(state(2))})
    assert "changed since its import" in repository.switch()["."]
    repository.run("from", ".")
    write({"terraform.tfstate.d/new/terraform.tfstate": encoded(state(1))})
    assert "no state that you can read" in repository.switch()["."]
    assert not Path("backend.tf").exists()


def test_it_needs_a_server_and_an_import(repository, here):
    assert "run kl migrate from" in repository.run("switch", ".").err
    assert "KL_STATE_URL" in here("migrate", "switch", ".").err
