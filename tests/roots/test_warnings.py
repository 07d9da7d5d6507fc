"""Every warning deserves attention, and a summary shows it first."""

import shutil
import subprocess

import pytest

from pyengine.client.notices import Callout, RoutineNotice, as_warning
from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.planning.reporting.summary import code
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.reviewing.report import as_markdown

COMMIT = "git add -A; git -c user.name=t -c user.email=t@example.com commit -qm"


def shell(directory, script):
    subprocess.run(["/bin/sh", "-ec", script], cwd=directory, check=True, capture_output=True)


def summary_of(notices, callouts=()):
    changes = [ChangeRecord("terraform_data.a", ("create",))]
    outcomes = {
        "app": RootOutcome(Status.CHANGED, "1 to create", changes=changes, notices=notices),
        "dns": RootOutcome(Status.UNCHANGED),
    }
    return as_markdown("plan", outcomes, ["a note", RoutineNotice("some advice")], callouts)


def test_a_summary_sets_warnings_apart():
    text = summary_of(["a remark", as_warning("a danger")])
    assert text.startswith("### Plan: 1 to add; 1 warning\n")
    assert text.index("> - `app`: a danger") < text.index("| `app` | changes, **1 warning** |")
    assert text.count("a danger") == 1
    assert "- a remark" in text
    assert "some advice" not in text


def test_other_callouts_precede_the_warnings():
    text = summary_of([as_warning("a danger")], [Callout("violation", [("dns", "a rule")])])
    assert text.index("a rule") < text.index("a danger")
    assert "| `dns` | unchanged, **1 violation** |" in text


def test_many_warnings_fit_into_a_comment():
    assert len(summary_of([as_warning("x" * 999)] * 999).encode()) < 32_000


@pytest.mark.parametrize("word", ["@team", "#1", "!1", "GH-1", "<b>", "[a](b)", "WWW.example.com"])
def test_a_warning_stays_text(word):
    assert f"> - `app`: see `{word}` /merge\n" in summary_of([as_warning(f"see {word}\n/merge")])


def test_backticks_do_not_lengthen_a_fence_without_limit():
    assert code("`" * 100 + " @team").count("`") == 2


@pytest.fixture
def committed(repository):
    repository.write(".gitignore", ".terraform")
    repository.root("a", 'R "db" { input = 1 }')
    repository.root("b", 'R "other" {}')
    shell(repository.top, f"git init -qb main; {COMMIT} first")
    repository.apply()
    return repository


@pytest.mark.costly
def test_a_squash_merge_ends_the_warning_of_a_revert(committed):
    committed.edit("a/main.tf", "1", "2")
    shell(committed.top, f"git checkout -qb hotfix; {COMMIT} hotfix")
    committed.apply("-only a")
    shell(committed.top, "git checkout -q main")
    assert "may revert" in committed.plan("-only a").err
    committed.edit("a/main.tf", "1", "2")
    shell(committed.top, f"{COMMIT} squashed")
    committed.edit("a/main.tf", "2", "3")
    assert "may revert" not in committed.plan("-only a").err


@pytest.mark.costly
def test_an_empty_plan_settles_a_move_only_after_the_merge(committed, service):
    source, target = (f"{committed.prefix}/{name}" for name in "ab")
    client, address = committed.client(KL_STATE_URL=committed.url), "terraform_data.db"
    client("state", "mv", address, address, "-state", source, "-to-state", target)
    for step in ("mv a/main.tf b/db.tf", f"git checkout -qb move; {COMMIT} move"):
        shell(committed.top, step)
        committed.plan()
        assert service.call("pending_moves", state=source)
        assert service.call("pending_moves", state=target)
    shell(committed.top, "git checkout -q main; git merge -q move")
    committed.kl_in("a", "plan")
    assert service.call("pending_moves", state=source) == []
    committed.plan()
    assert service.call("pending_moves", state=target) == []


@pytest.mark.costly
def test_only_readers_and_states_outside_the_run_are_named(repository):
    repository.root("db", 'output "host" { value = 1 }\noutput "port" { value = 1 }')
    repository.root("app", 'READ(db)\nR "a" { input = [O.db.host, O.db.port] }')
    repository.root("idle", "READ(db)")
    repository.kl("apply -recursive -auto-approve")
    repository.root("db", 'output "endpoint" { value = 1 }\noutput "port" { value = 2 }')
    repository.edit("app/main.tf", "host", "endpoint")
    assert "reads the" not in repository.plan().out

    for name in ("app", "idle"):
        shutil.rmtree(repository.top / name)
    done = repository.plan()
    assert f"warning: state {repository.prefix}/app reads the removed output host" in done.err
    assert f"run: kl delete {repository.prefix}/app" in done.err
    assert "idle" not in done.err
    below = repository.kl(f"-chdir={repository.top}/db plan -recursive -list")
    assert "no root module" not in below.err


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_triggered_replacement_names_its_cause_and_is_rerun_quietly(repository):
    lifecycle = "lifecycle {\nreplace_triggered_by = [T.trigger]\ncreate_before_destroy = true\n}"
    fails = 'provisioner "local-exec" { command = "test ! -e ../broken" }'
    repository.root("a", f'R "trigger" {{ input = 1 }}\nR "db" {{\n{lifecycle}\n{fails}\n}}')
    repository.apply()
    repository.edit("a/main.tf", "1", "2")
    repository.plan("-out review.json -summary plan.md")
    assert "forced by `replace_triggered_by`" in (repository.top / "plan.md").read_text()
    repository.write("broken", "")
    repository.kl("apply -recursive review.json", 1)
    (repository.top / "broken").unlink()
    done = repository.kl("apply -recursive review.json")
    assert "the search for their users is incomplete" not in done.out + done.err
