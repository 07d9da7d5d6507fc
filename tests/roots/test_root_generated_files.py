"""An apply writes files of a later root module."""

import pytest

from tests.support.modules.scoped_plans import install_providers

pytestmark = pytest.mark.slow

WRITER = 'resource "local_file" "a" {\nfilename = "../c/%s"\ncontent = "%s"\n}'
ORDER = """
[[root]]
directory = "b"
after = ["a"]
[[root]]
directory = "c"
after = ["b"]
"""


@pytest.fixture
def chain(repository):
    install_providers(repository.terraform, "local")
    repository.root("a", WRITER % ("made.auto.tfvars", "v = 1"))
    repository.root("b", 'R "a" {}')
    repository.root("c", 'variable "v" {}\nR "a" { input = var.v }')
    repository.write(".kl.toml", ORDER)
    repository.settle()
    return repository


@pytest.mark.costly
def test_a_variable_file_from_before_a_skipped_root(chain):
    chain.edit("a/main.tf", "v = 1", "v = 2")
    done = chain.apply()
    assert done.planned == {"a", "c"}
    assert done.table["c"] == ("applied", "1 to update")


@pytest.mark.costly
def test_a_new_module_call_is_installed(chain):
    chain.write("c/m/main.tf", 'R "a" {}')
    call = r"module \"m\" { source = \"./m\" }"
    chain.write("a/more.tf", WRITER.replace('"a"', '"b"') % ("made.tf", call))
    assert chain.apply().table["c"] == ("applied", "1 to create")
