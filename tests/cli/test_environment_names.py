"""Commands name a state of another environment so that the name leads back to that state."""

import csv
import json
import shlex

import pytest

from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import lock_info, resource, state
from tests.support.states.findings import Team, aws
from tests.support.states.old_states import block

pytestmark = pytest.mark.variant


@pytest.fixture
def twin(newest_cluster, kl, monkeypatch):  # noqa: ARG001 - it clears the variables first
    """A drifted state in a second environment, whose namesake in the default one has no drift."""
    with newest_cluster.clone() as database, running_server(database) as server:
        monkeypatch.setenv("KL_DATABASE_URL", database.conninfo())
        lab = server.call("create_environment", workspace="default", name="lab")
        for name in ("twin", f"{lab}/twin"):
            team = Team(server.backend(name))
            team.apply(aws("aws_instance.web", instance_type="small"))
        team.refresh(aws("aws_instance.web", instance_type="large"))
        yield team.backend


def test_each_list_has_the_name_that_commands_accept(kl, twin):
    assert twin.name in kl("drift").lines[-1].split()
    assert kl("drift", "-format=csv").lines[-1].startswith(f"{twin.name},")
    (row,) = json.loads(kl("drift", "-json").out)
    assert (row["state"], row["state_name"]) == (twin.name, "twin")
    for command in (["list"], ["find", "web"]):
        assert twin.name in kl(*command).out.decode().split(), command

    (advice,) = [line for line in kl("drift").err.splitlines() if "to accept" in line]
    accepted = kl(*shlex.split(advice.partition(": kl ")[2]))
    assert accepted.lines == [f"{twin.name}: accepted 1 change"]

    twin.lock(lock_info("forgotten")).raise_for_status()
    age = "update kl_internal.reservations set created_at = now() - interval '2 days' returning 1"
    twin.server.rows(age)
    checks = twin.server.rows("select message, command from kl.health_checks()")
    (message,) = [text for text, command in checks if command == f"kl unlock {twin.name} forgotten"]
    assert twin.name in message.split()


def test_a_past_inventory_names_the_environment_of_a_deleted_state(twin):
    twin.delete().raise_for_status()
    twin.server.rows(
        "update kl_internal.state_versions set created_at = created_at - interval '3 days'"
        " returning 1"
    )
    twin.server.rows("select kl_internal.drop_cache(id) from kl_internal.states")
    [(yesterday,)] = twin.server.rows("select (now() at time zone 'UTC')::date - 1")
    page = twin.server.client.get(f"/ui/inventory?at={yesterday}").text
    assert f'{twin.name} <span class="q">deleted' in page
    assert exported_names(twin, f"&at={yesterday}") == {"twin", twin.name}


def exported_names(twin, arguments=""):
    exported = twin.server.client.get(f"/ui/inventory?format=csv{arguments}")
    return {row["short_name"] for row in csv.DictReader(exported.text.splitlines())}


def test_the_csv_file_and_a_warning_name_the_environment(twin):
    assert exported_names(twin) == {"twin", twin.name}

    for serial, word in enumerate(("k7Qx9Lm2Vb8Rt4Zp6Hn3", "sunshine"), start=9000):
        job = block("acme_job", {"id": "j", "env": [{"SEED": word}]})
        twin.post(state(serial, job)).raise_for_status()
    query = "select from resource_history where attributes #>> '{env,0,SEED}' = 'x'"
    warnings = twin.server.client.post("/v1/query", json={"sql": query}).json()["warnings"]
    assert f"past values of env.SEED in {twin.name};" in str(warnings)


def test_a_token_without_a_person_is_the_author(newest_cluster, kl, monkeypatch):
    with (
        newest_cluster.clone() as database,
        running_server(database, KL_AUTH="database") as server,
    ):
        monkeypatch.setenv("KL_DATABASE_URL", database.conninfo())
        guarded, written = Guarded(server), resource("a", type="queue")
        token = guarded.token("state:read", "state:write", name="deployer")
        assert guarded.request(token, "POST", "/v1/states/shop", json=state(1, written)).is_success
        for command in ("list", "status shop", "history shop", "state show queue.a -state shop"):
            shown = kl(*command.split()).out.decode()
            assert "deployer" in shown, command
            assert "token:" not in shown, command
