"""The source of a module call can be computed from local values and variables."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.values.evaluation import UNKNOWN
from pyengine.client.configuration.values.remote_state_urls import find_reads

READER = """data "terraform_remote_state" "x" {
  backend = "http"
  config  = { address = "net" }
}"""


def checkout(top, main, flags=(), inner=""):
    for name, text in {"main.tf": main, "m/main.tf": inner, "reader/main.tf": READER}.items():
        (top / name).parent.mkdir(exist_ok=True)
        (top / name).write_text(text)
    return Checkout(top, flags)


@pytest.mark.parametrize(
    "main",
    [
        'locals { s = "./reader" }\nmodule "m" { source = local.s }',
        'variable "name" { default = "m" }\nmodule "m" { source = "./${var.name}" }',
        'module "m" {\n source = "./m"\n count = 1\n below = "../reader"\n}',
    ],
)
def test_reads_behind_a_computed_source_count(tmp_path, main):
    inner = 'variable "below" {}\nmodule "n" { source = var.below }'
    found = checkout(tmp_path, main, ["-var=name=reader"], inner)
    assert (found.problem, found.remote) == (None, set())
    assert [read.url for read in find_reads(found, found.variables)] == ["net"]


def test_an_unknown_source_is_a_problem_and_hides_no_other_module(tmp_path):
    main = 'variable "s" {}\nmodule "a" { source = var.s }\nmodule "b" { source = "./reader" }'
    found = checkout(tmp_path, main)
    assert found.problem == "the source of module.a at main.tf:2 cannot be evaluated"
    assert (found.remote, found.source_of("a")) == (set(), (UNKNOWN, ""))
    assert [read.url for read in find_reads(found, found.variables)] == ["net"]


@pytest.mark.parametrize(("version", "expected"), [("local.v", "1.2.3"), ("f(1)", UNKNOWN)])
def test_the_version_of_a_downloaded_module(tmp_path, version, expected):
    main = f'locals {{ v = "1.2.3" }}\nmodule "a" {{\n source = "a/b/c"\n version = {version}\n}}'
    found = checkout(tmp_path, main)
    assert (found.remote, found.source_of("a")) == ({"a"}, ("a/b/c", expected))


def test_a_module_that_calls_itself(tmp_path):
    inner = 'module "a" { source = "./" }\nmodule "b" { source = "../m" }'
    found = checkout(tmp_path, 'module "m" { source = "./m" }', inner=inner)
    assert found.problem == "the directory of module.m.module.b cannot be read"
