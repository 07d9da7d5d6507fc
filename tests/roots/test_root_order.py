"""The order of root modules follows the reads that Terraform shows, and allows cycles."""

import shlex

import pytest

from tests.support.modules.scoped_plans import install_providers

pytestmark = pytest.mark.slow


def output_of(repository, service, name):
    return service.backend(f"{repository.prefix}/{name}").get().json()["outputs"]["v"]["value"]


@pytest.mark.costly
def test_a_reader_in_a_downloaded_module_runs_after_its_upstream_root(repository, service):
    repository.root("net", 'output "v" { value = "one" }')
    repository.write(".source/main.tf", 'READ(net)\noutput "v" { value = O.net.v }')
    call = f'module "m" {{ source = "{repository.top}/.source" }}'
    repository.root("app", f'{call}\noutput "v" {{ value = "small ${{module.m.v}}" }}')
    assert repository.listed()["app"]["after"] == []
    done = repository.apply("-jobs=1")
    assert done.runs["app"].count("plan") == 1
    assert output_of(repository, service, "app") == "small one"

    assert repository.listed()["app"]["after"] == ["net"]
    repository.edit("net/main.tf", '"one"', "var.missing")
    repository.edit("app/main.tf", "small", "large")
    assert repository.apply("-jobs=1", 1).table["app"] == ("not run", "net failed")

    repository.root("app", 'output "v" { value = 1 }')
    assert repository.listed()["app"]["after"] == []


@pytest.mark.costly
@pytest.mark.parametrize("deferring", ["", "depends_on = [T.new]"])
def test_a_root_is_not_applied_before_one_that_only_its_plan_names(repository, service, deferring):
    reader = (
        f'R "new" {{}}\ndata "terraform_remote_state" "up" {{\n{deferring}\nbackend = "http"\n'
        'config = { address = strrev(strrev("STATES/%s")) }\n}\noutput "v" { value = %s }'
    )
    repository.root("base", 'output "v" { value = "base" }')
    repository.root("z", reader % ("base", '"one"'))
    repository.apply()
    repository.root("z", reader % ("base", '"two"'))
    repository.root("a", reader % ("z", "O.up.v"))
    assert repository.apply("-jobs=1").runs["a"].count("apply") == 1
    assert output_of(repository, service, "a") == "two"


@pytest.mark.costly
def test_roots_that_read_each_other(repository):
    own = 'output "v" { value = "%s" }\noutput "unread" { value = 1 }\n'
    for name in ("east", "west"):
        repository.root(name, own % name)
    repository.apply()
    for name, peer in (("east", "west"), ("west", "east")):
        repository.root(name, own % name + f'READ({peer})\nR "a" {{ input = O.{peer}.v }}')
    repository.root("app", 'READ(east)\nR "a" { input = O.east.v }')
    repository.apply()
    assert repository.kl("plan -recursive -detailed-exitcode").table == {}
    rows = repository.listed()
    assert (rows["app"]["after"], rows["east"]["cycle"]) == (["east"], ["west"])

    repository.edit("west/main.tf", "value = 1", "value = 2")
    assert repository.plan().results == {"west": "changes"}

    repository.edit("west/main.tf", '= "west"', '= "moved"')
    assert repository.plan().results == dict.fromkeys(["east", "west", "app"], "incomplete")
    assert repository.apply().results == {"west": "applied", "east": "applied"}

    repository.edit("west/main.tf", "unread", "added")
    repository.edit("east/main.tf", "outputs.v", "outputs.added")
    assert "needs an output that west has not" in repository.plan().table["east"][1]
    assert repository.apply().results == {"west": "applied", "east": "applied"}

    repository.edit("east/main.tf", "outputs.added", "outputs.mistyped")
    assert repository.plan(code=1).results["east"] == "failed"
    assert repository.apply(code=1).results == {"east": "failed", "app": "not run"}


def test_a_cycle_of_declarations_is_an_error_except_for_a_refresh(repository):
    table = '[[root]]\ndirectory = "{}"\nafter = ["{}"]\n'
    for name in "ab":
        repository.root(name)
    repository.write(".kl.toml", table.format("a", "b") + table.format("b", "a"))
    assert "forms a cycle of a, b" in repository.listed(code=1)["a"]["reason"]
    repository.kl("refresh -recursive")


@pytest.mark.costly
def test_a_cycle_with_errors_can_end_before_a_root_that_it_reads(repository):
    table = '[[root]]\ndirectory = "{}"\nafter = ["{}"]\n'
    repository.root("net", 'output "v" { value = 1 }')
    repository.root("a", "READ(b)\nREAD(net)")
    repository.root("b", "READ(a)")
    repository.write(".kl.toml", table.format("a", "b") + table.format("b", "a"))
    done = repository.apply("-jobs=2", 1)
    assert done.results == {"net": "applied", "a": "failed", "b": "failed"}


