"""A provider block is found and evaluated in spite of newer syntax, or its refresh is refused."""

import json

import pytest

from pyengine.client.configuration.cutting.cut import Scope, cut
from pyengine.client.configuration.cutting.scratch import Scratch
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.installed import (
    InstalledModule,
    read_installed,
    write_installed,
)
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.refreshing.configured.provider_blocks import evaluate_blocks
from tests.support.modules.scoped_plans import kl

pytestmark = pytest.mark.slow

ACME = 'provider["registry.terraform.io/acme/cloud"]'
OTHER = 'provider["registry.terraform.io/hashicorp/tls"]'
COMPUTED = """variable "owner" { default = "Acme" }
terraform {
  required_providers {
    cloud = { source = %s }
  }
}
provider "cloud" { account = "prod" }
"""
SYMBOLS = 'symbols "lib" { source = "./lib" }\n'


@pytest.fixture
def evaluate(invocation, terraform, monkeypatch):
    """Return the arguments, or else the problem, of the providers ACME and OTHER."""
    terraform.write("", "m/main.tf")
    terraform.write('module "m" { source = "./m" }', "calls.tf")
    terraform("init")
    terraform.apply('resource "terraform_data" "a" {}')

    def run(text, *flags):
        terraform.write(text)
        for name, value in kl(terraform).environment().items():
            monkeypatch.setenv(name, value)
        root = RootModule.open(invocation, terraform.folder, terraform.folder)
        try:
            blocks = evaluate_blocks(root, [ACME, OTHER], flags)
        finally:
            root.runs.close()
        return [block.problem or json.loads(block.config) for block in blocks.values()]

    return run


@pytest.mark.costly
def test_a_computed_source_is_evaluated_or_refused(evaluate):
    assert evaluate(COMPUTED % '"${var.owner}/cloud"') == [{"account": "prod"}, {}]
    assert evaluate(COMPUTED % 'format("%s/cloud", var.owner)') == [{"account": "prod"}, {}]

    source = "the source of provider.cloud at main.tf:4"
    other_owner = evaluate(COMPUTED % '"${var.owner}/cloud"', "-var=owner=x")
    assert other_owner == [f"{source} is x/cloud with these variables", {}]
    unknown = f"{source} cannot be evaluated"
    assert evaluate(COMPUTED % '"${strrev(var.owner)}/cloud"') == [unknown, {}]
    assert evaluate(COMPUTED % "strrev(var.owner)") == [unknown, unknown]


def test_unknown_syntax_matters_only_to_the_block_that_uses_it(evaluate, terraform):
    """The tested binaries refuse all of it, so a success shows that they have not seen it."""
    terraform.write("language { experiments = [symbol_libraries] }\n" + SYMBOLS, "m/main.tf")
    text = COMPUTED % '"acme/cloud"' + SYMBOLS
    text += 'resource "terraform_data" "a" { input = symbols::lib::f(symbols.lib.size) }\n'
    acme, other = evaluate(text + 'provider "tls" { size = symbols.lib.size }\n')
    assert acme == {"account": "prod"}
    assert "Unsupported block type" in other


@pytest.mark.parametrize("value", ["symbols.lib.size", "symbols::lib::size()"])
def test_the_binary_gets_the_library_that_a_block_uses(tmp_path, value):
    root, library = tmp_path / "root", InstalledModule("symbols:lib", "./lib", "lib")
    (root / ".terraform/modules").mkdir(parents=True)
    (root / "main.tf").write_text(f'{SYMBOLS}provider "tls" {{ size = {value} }}\n')
    write_installed(root / ".terraform", [library])
    configuration = Configuration(root, root / ".terraform", tofu=True)
    scope = Scope(frozenset(), also=frozenset({Node("", "provider.tls")}), only_evaluates=True)
    chosen = cut(configuration, Statements(configuration), scope)
    scratch = Scratch(configuration, chosen, set(), tmp_path / "scratch")
    assert SYMBOLS in (scratch.shadow.root / "main.tf").read_text()
    assert read_installed(scratch.data) == [library]
