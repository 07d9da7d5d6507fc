"""A saved plan is stale once something new depends on what it replaces or destroys."""

import pytest

from tests.support.modules.scoped_plans import run, with_receipts, write_version

pytestmark = pytest.mark.slow

DATABASE = 'R "db" { triggers_replace = {{1=>2}} }\nR "old" { input = [T.db.id, "OLD"] }\n'
APP = 'R "app" {\nlifecycle { replace_triggered_by = [T.db] }\n}'


def _colleague_applies(folder, backend, text, target):
    colleague = folder(backend)
    write_version(colleague, 'R "idle" {}\n' + text, 1)
    run(colleague, f"apply -target={target} -auto-approve")


@pytest.mark.opentofu
@pytest.mark.parametrize("text", [DATABASE, '{{R "db" {}\n=>}}'], ids=["replaced", "destroyed"])
def test_a_new_dependent_makes_the_plan_stale(terraform, folder, backend, text):
    with_receipts(terraform, text)
    run(terraform, "plan -changed -allow-removed -out=saved")
    _colleague_applies(folder, backend, text + APP, "T.app")
    versions = backend.versions()
    assert "new dependents: terraform_data.app;" in run(terraform, "apply saved", 1).err
    # The lock has the same check, for a dependent that appears after that of kl.
    assert "Saved plan is stale" in terraform.attempt("apply", "saved").err
    assert backend.versions() == versions


@pytest.mark.costly
def test_an_edit_of_a_known_dependent_does_not(terraform, folder, backend):
    with_receipts(terraform, DATABASE)
    run(terraform, "plan -target=T.db -allow-incomplete -out=saved")
    _colleague_applies(folder, backend, DATABASE.replace("OLD", "edited"), "T.old")
    assert "1 added, 0 changed, 1 destroyed" in run(terraform, "apply saved").out
