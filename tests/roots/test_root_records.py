"""What an apply leaves in kl.apply_runs and posts to KL_WEBHOOK."""

import pytest

from tests.support.network.chat import running_chat

pytestmark = pytest.mark.slow

JOB = "https://ci.example.com/jobs/7"
FAILS = 'provisioner "local-exec" { command = "echo treetop-secret; exit 3" }'


@pytest.fixture
def chat():
    with running_chat() as started:
        yield started


def recorded(backend, columns):
    return backend.rows(
        f"select {columns} from kl.apply_runs where starts_with(state_name, %(name)s || '/')"
        " order by root, started_at"
    )


def initialized(repository, text):
    """Make the top directory the only root module."""
    repository.root(".", text, repository.address("only"))
    repository.plain(".", "init")


def kl(repository, line, code=0, **variables):
    done = repository.client(**variables).attempt(*line.split())
    assert done.exit_code == code, done.out + done.err
    return done


@pytest.mark.variant
def test_a_failed_run_is_recorded_and_announced(repository, backend, chat):
    repository.root("db", f'R "a" {{\nfor_each = toset(["x"])\n{FAILS}\n}}')
    repository.root("app", "READ(db)")
    repository.root("dns", 'R "a" {}')
    url, texts = chat
    done = repository.apply("-ignore-other-states", 1, CI_JOB_URL=JOB, KL_WEBHOOK=url)

    assert dict(recorded(backend, "root, result")) == done.results
    assert len(set(recorded(backend, "invocation_id"))) == 1
    assert (
        recorded(backend, "job_url, reviewed, overrides")
        == [(JOB, False, ["-ignore-other-states"])] * 3
    )
    assert dict(recorded(backend, "root, failed_addresses"))["db"] == ['terraform_data.a["x"]']
    assert dict(recorded(backend, "root, error_summary"))["app"] == "db failed"
    assert "treetop" not in str(recorded(backend, "*")) + str(texts)
    ((headline, cause, *rest),) = map(str.splitlines, texts)
    assert headline == "kl apply failed"
    assert "at terraform_data.a" in cause
    assert rest == ["Not run: app", f"Job: {JOB}"]


@pytest.mark.costly
def test_stopped_roots_have_the_reasons_of_the_table(repository, backend, chat):
    repository.root("edited", 'R "a" { input = 1 }')
    repository.root("grown", 'variable "n" { default = 1 }\nR "a" { count = var.n }')
    repository.plan("-out review.json")
    repository.edit("edited/main.tf", "1", "2")
    url, texts = chat
    done = repository.kl("apply -recursive review.json", 1, TF_VAR_n="2", KL_WEBHOOK=url)

    assert recorded(backend, "result, reviewed") == [("stopped", True)] * 2
    assert recorded(backend, "result, error_summary") == [done.table["edited"], done.table["grown"]]
    assert texts[0].startswith("kl apply was stopped\n")


@pytest.mark.costly
def test_a_skipped_root_has_no_row_and_a_success_no_message(repository, backend, chat):
    repository.root("a", 'R "a" {}')
    url, texts = chat
    for _ in range(3):
        repository.apply(KL_WEBHOOK=url)
    assert recorded(backend, "result") == [("applied",), ("unchanged",)]
    assert texts == []


def test_a_key_from_another_state_is_masked(repository, backend):
    repository.root("vault", 'output "key" {\nvalue = "treetop-secret"\nsensitive = true\n}')
    repository.root("app", f'READ(vault)\nR "a" {{\nfor_each = toset([O.vault.key])\n{FAILS}\n}}')
    repository.apply(code=1)
    assert "treetop" not in str(recorded(backend, "*"))
    assert dict(recorded(backend, "root, failed_addresses"))["app"][0].startswith(
        "terraform_data.a"
    )


