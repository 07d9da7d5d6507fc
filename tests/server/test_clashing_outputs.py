"""A slice writes an output whose name belongs to another slice."""

import pytest

from tests.support.servers.placing import move_environment, run_kld
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, output, remote_state, resource, state

VPC = resource("vpc", module="module.network")
CLASH = {"output": "vpc", "slice": "network", "owner": "rest"}


@pytest.fixture
def network(backend):
    backend.post(
        state(1, resource("a"), VPC, outputs={"vpc": output("of rest")})
    ).raise_for_status()
    yield backend.slice("network", "module.network")
    backend.delete()  # other tests run kld doctor on this database


def save(part, **outputs):
    document = part.get().json()
    response = part.post(document | {"serial": document["serial"] + 1, "outputs": outputs})
    return response.json()["outcome"]


def values(part):
    """Return the outputs of an export, which must be those of kl output too."""
    found = part.server.call("stored_outputs", state=part.name, slice=part.slice_name)
    stored = {name: body["value"] for name, body in part.get("current").json()["outputs"].items()}
    assert stored == {name: body["value"] for name, body in found.items()}
    return stored


def clashes(backend):
    return backend.server.call("state_status", state=backend.name)["output_clashes"]


@pytest.mark.variant
@pytest.mark.parametrize("value", ["of network", "of rest", "a\0b"])
def test_each_side_reads_its_own_value(backend, network, value):
    assert [save(network, vpc=output(value)) for _ in range(2)] == ["written", "unchanged"]
    assert values(network) == {"vpc": value}
    assert values(backend) == values(backend.slice("rest")) == {"vpc": "of rest"}
    save(backend.slice("rest"), vpc=output("changed"))
    assert (values(network), clashes(backend)) == ({"vpc": value}, [CLASH])


def test_a_stale_writer_cannot_replace_the_value(network):
    stale = network.get().json()
    save(network, vpc=output("first"))
    stale |= {"serial": stale["serial"] + 1, "outputs": {"vpc": output("second")}}
    assert network.post(stale).status_code == 409


def test_a_query_of_the_outputs_is_incomplete_during_a_clash(backend, network):
    def ask(view):
        sql = f"select name from {view} where state_name = '{backend.name}' order by 1"
        return backend.server.client.post("/v1/query", json={"sql": sql}).json()

    save(network, vpc=output("of network"))
    assert ask("outputs")["incomplete"]
    assert "output_clashes" in ask("outputs")["warnings"][0]
    assert ask("output_clashes")["rows"] == [["vpc"]]
    assert "warnings" not in ask("output_clashes")

    save(network, vpc_id=output("of network"))
    assert ask("outputs")["rows"] == [["vpc"], ["vpc_id"]]
    assert "warnings" not in ask("outputs")


@pytest.mark.variant
def test_a_query_fails_only_for_a_value_that_it_lacks(backend, network):
    def ask(condition="true"):
        sql = f"select name, value from outputs where state_name = '{backend.name}' and {condition}"
        result = backend.server.client.post("/v1/query", json={"sql": sql}).json()
        return "incomplete" if result.get("incomplete") else result["rows"]

    save(network, vpc=output("of rest"))
    assert ask() == [["vpc", "of rest"]]
    save(backend.slice("rest"))  # the output has moved
    assert ask() == [["vpc", "of rest"]]

    save(backend.slice("rest"), zone=output("north"))
    save(network, vpc=output("of rest"), zone=output("south"))
    assert ask() == "incomplete"
    assert ask("name = 'vpc'") == [["vpc", "of rest"]]
    save(backend.slice("rest"))
    assert ask() == "incomplete"


@pytest.mark.variant
def test_a_moved_output_stays_masked(backend, network):
    secret = output("treetop", sensitive=True)
    save(backend.slice("rest"), login=secret)
    save(network, login=secret)
    save(backend.slice("rest"))
    query = "select name, value from kl.outputs where state_name = %(name)s"
    assert backend.rows(query) == [("login", "(sensitive value)")]


@pytest.mark.costly
def test_queries_see_the_outputs_of_slices_in_another_database(database):
    run_kld(database, "workspace", "create", "acme")
    far = run_kld(database, "environment", "create", "acme", "far").strip()
    secret = output("treetop", sensitive=True)
    with database.cluster.empty_database() as other:
        with running_server(database) as server:
            backend = server.backend(f"{far}/shop")
            outputs = {"login": secret, "zone": output("north")}
            backend.post(state(1, resource("a"), VPC, outputs=outputs)).raise_for_status()
            save(backend.slice("network", "module.network"), login=secret, zone=output("south"))
            save(backend.slice("rest"), zone=output("north"))
        move_environment(database, "acme/far", other)

        with running_server(database) as server:
            moved, disputed, mistyped = (
                server.client.post(
                    "/v1/query", json={"sql": f"select value from outputs where name = '{name}'"}
                ).json()
                for name in ("login", "zone", "zones")
            )
    assert moved["rows"] == [["(sensitive value)"]]
    assert "warnings" not in moved
    assert "output_clashes" in disputed["warnings"][0]
    assert "the nearest name is zone" in mistyped["warnings"][0]


