"""Which files a call of `fileset()` makes inputs, and when its blocks stay always planned."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.fingerprints import Fingerprints, Surroundings
from pyengine.client.configuration.files.input_files import find_inputs
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values import file_sets
from tests.support.teams.branches import shell
from tests.support.teams.monorepo import git_module

pytestmark = pytest.mark.slow

BLOCK = Node("", "terraform_data.a")
DECLARATIONS = """
variable "kind" { default = "users" }
variable "missing" {}
locals {
  names    = fileset(var.kind, "?")
  shadowed = [for var in local.names : var.kind]
}
"""
# Each of these also reads a.txt and b.txt, which no listing has.
FOLLOWED = [
    'input = [for n in fileset(var.kind, "?") : file("${n}.txt")]',
    'input = { for i, n in sort(local.names) : i => 1 if file("${n}.txt") != "" }',
    'input = [for n in local.names : [for x in var.missing : file("${n}.txt")]]',
    'input = [for n in local.names : [for n in fileset(var.kind, n) : file("${n}.txt")]]',
    'input = [for n in (true ? local.names : []) : templatefile("${n}.txt", {})]',
    'input = "%{for n in local.names}${file("${n}.txt")}%{endfor}"',
    'for_each = local.names\ninput = filemd5("${each.key}.txt")',
    'for_each = toset([for n in local.names : "${n}.txt" if var.missing])\ninput = file(each.key)',
    'for_each = { for n in local.names : upper(n) => n }\ninput = file("${each.value}.txt")',
    'input = [for n in local.names : file("${trimsuffix(lower(n), ".yml")}.txt")]',
    'dynamic "rule" {\nfor_each = local.names\ncontent { text = file("${rule.value}.txt") }\n}',
]
DOUBTFUL = [
    'input = fileset(var.missing, "*")',
    'input = fileset("users", var.missing)',
    'input = fileset("use*", "a")',
    'input = fileset(".", "{users/a,b}")',
    'input = fileset(".", "**/a")',
    'input = fileset("users", "../users/*")',
    "input = file(tolist(local.names)[0])",
    'input = file(join("", local.names))',
    "input = [for n in local.names : file(title(n))]",
    "input = [for n in local.names : file(file(n))]",
    "input = [for i, n in tolist(local.names) : file(i)]",
    "input = [for n in local.names : [for n in var.missing : file(n)]]",
    'input = [for n in local.names : "%{for n in var.missing}${file(n)}%{endfor}"]',
    "input = [for n in local.names : <<E\n%{~ for n in var.missing ~}\n${file(n)}%{endfor}\nE\n]",
    "input = [for n in local.shadowed : file(n)]",
    "for_each = { for n in local.names : title(n) => n }\ninput = file(each.key)",
]
EDITS = ["echo 3 >users/a", "touch users/c", "mv users/b users/c", "rm users/a", "echo 3 >shared"]


@pytest.fixture
def top(tmp_path):
    shell(
        tmp_path, "mkdir users .terraform; echo 1 >users/a; touch shared; ln -s ../shared users/b"
    )
    return tmp_path


def checkout_with(top, body="for_each = local.names"):
    (top / "main.tf").write_text(f'{DECLARATIONS}resource "terraform_data" "a" {{\n{body}\n}}\n')
    checkout = Checkout(top)
    assert checkout.unreadable == []
    return checkout


def fingerprints_of(checkout):
    surroundings = Surroundings((), (), {}, ())
    return Fingerprints(checkout, Statements(checkout), checkout.variables, surroundings)


@pytest.mark.parametrize("body", FOLLOWED)
def test_a_listed_name_is_followed_to_its_path(top, body):
    fingerprints = fingerprints_of(checkout_with(top, body))
    assert fingerprints.of(BLOCK).volatile is None
    assert fingerprints.files == {top / name for name in ("users/a", "users/b", "a.txt", "b.txt")}


def test_a_listed_name_is_followed_into_a_module(top):
    (top / "m").mkdir()
    (top / "m/main.tf").write_text('variable "n" {}\noutput "o" { value = file("${var.n}.txt") }')
    call = 'module "m" {\nsource = "./m"\nfor_each = local.names\nn = each.key\n}'
    (top / "call.tf").write_text(call)
    fingerprints = fingerprints_of(checkout_with(top, "input = module.m"))
    assert fingerprints.of(BLOCK).volatile is None
    assert fingerprints.files >= {top / "a.txt", top / "b.txt"}


@pytest.mark.parametrize("body", DOUBTFUL)
def test_a_doubtful_expression_is_always_planned(top, body):
    assert "kl cannot" in fingerprints_of(checkout_with(top, body)).of(BLOCK).volatile


@pytest.mark.parametrize(
    "script",
    ["rm shared", "ln -s . users/loop", "touch users/e\u0301", "cd users; touch $(seq 500)"],
)
def test_a_doubtful_directory_is_always_planned(top, monkeypatch, script):
    monkeypatch.setattr(file_sets, "MAX_FILES", 500)
    checkout = checkout_with(top, 'input = fileset(var.kind, "**")')
    assert fingerprints_of(checkout).of(BLOCK).volatile is None
    shell(top, script)
    assert "cannot list" in fingerprints_of(checkout).of(BLOCK).volatile


def test_a_listed_template_must_not_read_further_files(top):
    (top / "users/a").write_text('${file("other")}')
    body = 'input = [for n in local.names : templatefile("users/${n}", {})]'
    assert "reads files" in fingerprints_of(checkout_with(top, body)).of(BLOCK).volatile


@pytest.mark.parametrize("script", EDITS)
def test_an_edit_is_noticed_during_and_after_a_plan(top, script):
    checkout = checkout_with(top)
    fingerprints = fingerprints_of(checkout)
    before = fingerprints.of(BLOCK)
    assert fingerprints.users_of_written_files() == set()
    shell(top, script)
    assert fingerprints.users_of_written_files() == {Node("", "local.names")}
    assert fingerprints_of(checkout).of(BLOCK).digest != before.digest


def test_other_files_and_the_place_of_the_checkout_do_not_count(top):
    before = fingerprints_of(checkout_with(top)).of(BLOCK)
    shell(top, "mkdir copy; cp -a users shared copy; touch copy/users/README")
    assert fingerprints_of(checkout_with(top / "copy")).of(BLOCK) == before


def test_matching_files_are_the_edits_of_a_run(top):
    checkout = checkout_with(top)
    read = {top / "users/a", top / "users/z", top / "shared"}
    edited = [*read, top / "users/README", top / "a"]
    assert find_inputs(checkout, checkout.variables, edited) == read


@pytest.mark.costly
def test_only_a_matching_file_ends_the_skip_of_a_root(repository):
    repository.root("app", 'R "a" { for_each = fileset(path.module, "users/*.yml") }')
    repository.write("app/users/a.yml", "a")
    repository.settle()
    repository.write("app/users/README", "text")
    assert repository.plan().planned == set()
    repository.write("app/users/b.yml", "b")
    assert repository.plan().results == {"app": "changes"}


@pytest.mark.costly
def test_a_downloaded_module_must_not_list_files_of_the_root(repository):
    text = 'R "a" { for_each = fileset(path.root, "*.yml") }'
    repository.root("app", git_module(repository, text))
    repository.write(".kl.toml", "skip_unedited = true")
    repository.apply()
    repository.plan()
    repository.write("app/first.yml", "a")
    assert repository.plan().results == {"app": "changes"}
