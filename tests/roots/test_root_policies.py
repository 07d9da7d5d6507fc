"""kl plan and kl apply run the stored policies."""

import json
from dataclasses import replace

import pytest

from tests.support.modules.terraform import programs
from tests.support.processes.forking import KL
from tests.support.states.policies import stored

pytestmark = pytest.mark.variant

# The input of a terraform_data stands for a name in the cloud.
UNIQUE = """
    select state_name, address, format('the name %s is taken', name) as message
    from (
        select state_name, address, name, count(*) over (partition by name) as copies
        from (
            select state_name, address, attributes #>> '{input,value}' as name
            from planned_resources where starts_with(state_name, 'PREFIX/')
        ) as named
    ) as counted
    where copies > 1 and name is not null
"""
ORDERS = 'R "queue" { input = "orders" }'


@pytest.fixture
def unique(repository, service):
    with stored(service, "unique", UNIQUE.replace("PREFIX", repository.prefix)):
        yield


def recorded(service, repository, root):
    query = "select result, overrides from kl.apply_runs where state_name = %(state)s"
    return service.rows(f"{query} order by started_at", state=f"{repository.prefix}/{root}")


@pytest.mark.opentofu
@pytest.mark.usefixtures("unique")
def test_two_new_roots_are_checked_together(repository, tmp_path):
    repository.root("a", ORDERS)
    repository.root("b", ORDERS)
    done = repository.plan(f"-summary={tmp_path}/plan.md", code=1)
    assert f"terraform_data.queue in {repository.prefix}/b: the name orders is taken" in done.err
    assert "2 policy violations" in (tmp_path / "plan.md").read_text().splitlines()[0]
    assert repository.apply("-jobs=2", code=1).results == {"a": "applied", "b": "stopped"}


@pytest.mark.costly
@pytest.mark.usefixtures("unique")
def test_an_override_is_recorded_in_the_review_and_the_run(repository, service, tmp_path):
    repository.root("a", ORDERS)
    repository.root("b", ORDERS)
    review = tmp_path / "review.json"
    assert "matches no policy" in repository.plan("-ignore-policy=uniq", code=1).err
    repository.plan(f"-ignore-policy=unique -out={review}")
    assert json.loads(review.read_text())["ignored_policies"] == ["unique"]
    assert "orders" not in review.read_text()
    repository.kl(f"apply -recursive {review}")
    assert recorded(service, repository, "b") == [("applied", ["-ignore-policy unique"])]
    # The violation now exists, and blocks neither an edit nor a move.
    move = "moved {\nfrom = T.queue\nto = T.renamed\n}"
    repository.root("b", f'{ORDERS.replace("queue", "renamed")}\n{move}\nR "other" {{}}')
    assert repository.apply().results == {"b": "applied"}


@pytest.mark.costly
@pytest.mark.usefixtures("unique")
def test_an_object_can_move_to_a_root_that_is_applied_first(repository, tmp_path):
    repository.write(".kl.toml", '[[root]]\ndirectory = "b"\nafter = ["a"]')
    repository.root("a", 'R "idle" {}')
    repository.root("b", ORDERS)
    repository.apply()
    repository.root("a", f'R "idle" {{}}\n{ORDERS}')
    repository.root("b", "removed {\nfrom = T.queue\nlifecycle { destroy = false }\n}")
    review = tmp_path / "review.json"
    repository.plan(f"-out={review}")
    assert repository.kl(f"apply -recursive -only=a {review}", 1).results == {"a": "stopped"}
    done = repository.kl(f"apply -recursive -jobs=2 {review}")
    assert "one root module at a time" not in done.err
    assert done.results == {"a": "applied", "b": "applied"}


@pytest.mark.costly
@pytest.mark.usefixtures("unique")
def test_a_value_that_the_preview_lacks_is_checked_in_the_apply(repository, tmp_path):
    repository.root("a", f'{ORDERS}\noutput "name" {{ value = T.queue.output }}')
    repository.root("b", 'READ(a)\nR "queue" { input = O.a.name }')
    review = tmp_path / "review.json"
    assert "(unknown)" in repository.plan(f"-out={review} -summary={tmp_path}/plan.md").err
    assert "1 unchecked value" in (tmp_path / "plan.md").read_text().splitlines()[0]
    done = repository.kl(f"apply -recursive -jobs=2 {review}", 1)
    assert "one root module at a time" in done.err
    assert done.results == {"a": "applied", "b": "stopped"}