def test_declared_order_holds_across_an_excluded_root(repository):
    table = '[[root]]\ndirectory = "{}"\nafter = ["{}"]\n'
    for name in "abc":
        repository.root(name)
    repository.write(".kl.toml", table.format("b", "a") + table.format("c", "b"))
    assert repository.listed("-exclude b")["c"]["after"] == ["a"]


@pytest.mark.costly
def test_a_reader_is_judged_again_after_its_upstream_root_planned_empty(repository, service):
    """A colleague applies the same change after kl has read the states, and before it plans."""
    install_providers(repository.terraform, "null")
    repository.root("net", 'output "v" { value = "one" }\noutput "name" { value = "a" }')
    repository.root("app", 'READ(net)\noutput "v" { value = O.net.v }')
    repository.root("middle", 'READ(net)\noutput "name" { value = O.net.name }')
    lookup = 'data "null_data_source" "a" { inputs = { a = O.middle.name } }'
    repository.root("far", f'READ(middle)\n{lookup}\nR "a" {{}}')
    repository.write(".kl.toml", "skip_unedited = true")
    program = shlex.join(repository.terraform.program)
    repository.settle()
    repository.edit("net/main.tf", "one", "two")
    wrapper = repository.terraform.folder / "colleague" / "terraform"
    wrapper.parent.mkdir()
    wrapper.write_text(
        f'#!/bin/sh\ncase "$PWD $*" in *"/net "*plan*) env -u TF_DATA_DIR {program}'
        f' apply -auto-approve >/dev/null;; esac\nexec {program} "$@"\n'
    )
    wrapper.chmod(0o755)
    client = repository.client(KL_IAC_BIN=str(wrapper))
    printed = client("apply", "-recursive", "-changed", "-auto-approve", "-jobs=1")
    assert "4 roots: 1 applied, 3 unchanged (1 skipped)" in printed
    assert "=== far" in printed
    assert output_of(repository, service, "app") == "two"


@pytest.mark.costly
def test_a_root_is_not_skipped_after_an_earlier_one_wrote_its_file(repository, service):
    writes = 'provisioner "local-exec" { command = "printf %s >../app/data" }'
    repository.root("first", f'R "one" {{\n{writes % "one"}\n}}')
    repository.root("app", 'output "v" { value = file("data") }')
    repository.write(".kl.toml", '[[root]]\ndirectory = "app"\nafter = ["first"]')
    repository.settle()
    repository.root("first", f'R "two" {{\n{writes % "two"}\n}}')
    repository.apply("-allow-removed")
    assert output_of(repository, service, "app") == "two"


@pytest.mark.costly
def test_an_unknown_address_in_a_downloaded_module_goes_last(repository, service):
    repository.write(
        ".source/main.tf",
        'data "terraform_remote_state" "z" {\nbackend = "http"\n'
        'config = { address = trim("STATES/z", " ") }\n}\noutput "v" { value = O.z.v }',
    )
    call = f'module "m" {{ source = "{repository.top}/.source" }}'
    repository.root("a", f'{call}\noutput "v" {{ value = module.m.v }}')
    repository.root("z", 'output "v" { value = "one" }')
    assert repository.plan("-jobs=1").table["a"] == ("changes", "1 output (preview after z)")
    repository.apply("-jobs=1")
    assert output_of(repository, service, "a") == "one"


@pytest.mark.costly
def test_a_cycle_that_runs_a_root_again_leaves_no_reader_behind(repository, service):
    repository.root("a", 'output "v" { value = "one" }')
    repository.root("b", 'output "v" { value = "one" }')
    repository.apply()
    repository.root("a", 'READ(b)\noutput "v" { value = O.b.v }')
    repository.root("b", 'READ(a)\nR "a" { input = O.a.v }\noutput "v" { value = "two" }')
    repository.write(".source/main.tf", 'READ(a)\noutput "v" { value = O.a.v }')
    call = f'module "m" {{ source = "{repository.top}/.source" }}'
    repository.root("app", f'{call}\noutput "v" {{ value = module.m.v }}')
    repository.write(".kl.toml", '[[root]]\ndirectory = "b"\nafter = ["a"]')
    done = repository.apply("-jobs=1", 1)
    assert done.results == {"a": "applied", "b": "incomplete", "app": "not run"}
    repository.apply()
    assert output_of(repository, service, "app") == "two"
