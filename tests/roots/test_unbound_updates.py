"""-verify with -detailed-exitcode reports every unapplied change, except unbound updates."""

import pytest

pytestmark = pytest.mark.slow

NIGHTLY = "-verify -detailed-exitcode"
APP = """
variable "job" {}
R "a" { input = { job = var.job, size = "small" } }
R "b" { input = jsonencode({ job = var.job, size = "tiny" }) }
output "job" { value = var.job }
output "object" { value = T.a }
output "name" { value = "shop" }
"""


@pytest.fixture
def applied(repository):
    repository.root("app", APP)
    repository.write(".kl.toml", 'unbound_attributes = ["input.job", "var.job"]')
    repository.apply(TF_VAR_job="1")
    return repository


@pytest.mark.opentofu
def test_only_other_changes_count(applied):
    done = applied.plan(NIGHTLY, TF_VAR_job="2")
    assert done.table == {"app": ("changes", "2 to update, 2 outputs, only in unbound_attributes")}
    applied.plan("-detailed-exitcode", 2, TF_VAR_job="2")

    applied.edit("app/main.tf", "small", "large")
    assert "unbound" not in applied.plan(NIGHTLY, 2, TF_VAR_job="2").table["app"][1]
    applied.apply(TF_VAR_job="3")
    applied.plan(NIGHTLY, TF_VAR_job="4")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("tiny", "huge"),
        ('"small"', "timestamp()"),
        ('"tiny"', 'sensitive("huge")'),
        (', size = "small"', ""),
        ("shop", "store"),
        ("value = var.job", 'value = "${var.job} edited"'),
        ('output "name"', 'R "c" {}\noutput "name"'),
        ("value = var.job }", 'value = local.job }\nlocals { job = "${var.job} edited" }'),
        ('output "job"', 'output "run"'),
    ],
)
def test_a_change_beside_an_unbound_one_counts(applied, old, new):
    applied.write("app/main.tf", APP.replace(old, new))
    applied.plan(NIGHTLY, 2, TF_VAR_job="2")


@pytest.mark.costly
def test_an_unbound_time_does_not_count(repository):
    repository.root("app", 'R "a" { input = { at = timestamp(), size = 1 } }')
    repository.apply()
    repository.plan(NIGHTLY, 2)
    repository.write(".kl.toml", 'unbound_attributes = ["terraform_data.input.at"]')
    repository.plan(NIGHTLY)


@pytest.mark.costly
def test_a_reader_of_an_unbound_output_does_not_count(applied):
    applied.root("web", 'READ(app)\nR "a" { input = { job = O.app.job, name = O.app.name } }')
    applied.apply(TF_VAR_job="1")
    assert "preview" in applied.plan(NIGHTLY, TF_VAR_job="2").table["web"][1]
    applied.edit("web/main.tf", "name =", "title =")
    applied.plan(NIGHTLY, 2, TF_VAR_job="2")
