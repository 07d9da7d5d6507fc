"""A root that cannot be planned before an upstream root is applied waits for a second review."""

import pytest

from tests.support.modules.scoped_plans import install_providers

pytestmark = pytest.mark.slow

AFTER = '[[root]]\ndirectory = "app"\nafter = ["base"]\n'
BASE = """R "a" {
  provisioner "local-exec" { command = "printf yes >../ready" }
}
output "vpc" { value = "vpc-1" }
"""
LOOKUP = 'data "local_file" "ready" { filename = "../ready" }\n'
APP = (
    LOOKUP
    + """R "a" {
  lifecycle {
    precondition {
      condition     = data.local_file.ready.content == "yes"
      error_message = "Not ready."
    }
  }
}
"""
)


@pytest.fixture
def review(repository):
    install_providers(repository.terraform, "local")
    repository.write(".kl.toml", AFTER)
    repository.write("ready", "no")
    repository.root("base", BASE)
    return repository.terraform.folder / "review.json"


@pytest.mark.opentofu
def test_a_waiting_root_is_applied_only_after_a_second_review(repository, review):
    repository.root("app", APP)
    summary = review.with_suffix(".md")
    done = repository.plan(f"-detailed-exitcode -out {review} -summary {summary}", 2)
    assert done.results == {"base": "changes", "app": "incomplete"}
    assert done.table["app"][1].startswith("waiting: it may need the changes of base")
    assert "Not ready." in done.out
    assert "Resource precondition failed" in summary.read_text()
    assert "not reviewed: app" in summary.read_text()

    for results in ({"base": "applied", "app": "stopped"}, {"app": "stopped"}):
        done = repository.kl(f"apply -recursive {review}", 1)
        assert done.results == results
        assert "needs another review" in done.table["app"][1]

    assert repository.plan(f"-out {review}").results == {"app": "changes"}
    assert repository.kl(f"apply -recursive {review}").results == {"app": "applied"}


@pytest.mark.costly
@pytest.mark.parametrize(
    "text",
    [
        'R "a" { input = var.undeclared }',
        'variable "needed" {}\nR "a" { input = var.needed }',
        'READ(base)\nR "a" { input = O.base.mistyped }',
        'READ(base)\nlocals { base = O.base }\nR "a" { input = local.base.mistyped }',
    ],
)
def test_a_root_that_is_invalid_in_itself_fails_the_review(repository, review, text):
    repository.root("app", text)
    assert repository.plan(f"-out {review}", 1).results == {"base": "changes", "app": "failed"}


@pytest.mark.costly
@pytest.mark.usefixtures("review")
def test_a_variable_that_fails_its_validation_fails_the_review(repository):
    rule = 'validation {\ncondition = var.size != "xl"\nerror_message = "Too large."\n}'
    repository.root("app", f'variable "size" {{\n{rule}\n}}')
    repository.write("app/terraform.tfvars", 'size = "xl"')
    assert repository.plan(code=1).results == {"base": "changes", "app": "failed"}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("found", "given", "code", "result"),
    [("yes", "no", 0, "incomplete"), ("no", "mistyped", 1, "failed")],
)
@pytest.mark.usefixtures("review")
def test_a_root_waits_only_if_the_failed_argument_reads_a_lookup(
    repository, found, given, code, result
):
    module = """variable "found" {}
        variable "given" {}
        resource "terraform_data" "a" {
          input            = { FOUND = 1 }[var.found]
          triggers_replace = { no = 1 }[var.given]
        }"""
    call = 'module "m" {\nsource = "../m"\nfound = data.local_file.ready.content\ngiven = var.v\n}'
    repository.write("m/main.tf", module.replace("FOUND", found))
    repository.root("app", f'{LOOKUP}variable "v" {{}}\n{call}')
    done = repository.plan(code=code, TF_VAR_v=given)
    assert done.results == {"base": "changes", "app": result}


@pytest.mark.costly
@pytest.mark.usefixtures("review")
def test_a_root_waits_for_a_file_that_an_upstream_apply_may_write(repository):
    repository.root(
        "app", 'variable "top" { default = ".." }\nR "a" { input = file("${var.top}/generated") }'
    )
    assert repository.plan().results == {"base": "changes", "app": "incomplete"}


@pytest.mark.costly
def test_a_failure_without_an_upstream_change_fails_the_review(repository, review):
    repository.root("app", APP)
    assert repository.plan(f"-exclude base -out {review}", 1).results == {"app": "failed"}
