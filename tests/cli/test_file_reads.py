"""-changed, -f and the check of reverts agree on the files that a block reads."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.fingerprints import Fingerprints, Surroundings
from pyengine.client.configuration.files.input_files import find_inputs, users_of_file
from pyengine.client.configuration.graph.statements import Statements
from tests.support.teams.branches import shell

HEAD = """
variable "env" { default = "prod" }
variable "kind" { default = "data" }
variable "name" { default = "prod.yml" }
"""


def checkout_with(top, module, expression):
    directory = top / module
    (directory / "data").mkdir(parents=True)
    for name in ("data/prod.yml", "prod.yml", "Makefile", "README.md", "other.tf"):
        (directory / name).write_text("\n")
    (directory / "link").symlink_to("data/prod.yml")
    (directory / "outer.tftpl").write_text("${file(name)}")
    (top / "main.tf").write_text('module "m" { source = "./m" }\n')
    block = f'resource "terraform_data" "a" {{\n  input = {expression}\n}}\n'
    (directory / "main.tf").write_text(HEAD + block)
    return Checkout(top)


@pytest.mark.parametrize("module", ["", "m"])
@pytest.mark.parametrize(
    "expression",
    [
        'file("${path.module}/${var.env}.yml")',
        'file("${path.module}/${var.name}")',
        'file("${path.module}/${var.kind}/${var.name}")',
        'file(format("%s/data/%s.yml", path.module, var.env))',
        'filemd5(join("/", [path.module, "data", var.name]))',
        'file(format("%s/link", path.module))',
        'fileexists(format("%s/deleted", path.module))',
        'templatefile(format("%s/%s", path.module, var.name), {})',
        'fileset(format("%s/%s", path.module, var.kind), "*")',
        'filemd5("${path.module}/other.tf")',
        '"${path.module}/data"',
        '["Makefile", "m/Makefile"]',
    ],
)
def test_every_hashed_file_is_an_input(tmp_path, module, expression):
    checkout = checkout_with(tmp_path, module, expression)
    variables, (block,) = checkout.variables, checkout.objects
    surroundings = Surroundings(None, None, {}, [])
    fingerprints = Fingerprints(checkout, Statements(checkout), variables, surroundings)
    assert fingerprints.of(block).volatile is None
    hashed = fingerprints.files | {path.resolve() for path in fingerprints.files}
    assert hashed

    needs = checkout.closure([block])
    edited = [*hashed, tmp_path / module / "README.md"]
    assert find_inputs(checkout, variables, edited, needs) == hashed
    for path in hashed:
        assert needs & users_of_file(checkout, variables, path)


def test_an_override_hides_no_expanded_path(tmp_path):
    (tmp_path / "main.tf").write_text('resource "t" "r" { a = file(["a"]...) }')
    (tmp_path / "override.tf").write_text('resource "t" "r" { b = file(lower("B")) }')
    checkout, surroundings = Checkout(tmp_path), Surroundings(None, None, {}, [])
    fingerprints = Fingerprints(checkout, Statements(checkout), checkout.variables, surroundings)
    assert fingerprints.of(*checkout.objects).gap


@pytest.mark.variant
@pytest.mark.parametrize(
    "expression", ["file(data.x.y.z)", 'templatefile("${path.module}/outer.tftpl", {})']
)
def test_an_unknown_path_may_be_any_tracked_data_file(tmp_path, expression):
    checkout = checkout_with(tmp_path, "m", expression)
    shell(tmp_path, "git init -q; commit base; touch plan.json")
    data = tmp_path / "m/data/prod.yml"
    edited = [data, tmp_path / "m/README.md", tmp_path / "plan.json"]
    assert find_inputs(checkout, checkout.variables, edited) == {data}
    assert users_of_file(checkout, checkout.variables, data) == set(checkout.objects)
