"""Recorded reads and stored data sources form one graph between states."""

from urllib.parse import quote

import pytest

from tests.support.estates.many_states import remote_state
from tests.support.states.documents import instance, resource, state

NET, OTHER = "data.terraform_remote_state.network", "data.terraform_remote_state.other"


def record(backend, *blocks, complete=True):
    """Record blocks of one instance each: address, state (None: not evaluated) and outputs."""
    reads = [
        {"block": address, "instances": name and {address: name}, "outputs": outputs}
        for address, name, outputs in blocks
    ]
    arguments = {"state": backend.name, "slice": backend.slice_name, "complete": complete}
    backend.server.call("record_state_reads", reads=reads, **arguments)


def reads(backend):
    return backend.rows(
        "select address, reads_state, outputs from kl.remote_state_reads"
        " where state_name = %(name)s order by 1, 2"
    )


def outputs(**values):
    return {name: {"value": value, "type": "number"} for name, value in values.items()}


def test_a_partial_record_only_adds(backend):
    backend.post(state(1, resource()))
    record(backend, (NET, "hub", ["a"]), (OTHER, "dns", None))
    record(backend, (NET, "hub", ["b"]), complete=False)
    record(backend, (OTHER, None, ["c"]), complete=False)
    assert reads(backend) == [(NET, "hub", ["a", "b"]), (OTHER, "dns", None)]
    record(backend, (NET, "hub2", ["b"]), complete=False)
    assert reads(backend) == [(NET, "hub2", ["b"]), (OTHER, "dns", None)]
    record(backend, (OTHER, None, ["c"]))
    assert reads(backend) == [(OTHER, "dns", ["c"])]
    assert backend.versions() == 1


@pytest.mark.variant
@pytest.mark.parametrize("cached", [True, False])
def test_the_newer_evidence_wins(backend, cached):
    def store(serial, *resources):
        backend.post(state(serial, resource(), *resources)).raise_for_status()
        if not cached:
            backend.server.call("reset_cache", state=backend.name)

    store(1, remote_state("hub"))
    assert reads(backend) == [(NET, "hub", None)]
    record(backend, (NET, "hub", ["a"]))
    assert reads(backend) == [(NET, "hub", ["a"])]
    record(backend, (NET, "hub2", ["a"]))
    assert reads(backend) == [(NET, "hub2", ["a"])]
    record(backend)
    assert reads(backend) == []
    store(2, remote_state("hub", token="read again"))
    assert reads(backend) == [(NET, "hub", None)]
    record(backend, (NET, "hub", ["b"]))
    store(3)
    assert reads(backend) == []
    record(backend, (NET, "hub", ["b"]))
    store(4, remote_state("hub"))
    assert reads(backend) == [(NET, "hub", ["b"])]


def test_each_slice_has_its_own_reads(service, backend):
    backend.post(state(1, resource("a"), resource("b"), remote_state("old")))
    record(backend, (NET, "old", ["x"]))
    team, rest = backend.slice("team", "terraform_data.a"), backend.slice("rest")
    record(team, (NET, "hub", ["a"]))
    assert reads(backend) == [(NET, "hub", ["a"]), (NET, "old", ["x"])]
    record(rest)
    assert reads(backend) == [(NET, "hub", ["a"])]
    service.call("delete_slice", state=backend.name, slice="team")
    assert reads(backend) == []


@pytest.mark.variant
@pytest.mark.parametrize(("owner", "other"), [("rest", "team"), ("team", "rest")])
def test_a_slice_does_not_hide_the_data_source_of_another(backend, owner, other):
    """The owner uses plain Terraform, so it may read any output."""
    backend.post(state(1, resource("a"), resource("b"), remote_state("hub")))
    backend.slice("team", "terraform_data.a", *[NET] * (owner == "team"))
    record(backend.slice(other), (NET, "hub", ["a"]))
    assert sorted(reads(backend), key=str) == [(NET, "hub", None), (NET, "hub", ["a"])]
    record(backend.slice(other))
    assert reads(backend) == [(NET, "hub", None)]


@pytest.mark.variant
def test_reads_follow_their_state(service, backend):
    record(backend, (NET, "hub", None))
    backend.post(state(1, resource()))
    assert reads(backend) == []
    record(backend, (NET, "hub", None))
    backend.delete().raise_for_status()
    assert reads(backend) == []
    service.call("undelete_state", state=backend.name)
    assert reads(backend) == [(NET, "hub", None)]


@pytest.mark.variant
def test_an_encrypted_state_has_its_recorded_reads(backend):
    backend.post(state(1, remote_state("hub")))
    document = {"serial": 2, "lineage": state(1)["lineage"], "meta": {}}
    encrypted = document | {"encrypted_data": "AAAA", "encryption_version": "v0"}
    backend.post(encrypted).raise_for_status()
    assert reads(backend) == []
    record(backend, (NET, "hub", ["a"]))
    assert reads(backend) == [(NET, "hub", ["a"])]


def test_what_is_built_on_reads(service):
    hub, app, edge = (service.backend() for _ in range(3))
    hub.post(state(1, resource("vpc"), outputs=outputs(a=1, b=2)))
    app.post(state(1, resource("uses", instance(dependencies=[NET])), resource("idle")))
    edge.post(state(1, outputs=outputs(c=1)))
    record(app, (NET, hub.name, ["a"]))
    record(edge, (NET, app.name, None))

    def radius(address):
        rows = service.call("blast_radius", state=hub.name, address=address, across_states=True)
        return [(row["dependent_state"], row["address"]) for row in rows]

    reached = [(app.name, NET), (app.name, "terraform_data.uses"), (edge.name, NET)]
    assert radius("terraform_data.vpc") == radius("output.a") == reached
    assert radius("output.b") == []
    (row,) = service.call("output_consumers", state=hub.name)
    assert (row["state"], row["outputs"]) == (app.name, ["a"])
    for name, other in ((hub.name, app.name), (edge.name, app.name)):
        assert f'name={other}"' in service.client.get(f"/ui/state?name={quote(name)}").text


@pytest.mark.variant
def test_the_head_of_a_slice_follows_its_clashing_output(service, backend):
    """Otherwise -recursive -changed would skip the slice and its readers."""
    backend.post(state(1, resource("a"), resource("b"), outputs=outputs(taken=0)))
    team = backend.slice("team", "terraform_data.a")

    def save(value):
        document = team.get().json()
        document |= {"serial": document["serial"] + 1, "outputs": outputs(taken=value)}
        team.post(document).raise_for_status()
        wanted = {"states": [backend.name], "slices": ["team"]}
        own, read = (service.call("state_heads", **wanted, outputs=o)[0] for o in (False, True))
        return own["digest"], read["outputs"].get("taken")

    first, second, third = save(1), save(2), save(1)
    backend.delete()  # other tests run kld doctor on this database
    assert first == third
    assert [a != b for a, b in zip(first, second, strict=True)] == [True, True]


@pytest.mark.variant
def test_history_shows_a_change_of_outputs(service, backend):
    backend.post(state(1, resource(), outputs=outputs(a=1, b=2, c=3)))
    backend.post(state(2, resource(), outputs=outputs(a=9, c=3, d=4)))
    newest = service.call("state_history", state=backend.name)[0]
    assert [newest[key] for key in ("added", "changed", "removed")] == [0, 0, 0]
    assert newest["changed_outputs"] == 3
    assert "3 outputs" in service.client.get(f"/ui/history?name={backend.name}").text
