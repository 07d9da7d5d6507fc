"""Plans and applies beside a run that has not finished."""

import os
import re
import shutil
from contextlib import contextmanager
from dataclasses import replace

import pytest

from tests.support.processes.forking import KL
from tests.support.processes.waiting import wait_for
from tests.support.states.documents import lock_info

pytestmark = pytest.mark.slow

APPLY = ("apply", "-changed", "-auto-approve")
LOCK = "0a9d7c9e-1111-2222-3333-444444444444"
TEXT = """
variable "web" { default = 1 }
variable "db" { default = 1 }
R "web" {
  triggers_replace = var.web
  provisioner "local-exec" { command = "if [ -p go ]; then touch begun; cat go; fi" }
}
R "db" { input = var.db }
output "both" { value = [T.web.triggers_replace, T.db.input] }
"""


@pytest.fixture
def app(repository):
    """Return kl in a root that is applied."""
    repository.root("app", TEXT)
    repository.apply()
    return replace(repository.client(), program=(KL, f"-chdir={repository.top / 'app'}"))


@contextmanager
def colleague_applying(repository, *scope):
    """Let another checkout change `web`. Yield a function that lets that apply finish."""
    checkout = shutil.copytree(repository.top / "app", repository.top.parent / "colleague")
    os.mkfifo(checkout / "go")
    colleague = replace(repository.client(), program=(KL, f"-chdir={checkout}"))
    with colleague.running("apply", "-auto-approve", "-var=web=2", *scope) as running:
        wait_for((checkout / "begun").exists)

        def finish():
            (checkout / "go").write_text("")
            assert running.finish().exit_code == 0

        yield finish


def apply_after_waiting(repository, app, *flags):
    with (
        colleague_applying(repository) as finish,
        app.running(*APPLY, "-lock-timeout=5m", *flags) as waiting,
    ):
        state = f"{repository.prefix}/app"
        wait_for(lambda: "keeps its queue position" in app("status", state))
        finish()
        return waiting.finish()


def values(repository):
    return re.findall(r"\d", repository.plain("app", "output", "-json", "both"))


@pytest.mark.parametrize("flags", [(), pytest.param(("-recursive",), marks=pytest.mark.costly)])
def test_a_waiting_apply_does_not_undo_the_one_before_it(repository, app, flags):
    done = apply_after_waiting(repository, app, "-var=db=2", *flags)
    assert done.exit_code == 1, done.out
    assert "changed terraform_data.web in a run that ended after this one began" in done.out
    assert values(repository) == ["2", "1"]


@pytest.mark.costly
def test_an_unrelated_apply_and_a_shared_output_stop_nothing(repository, app):
    done = apply_after_waiting(repository, app, "-var=db=2", "-var=web=2")
    assert done.exit_code == 0, done.out
    assert values(repository) == ["2", "2"]
    app(*APPLY)  # a later command may go back
    assert values(repository) == ["1", "1"]


@pytest.mark.costly
def test_a_scoped_lock_is_named_with_its_run(repository, app):
    with colleague_applying(repository, "-target=terraform_data.web") as finish:
        planned = app.attempt("plan", "-target=terraform_data.db", "-summary", "plan.md")
        refused = app.attempt("apply", "-auto-approve")
        finish()
    assert re.search(r"warning: run \S+ of \S+ began .* has not finished", planned.err)
    assert "has not finished" in (repository.top / "app/plan.md").read_text()
    assert "Wait for that run" in refused.err
    assert "kl unlock" not in planned.err + refused.err


@pytest.mark.costly
def test_the_lock_of_a_killed_run(repository, app, backend):
    repository.plan()
    state = f"{repository.prefix}/app"
    backend.server.call("lock_state", state=state, lock_info=lock_info(LOCK))
    command = f"kl unlock {state} {LOCK}"
    backend.server.rows(
        "update kl_internal.reservations set created_at = created_at - interval '11 min'"
        " where state_id = %(state_id)s returning 1",
        state_id=backend.server.call("state_id", state=state),
    )

    skipped = repository.plan("-summary ../plan.md")
    assert not skipped.planned
    assert command in skipped.err
    assert LOCK in (repository.top.parent / "plan.md").read_text()

    _, detail = repository.apply("-var=db=2 -lock-timeout=1ms", 1).table["app"]
    assert detail.endswith(command)
    assert "-lock-timeout" not in detail

    app(*command.split()[1:])
    assert "has not finished" not in repository.plan().err
