"""A plain kl apply is a row of kl.apply_runs, too."""

import pytest

from tests.support.modules.scoped_plans import commit, run, write_version

pytestmark = pytest.mark.variant

FAILS_ONCE = 'R "a" {\nprovisioner "local-exec" { command = "exit {{3=>0}}" }\n}'


def test_a_failure_shows_until_an_apply_succeeds(terraform, backend):
    write_version(terraform, FAILS_ONCE, 1)
    head = commit(terraform)
    run(terraform, "apply -auto-approve", 1)
    write_version(terraform, FAILS_ONCE, 2)
    run(terraform, "apply -input=false", 1)  # it is not approved
    assert "exited with status 1" in run(terraform, "status").out
    run(terraform, "apply -auto-approve")
    assert "failed" not in run(terraform, "status").out
    assert backend.rows(
        "select status from kl.apply_runs where state_name = %(name)s order by started_at"
    ) == [("failed",), ("aborted",), ("committed",)]
    assert backend.rows(
        "select distinct git_commit from kl.resource_changes where state_name = %(name)s"
    ) == [(head,)]