def test_renaming_the_output_ends_the_clash(backend, network):
    save(network, vpc=output("of network"))
    save(network, vpc_id=output("of network"))
    assert (values(network), clashes(backend)) == ({"vpc_id": "of network"}, [])
    assert values(backend) == {"vpc": "of rest", "vpc_id": "of network"}


def test_the_outputs_of_the_whole_state_are_refused_while_values_differ(backend, network):
    def read(**params):
        return backend.server.client.get(f"/v1/outputs/{backend.name}", params=params)

    save(network, vpc=output("of network"), zone=output("a"))
    assert read().status_code == 400
    assert "different values for the output vpc" in read().json()["message"]
    assert read(output="zone").json() == "a"
    assert read(slice="network").json()["vpc"]["value"] == "of network"

    save(network, vpc=output("of rest"))
    assert read().json()["vpc"]["value"] == "of rest"


def test_an_output_that_moves_to_a_slice_is_never_missing(backend, network):
    save(network, vpc=output("of rest"))
    assert values(backend) == {"vpc": "of rest"}
    save(backend.slice("rest"))
    assert values(backend) == {"vpc": "of rest"}
    assert values(backend.slice("rest")) == {}
    assert backend.server.call("read_outputs", state=backend.name, output="vpc") == "of rest"


@pytest.mark.variant
def test_the_next_save_takes_a_name_that_its_owner_gave_up(backend, network):
    save(network, vpc=output("of network"))
    save(backend.slice("rest"))
    assert (values(network), clashes(backend)) == ({"vpc": "of network"}, [])
    save(network, vpc=output("of network"))
    assert values(backend) == values(network) == {"vpc": "of network"}


@pytest.mark.variant
@pytest.mark.parametrize("is_wanted", [True, False])
def test_a_slice_with_the_only_copy_of_an_output_is_not_deleted(backend, network, is_wanted):
    def delete():
        arguments = {"state": backend.name, "slice": "network"}
        return backend.server.client.post("/v1/call/delete_slice", json=arguments)

    save(network, vpc=output("of rest"))
    save(backend.slice("rest"))
    assert "would lose outputs that have moved to it (vpc)" in delete().json()["message"]
    assert values(backend) == values(network) == {"vpc": "of rest"}

    if is_wanted:
        save(backend.slice("rest"), vpc=output("of rest"))
    else:
        save(network)
    delete().raise_for_status()
    assert values(backend) == ({"vpc": "of rest"} if is_wanted else {})


@pytest.mark.variant
def test_rest_can_clash_and_outlive_the_owner(backend, network):
    rest = backend.slice("rest")
    save(network, own=output("of network"))
    save(rest, own=output("of rest"))
    assert clashes(backend) == [{"output": "own", "slice": "rest", "owner": "network"}]
    backend.server.call("delete_slice", state=backend.name, slice="network")
    assert rest.get().text.count('"own"') == 1
    assert save(rest, own=output("of rest")) == "written"
    assert values(backend) == {"own": "of rest"}


@pytest.mark.variant
def test_the_doctor_names_the_clash(backend, network):
    save(network, vpc=output("of network"))
    query = "select status, message from kl.health_checks() where message ~ %(name)s"
    [(status, message)] = backend.rows(query)
    assert status == "warning"
    assert message.endswith('writes output vpc, which belongs to slice "rest"; rename one of them')


def test_a_sensitive_value_is_masked_in_the_slice_that_reads_it(backend, network):
    save(network, vpc=output("made-up-secret", sensitive=True))
    rest = backend.slice("rest")
    document = rest.get().json()
    user = resource("a", instance({"id": "made-up-secret"}))
    document["resources"] = [remote_state(f"{backend.name}?slice=network"), user]
    rest.post(document | {"serial": document["serial"] + 1}).raise_for_status()
    query = "select resource_id from kl.resources where state_name = %(name)s and name = 'a'"
    assert backend.rows(query) == [("(sensitive value)",)]


def test_a_value_that_becomes_sensitive_is_masked_in_an_earlier_reader(backend, network):
    save(network, vpc=output("made-up-secret"))
    rest = backend.slice("rest")
    document = rest.get().json()
    user = resource("a", instance({"id": "made-up-secret"}))
    document["resources"] = [remote_state(f"{backend.name}?slice=network"), user]
    rest.post(document | {"serial": document["serial"] + 1}).raise_for_status()
    save(network, vpc=output("made-up-secret", sensitive=True))
    query = "select resource_id from kl.resources where state_name = %(name)s and name = 'a'"
    assert backend.rows(query) == [("(sensitive value)",)]
