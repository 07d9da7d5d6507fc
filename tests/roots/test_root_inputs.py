"""Computed paths, and the resource types that skip_unedited leaves to the nightly plan."""

import sys

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.fingerprints import Fingerprints, Surroundings
from pyengine.client.configuration.graph.statements import Statements
from tests.provider_stub.install import install_program
from tests.support.teams.monorepo import git_module

DECLARATIONS = """
variable "env" { default = "dev" }
variable "unset" { default = null }
variable "missing" {}
locals { names = toset(["a", "b"]) }
locals { files = { prod = "a.yml" } }
"""
MODULE = """
variable "name" {}
output "text" { value = file("${path.module}/${var.name}.yml") }
"""


def thing(*lines):
    return "\n".join(['resource "terraform_data" "a" {', *lines, "}"])


def call(*lines):
    return "\n".join(['module "m" {', 'source = "./m"', *lines, "}"])


# The files that each configuration reads with -var env=prod.
EXACT = {
    thing('input = file("${path.module}/${var.env}.yml")'): "prod.yml",
    thing('input = templatefile( # file(x)\nformat("%s.yml", var.env), {})'): "prod.yml",
    thing('input = <<E\n${file("${var.env}.yml")} ${filemd5("a.yml")}\nE'): "a.yml prod.yml",
    thing("for_each = local.names", 'input = file("${each.key}.yml")'): "a.yml b.yml",
    thing("count = 2", 'input = file("${count.index}.yml")'): "0.yml 1.yml",
    thing('for_each = yamldecode(file("${var.env}.yml"))'): "prod.yml",
    thing("input = var.unset == null ? 1 : file(var.unset)"): "",
    thing('input = fileset("", "*")'): "main.tf",
    'locals { a = fileexists("${var.env}.yml") }': "prod.yml",
    call("for_each = local.names", "name = each.key"): "m/a.yml m/b.yml",
    call("count = 0", "name = var.env"): "m/prod.yml",
    call("count = 1", 'name = "a"', 'other = file("${count.index}.yml")'): "0.yml m/a.yml",
    thing("input = [for name in local.names : file(name)]"): "a b",
    thing('input = [for no, /* a */ var in [{ env = "a" }] : file(var.env)]'): "a",
    thing('input = file("${lower(upper(var.env))}.yml")'): "prod.yml",
    thing('input = file(var.env == "prod" ? "prod.yml" : "dev.yml")'): "prod.yml",
    thing('input = var.env == "prod" ? file("${var.env}.yml") : file("b.yml")'): "b.yml prod.yml",
    thing('input = file(try(local.files[var.env], "b.yml"))'): "a.yml",
    thing('input = file("${split("-", replace("a_b", "_", "-"))[1]}.yml")'): "b.yml",
}
INEXACT = [
    thing('input = file(var.missing ? "a.yml" : "b.yml")'),
    thing('input = file(try(data.terraform_remote_state.a.outputs.name, "b.yml"))'),
    thing('input = file("${path.cwd}/a.yml")'),
    thing("input = file(var.missing)"),
    thing("input = file(terraform_data.b.output)"),
    thing('input = file("${terraform.workspace}.yml")'),
    thing('input = file(file("${var.env}.yml"))'),
    thing("input = file([var.env]...)"),
    thing('input = "%{for var in local.list}${file(var.env)}%{endfor}"'),
    thing(
        "for_each = local.names",
        'dynamic "each" {\nfor_each = var.missing\ncontent { a = file(each.key) }\n}',
    ),
    thing(
        'dynamic "a" {\nfor_each = var.missing\niterator = var\ncontent { a = file(var.env) }\n}'
    ),
    thing("for_each = var.missing", "input = file(each.key)"),
    call("for_each = var.missing", "name = each.key"),
]


def read(directory, text, env="prod"):
    """Return the hashed files, and the reasons why blocks are always planned."""
    (directory / "m").mkdir()
    (directory / "m/main.tf").write_text(MODULE)
    (directory / "main.tf").write_text(f"{DECLARATIONS}{text}\n")
    checkout = Checkout(directory, [f"-var=env={env}"])
    assert checkout.unreadable == []
    surroundings = Surroundings((), (), {}, ())
    prints = Fingerprints(checkout, Statements(checkout), checkout.variables, surroundings)
    reasons = [found.volatile for _, found in prints.blocks() if found.volatile]
    return sorted(str(path.relative_to(directory)) for path in prints.files), reasons


@pytest.mark.parametrize("text", EXACT)
def test_an_exact_path_is_hashed_for_every_instance(tmp_path, text):
    assert read(tmp_path, text) == (EXACT[text].split(), [])