@pytest.mark.costly
@pytest.mark.parametrize("scope", ["", "-f main.tf"])
def test_a_stale_plan_is_stopped_and_no_failed_apply(repository, backend, chat, scope):
    initialized(repository, 'R "a" {}')
    kl(repository, f"plan {scope} -out saved")
    repository.plain(".", "apply", "-auto-approve")
    url, texts = chat
    kl(repository, "apply saved", 1, KL_WEBHOOK=url)

    assert recorded(backend, "status, result") == [("aborted", "stopped")]
    assert "failed" not in kl(repository, "status").out.replace(backend.name, "")
    assert "the saved plan was stale" in texts[0]


@pytest.mark.parametrize("style", ["", "-json"])
def test_a_saved_plan_records_its_failed_address(repository, backend, style):
    initialized(repository, f'R "a" {{\n{FAILS}\n}}\nR "b" {{}}')
    kl(repository, "plan -out saved")
    kl(repository, f"apply {style} saved", 1)
    assert recorded(backend, "result, failed_addresses") == [("failed", ["terraform_data.a"])]


def test_an_attended_failure_is_recorded_but_not_announced(repository, backend, chat):
    initialized(repository, 'R "a" { input = file("missing") }')
    url, texts = chat
    kl(repository, "apply", 1, KL_WEBHOOK=url)
    assert recorded(backend, "error_summary") == [("the plan failed at terraform_data.a",)]
    assert texts == []


def test_an_unreadable_review_file_is_announced(repository, chat):
    repository.write("review.json", "{")
    url, texts = chat
    repository.kl("apply -recursive review.json", 1, KL_WEBHOOK=url)
    assert texts[0].startswith("kl apply failed; the log of this job says why")


@pytest.mark.costly
def test_a_root_whose_plan_became_stale_is_stopped(repository, backend):
    repository.root("a", 'R "a" { input = 1 }')
    repository.apply()
    repository.edit("a/main.tf", "1", "2")
    program = " ".join(repository.terraform.program)
    wrapper = repository.terraform.folder / "racing-terraform"
    wrapper.write_text(
        f'#!/bin/sh\n[ $1 = apply ] && {program} taint terraform_data.a\nexec {program} "$@"\n'
    )
    wrapper.chmod(0o755)
    done = kl(repository, "apply -recursive -auto-approve", 1, KL_IAC_BIN=str(wrapper))
    assert "stopped  the state changed after the plan" in done.out
    assert recorded(backend, "result") == [("applied",), ("stopped",)]


@pytest.mark.costly
def test_a_failed_destruction_records_its_address(repository, backend):
    fails = 'provisioner "local-exec" {\nwhen = destroy\ncommand = "exit 3"\n}'
    initialized(repository, f'R "a" {{\n{fails}\n}}\nR "b" {{}}')
    repository.plain(".", "apply", "-auto-approve")
    done = kl(repository, "apply -destroy -auto-approve", 1)
    assert "terraform_data.b: Destruction complete" in done.out
    assert recorded(backend, "failed_addresses") == [(["terraform_data.a"],)]


@pytest.mark.costly
@pytest.mark.opentofu
def test_prevent_destroy_names_its_address(repository, service):
    repository.root("app", 'R "a" {\ntriggers_replace = 1\nlifecycle { prevent_destroy = true }\n}')
    repository.apply()
    repository.edit("app/main.tf", "= 1", "= 2")
    repository.apply(code=1)
    query = "select unnest(failed_addresses) from kl.apply_runs where state_name = %(state)s"
    assert service.rows(query, state=f"{repository.prefix}/app") == [("terraform_data.a",)]


@pytest.mark.costly
def test_a_refused_removal_is_stopped_and_no_failed_apply(repository, service):
    repository.root("app", 'R "a" {}\nR "b" {}')
    repository.apply()
    repository.root("app", 'R "a" {}')
    assert repository.apply(code=1).results == {"app": "stopped"}
    query = "select from kl.failed_applies where state_name = %(state)s"
    assert not service.rows(query, state=f"{repository.prefix}/app")
