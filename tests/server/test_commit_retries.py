"""A repeated commit is a retry only while the run has not overwritten it."""

import pytest

from tests.support.servers.engine import begin, delta
from tests.support.states.documents import instance, resource, state


def thing(value, name="a"):
    return resource(name, instance({"id": value}))


def output(value):
    return delta(output_writes={"o": {"value": value, "type": "string"}})


def check(status):
    result = {"object_kind": "resource", "config_addr": "terraform_data.a", "status": status}
    return delta(check_results=[result])


@pytest.fixture
def run(backend):
    backend.post(state(1, thing("start")))
    return begin(backend, "*")


@pytest.mark.variant
@pytest.mark.parametrize(
    ("first", "second"),
    [
        (delta(thing("A")), delta(thing("B"))),
        (delta(thing("start")), delta(thing("B"))),
        (delta(thing("A")), delta(delete_set=["terraform_data.a"])),
        (delta(delete_set=["terraform_data.a"]), delta(thing("B"))),
        (output("A"), output("B")),
        (delta(output_delete_set=["o"]), output("B")),
        (check("pass"), check("fail")),
    ],
)
def test_a_b_a_ends_with_a(run, first, second):
    run.commit(first)
    expected = run.backend.get().json() | {"serial": 4}
    run.commit(second)
    third = run.commit(first)
    assert run.backend.get().json() == expected
    assert run.commit(first) == third


def test_a_retry_survives_other_addresses_and_other_runs(run):
    first = run.commit(delta(thing("A")))
    run.commit(delta(thing("B", "b")))
    run.end()
    begin(run.backend, "*").commit(delta(thing("C")), 3)
    assert run.commit(delta(thing("A"))) == first
    assert run.backend.versions() == 4


def test_an_overwritten_snapshot_is_not_acknowledged(run):
    for serial, value, status in ((2, "A", 200), (2, "A", 200), (3, "B", 200), (2, "A", 409)):
        document = state(serial, thing(value))
        run.ask("state/commit", status, mode="snapshot", base_serial=1, raw_state=document)


@pytest.mark.variant
@pytest.mark.parametrize("serial", [1, 2, 48])
def test_a_run_that_wrote_nothing_has_no_serial(run, serial):
    idle = begin(run.backend)
    run.commit(delta(thing("A")))
    ended = idle.ask(f"apply-runs/{idle.id}/finish", status="committed", committed_serial=serial)
    assert (ended["committed_serial"], ended["to_version_id"]) == (None, None)
