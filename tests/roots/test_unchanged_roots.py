"""The apply of a review does not plan a root again whose empty plan still holds."""

import pytest

from tests.support.clouds.disk import App, item
from tests.support.modules.scoped_plans import install_providers

pytestmark = pytest.mark.variant

# Because of its clock, no receipt lets -changed skip this root.
IDLE = """
READ(base)
variable "size" { default = 1 }
locals { now = timestamp() }
R "a" { input = [var.size, O.base.name, file("notes.txt")] }
"""
REVIEW, APPLY = "-out ../review.json", "apply -recursive ../review.json"


@pytest.fixture(params=["-changed", ""], ids=["changed blocks", "all blocks"])
def scope(request):
    return request.param


@pytest.fixture
def applied(repository):
    repository.root("base", 'R "a" { input = "old" }\noutput "name" { value = "first" }')
    repository.root("idle", IDLE)
    repository.write("idle/notes.txt", "old")
    repository.root("edited", 'R "a" { input = "old" }')
    repository.apply()
    repository.edit("edited/main.tf", "old", "new")
    return repository


def test_an_unchanged_root_is_planned_only_for_the_review(applied, scope):
    assert "idle" in applied.kl(f"plan -recursive {scope} {REVIEW}").planned
    applied.clean()
    done = applied.kl(APPLY)
    assert done.planned == {"edited"}
    assert "3 roots: 1 applied, 2 unchanged (2 skipped)" in done.out


def _edit_a_file(repository):
    repository.edit("idle/notes.txt", "old", "new")


def _set_a_variable(repository):
    repository.terraform.variables["TF_VAR_size"] = "2"


def _change_the_state(repository):
    repository.plain("idle", "state", "rm", "terraform_data.a")


def _change_an_upstream_output(repository):
    repository.edit("base/main.tf", "first", "second")
    repository.plain("base", "apply", "-auto-approve")
    repository.edit("base/main.tf", "second", "first")


@pytest.mark.costly
@pytest.mark.parametrize(
    "change", [_edit_a_file, _set_a_variable, _change_the_state, _change_an_upstream_output]
)
def test_a_change_since_the_review_is_planned_and_stopped(applied, scope, change):
    applied.kl(f"plan -recursive {scope} {REVIEW} -only idle")
    change(applied)
    done = applied.kl(APPLY, 1)
    assert done.planned == {"idle"}
    assert done.results == {"idle": "stopped"}


@pytest.mark.costly
def test_an_upstream_change_that_keeps_the_outputs_needs_no_plan_of_its_reader(applied, scope):
    applied.edit("base/main.tf", '"old" }', '"new" }\noutput "unread" { value = 1 }')
    applied.kl(f"plan -recursive {scope} {REVIEW}")
    assert applied.kl(APPLY).planned == {"base", "edited"}


@pytest.mark.costly
def test_a_root_that_no_plan_may_skip_is_planned_by_the_apply(repository):
    repository.root(
        "idle", 'R "name" { input = "notes.txt" }\nR "a" { input = file(T.name.input) }'
    )
    repository.write("idle/notes.txt", "old")
    repository.apply()
    repository.plan(REVIEW)
    assert repository.kl(APPLY).planned == {"idle"}
    _edit_a_file(repository)
    assert repository.kl(APPLY, 1).results == {"idle": "stopped"}


@pytest.fixture
def with_data_source(repository):
    install_providers(repository.terraform, "null")
    reader = 'READ(base)\ndata "null_data_source" "a" { inputs = { a = 1 } }\n'
    repository.root("base", 'R "a" { input = "old" }\noutput "name" { value = "first" }')
    repository.root(
        "idle", reader + 'R "a" { input = [O.base.name, data.null_data_source.a.outputs] }'
    )
    repository.apply()
    return repository


@pytest.mark.costly
def test_a_root_with_a_data_source_is_skipped_without_an_upstream_change(with_data_source):
    with_data_source.plan(REVIEW)
    assert with_data_source.kl(APPLY).planned == set()


@pytest.mark.costly
def test_data_sources_are_read_again_after_an_upstream_change_in_every_attempt(with_data_source):
    with_data_source.edit("base/main.tf", "old", "new")
    with_data_source.plan(REVIEW)
    assert "idle" in with_data_source.kl(APPLY).planned
    assert "idle" in with_data_source.kl(APPLY).planned


@pytest.mark.costly
def test_a_root_in_a_cycle_is_skipped_if_the_outputs_that_it_reads_stay(repository):
    output = 'output "name" { value = "first" }\n'
    for name in "ab":
        repository.root(name, output)
    repository.apply()
    repository.root("a", output + 'READ(b)\nR "a" { input = O.b.name }')
    repository.root("b", output + 'READ(a)\nR "a" { input = [O.a.name, "old"] }')
    repository.apply()
    repository.edit("b/main.tf", "old", "new")
    repository.kl(f"plan -recursive {REVIEW}")
    assert repository.kl(APPLY).planned == {"b"}


@pytest.mark.costly
def test_the_apply_stores_the_drift_that_an_empty_plan_has_found(repository):
    app = App(repository)
    app.create(item("a"))
    app.change("a", policy="open")
    assert "1 root: 1 unchanged" in repository.kl(f"plan -recursive {REVIEW}").out
    repository.kl(APPLY)
    assert app.drift() == {"a": ("changed", "policy")}


@pytest.mark.costly
def test_a_root_is_stopped_if_its_object_has_gone_with_an_upstream_one(repository, scope):
    app = App(repository)
    database = 'R "database" { triggers_replace = "old" }\noutput "name" { value = "shop" }'
    repository.root("base", database)
    reader = "READ(base)\nlocals { now = [timestamp(), O.base.name] }"
    app.create(reader, item("kept"), item("schema"))
    repository.edit("base/main.tf", "old", "new")
    repository.kl(f"plan -recursive {scope} {REVIEW}")

    (app.disk / "schema.json").unlink()  # as the replacement of the database would
    assert repository.kl(APPLY, 1).results == {"base": "applied", "app": "stopped"}
    assert repository.kl(APPLY, 1).results["app"] == "stopped"