@pytest.mark.parametrize("text", INEXACT)
def test_any_other_path_is_always_planned(tmp_path, text):
    _, reasons = read(tmp_path, text)
    assert "computed path" in reasons[0]


def test_a_path_can_come_from_a_file_a_json_block_and_an_override(tmp_path):
    (tmp_path / "index.yml").write_text("prod: a.yml")
    (tmp_path / "b.tf.json").write_text('{"locals": {"b": "${file(\\"${var.env}.txt\\")}"}}')
    (tmp_path / "override.tf").write_text(thing("input = [local.b, file(local.index[var.env])]"))
    text = thing("input = 1") + '\nlocals { index = yamldecode(file("index.yml")) }'
    assert read(tmp_path, text) == (["a.yml", "index.yml", "prod.txt"], [])


def test_a_value_that_is_no_path_is_not_quoted(tmp_path):
    _, reasons = read(tmp_path, thing("input = try(file(var.env), var.env)"), "secret" * 100)
    assert reasons == ["terraform_data.a reads a path that kl cannot open"]


def test_a_computed_template_must_not_read_further_files(tmp_path):
    (tmp_path / "prod.tpl").write_text('${file("a.yml")}')
    _, reasons = read(tmp_path, thing('input = templatefile("${var.env}.tpl", {})'))
    assert reasons == ["the template of terraform_data.a reads files or the clock"]


@pytest.mark.costly
def test_only_the_file_that_terraform_reads_ends_the_skip(repository):
    repository.root(
        "app", 'variable "env" {}\nR "a" { input = file("${path.module}/${var.env}.yml") }'
    )
    repository.write("app/terraform.tfvars", 'env = "dev"')
    repository.terraform.variables["TF_CLI_ARGS_plan"] = "-var env=prod"
    repository.terraform.variables["TF_CLI_ARGS_apply"] = "-var env=prod"
    for name in ("dev", "prod"):
        repository.write(f"app/{name}.yml", name)
    repository.settle()
    repository.write("app/dev.yml", "edited")
    assert repository.plan().planned == set()
    repository.write("app/prod.yml", "edited")
    assert "1 to update" in repository.plan().out


@pytest.mark.costly
def test_a_downloaded_module_must_not_look_for_files_of_the_root(repository):
    text = 'variable "key" { default = "hunter2" }\nR "a" { input = can(file(var.key)) }'
    repository.root("app", git_module(repository, text))
    repository.write(".kl.toml", "skip_unedited = true")
    repository.apply()
    assert "hunter2" not in repository.plan("-explain").out
    assert repository.listed("-changed")["app"]["action"] == "plan"


@pytest.mark.slow
def test_which_types_skip_unedited_covers(repository):
    roots = {
        "acm": 'resource "aws_acm_certificate" "a" {}',
        "oauth": 'resource "okta_app_oauth" "a" {}',
        "listed": 'resource "aws_acm_certificate" "a" {}',
        "logo": 'resource "okta_app_oauth" "a" { logo = "${terraform.workspace}.png" }',
        "saml": 'resource "okta_app_saml" "a" {}',
        "acme": 'resource "acme_certificate" "a" {}',
        "rotating": 'resource "time_rotating" "a" {}',
    }
    for name, text in roots.items():
        repository.root(name, text)
    assert "may read the clock" in repository.listed("-changed")["acm"]["reason"]
    repository.write(".kl.toml", "skip_unedited = true")
    repository.write("listed/.kl.toml", 'always_plan = ["aws_acm_*"]')
    rows = repository.listed("-changed")
    covered = {name for name, row in rows.items() if "always planned" not in row["reason"]}
    assert covered == {"acm", "oauth"}


@pytest.mark.costly
def test_a_covered_type_is_planned_nightly_and_when_its_file_changes(repository):
    mirror = repository.terraform.folder / "mirror"
    command = [sys.executable, "-m", "tests.provider_stub.okta"]
    install_program(mirror, command, source="registry.terraform.io/okta/okta")
    repository.terraform.find_providers_in(mirror)
    repository.root(
        "app",
        'terraform {\nrequired_providers {\nokta = { source = "registry.terraform.io/okta/okta" }'
        '\n}\n}\nlocals { name = "shop" }\n'
        'resource "okta_app_oauth" "a" { logo = "${local.name}.png" }',
    )
    repository.write("app/shop.png", "one")
    repository.write(".kl.toml", "skip_unedited = true")
    repository.settle()
    assert repository.plan().planned == set()
    assert repository.plan("-verify").planned == {"app"}
    repository.write("app/shop.png", "two")
    assert repository.listed("-changed")["app"]["action"] == "plan"
