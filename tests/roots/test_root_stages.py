"""A root that cannot be planned before an upstream root is applied waits for a second review."""

import pytest

pytestmark = pytest.mark.slow

AFTER = '[[root]]\ndirectory = "app"\nafter = ["base"]\n'
BASE = 'R "a" {\nprovisioner "local-exec" { command = "touch ../ready" }\n}'
APP = """R "a" {
  lifecycle {
    precondition {
      condition     = fileexists("${var.top}/ready")
      error_message = "Not ready."
    }
  }
}
variable "top" { default = ".." }
"""


@pytest.fixture
def review(repository):
    repository.write(".kl.toml", AFTER)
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


@pytest.mark.parametrize(
    "text",
    [
        'R "a" { input = var.undeclared }',
        'variable "needed" {}\nR "a" { input = var.needed }',
        'READ(base)\nR "a" { input = O.base.mistyped }',
    ],
)
def test_a_root_that_is_invalid_in_itself_fails_the_review(repository, review, text):
    repository.root("app", text)
    assert repository.plan(f"-out {review}", 1).results == {"base": "changes", "app": "failed"}


def test_a_failure_without_an_upstream_change_fails_the_review(repository, review):
    repository.root("app", APP)
    assert repository.plan(f"-exclude base -out {review}", 1).results == {"app": "failed"}