@pytest.mark.slow
def test_a_policy_sees_no_planned_secret_of_an_upstream_root(repository, service, tmp_path):
    secret = "planted-secret-4711"
    value = f'{{ key = "{secret}", id = T.a.id }}'
    repository.root("a", f'R "a" {{}}\noutput "o" {{\nvalue = {value}\nsensitive = true\n}}')
    repository.root("b", 'READ(a)\nR "a" { input = "x-${O.a.o.key}" }')
    echo = "select state_name, address, attributes::text as message from planned_changes"
    with stored(service, "echo", echo, advisory=True):
        done = repository.plan(f"-summary={tmp_path}/plan.md")
    summary = (tmp_path / "plan.md").read_text()
    assert "2 advisory policy violations" in summary
    assert secret not in summary + done.out + done.err


@pytest.mark.costly
@pytest.mark.usefixtures("unique")
def test_every_way_to_apply_one_root_is_checked(repository, service):
    repository.root("a", ORDERS)
    repository.settle()
    repository.write("a/copy.tf", ORDERS.replace("queue", "copy"))
    repository.plain("a", "plan", "-out=foreign")
    planned = repository.kl_in("a", "plan -f copy.tf -ignore-policy=unique -out=saved")
    assert "apply -ignore-policy=unique saved" in planned.err
    client = replace(repository.client(), program=(KL, f"-chdir={repository.top / 'a'}"))
    for line in ("apply", "apply -changed -auto-approve", "apply foreign", "apply saved"):
        done = client.attempt(*line.split())
        assert done.exit_code == 1, line
        assert "the name orders is taken" in done.err, line
        assert recorded(service, repository, "a")[-1] == ("stopped", []), line
    assert client.attempt("plan", "-out=foreign").exit_code == 1
    assert not (repository.top / "a/foreign").exists()
    assert "1 added" in client("apply", "-ignore-policy=unique", "saved")


@pytest.mark.slow
def test_without_policies_no_plan_is_shown_as_json(repository):
    repository.root("a", ORDERS)
    assert repository.apply().runs == {"a": ["init", "plan", "apply"]}


@pytest.mark.slow
@pytest.mark.skipif("tofu" not in programs(), reason="tofu is not on PATH")
@pytest.mark.usefixtures("unique")
@pytest.mark.parametrize("repository", ["tofu"], indirect=True)
def test_the_plan_of_an_encrypted_state_never_reaches_the_server(repository):
    encryption = """
        key_provider "pbkdf2" "k" { passphrase = "a made-up long passphrase" }
        method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
        state { method = method.aes_gcm.m }
    """
    repository.root("a", f"{ORDERS}\n{ORDERS.replace('queue', 'copy')}")
    done = repository.plan(code=1, TF_ENCRYPTION=encryption)
    assert f"could not run: it cannot read the plan of {repository.prefix}/a" in done.err


# Its name is unknown until the apply.
LATE_COPY = 'R "copy" { input = timestamp() == "" ? "" : "orders" }'
ADDED = "the apply has added a violation of policy unique: terraform_data.copy"


@pytest.fixture
def unique_once_known(repository, service):
    """Store a policy that skips unknown names, so that it lets the apply of LATE_COPY start."""
    policy = UNIQUE.replace("'PREFIX/')", "'PREFIX/') and not 'input' = any (unknown_paths)")
    with stored(service, "unique", policy.replace("PREFIX", repository.prefix)):
        yield


@pytest.mark.costly
@pytest.mark.usefixtures("unique_once_known")
def test_the_summary_of_an_apply_names_the_violations_that_it_added(repository, tmp_path):
    repository.root("a", f"{ORDERS}\n{LATE_COPY}")
    done = repository.apply(f"-summary={tmp_path}/apply.md")
    assert done.results == {"a": "applied"}
    assert (tmp_path / "apply.md").read_text().replace("\\", "").count(ADDED) == 1


@pytest.mark.costly
@pytest.mark.usefixtures("unique_once_known")
@pytest.mark.parametrize("line", ["apply saved", "apply -f copy.tf -auto-approve"])
def test_a_failed_apply_names_the_violations_that_it_added(repository, line):
    repository.root("a", ORDERS)
    repository.apply()
    failing = 'R "z" {\ndepends_on = [T.copy]\nprovisioner "local-exec" { command = "false" }\n}'
    repository.write("a/copy.tf", f"{LATE_COPY}\n{failing}")
    repository.plain("a", "plan", "-out=saved")
    client = replace(repository.client(), program=(KL, f"-chdir={repository.top / 'a'}"))
    done = client.attempt(*line.split())
    assert done.exit_code == 1
    assert ADDED in done.err
