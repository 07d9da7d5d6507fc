"""The state engine protocol respects the slice in a state_url."""

import uuid

import pytest

from tests.support.servers.engine import ask, begin, block, delta
from tests.support.states.sliced_state import SlicedState

OWN, NEW = "module.net.terraform_data.base", "module.net.terraform_data.new"
FOREIGN, UNOWNED = "module.app.terraform_data.base", "terraform_data.new"
OUTPUT = {"value": "first", "type": "string"}
CHANGED = {"value": "second", "type": "string"}


@pytest.fixture(autouse=True)
def sliced(backend):
    return SlicedState(backend)


def url_of(backend, slice_name):
    """Return the fields that name a state by the backend address of a slice."""
    return {"state": None, "state_url": backend.slice(slice_name).address}


def begin_in(backend, slice_name, *scopes):
    """Begin a run that has named a slice. Its later requests have only the state's name."""
    run = begin(backend)
    run.ask("apply-runs/begin", **url_of(backend, slice_name))
    if scopes:
        run.acquire(*scopes)
    return run


def serial_of(backend):
    return ask(backend, "state/resolve")["serial"]


def test_a_run_writes_only_inside_its_slice(backend, sliced):
    net, run = url_of(backend, "net"), begin(backend)
    assert ask(backend, "state/resolve", **net)["slice"] == "net"
    refused = run.acquire(NEW, UNOWNED, expected=409, **net)
    assert refused["error"] == "outside_slice"
    assert refused["details"]["addresses"] == [UNOWNED]

    run.acquire(NEW, f"read {FOREIGN}", **net)
    run.ask("state/commit", base_serial=1, delta=delta(block(NEW)), **net)
    assert sliced.owner(NEW) == "net"


@pytest.mark.variant
@pytest.mark.parametrize(
    ("slice_name", "address", "status"),
    [
        ("net", "module.net", 200),
        ("net", 'module.net["new"].terraform_data.a[0]', 200),
        ("net", "module.network", 409),
        ("net", FOREIGN, 409),
        ("net", "*", 409),
        ("part", 'module.m["new"].terraform_data.a', 200),
        ("part", 'module.m["new"]', 409),
        ("rest", UNOWNED, 200),
        ("rest", OWN, 409),
        ("rest", "module.m", 409),
        ("rest", "*", 409),
    ],
)
def test_a_run_keeps_the_slice_of_its_beginning(backend, slice_name, address, status):
    backend.slice("part", "module.m.terraform_data.a")
    begin_in(backend, slice_name).acquire(address, expected=status)


@pytest.mark.variant
@pytest.mark.parametrize("is_temporary", [False, True], ids=["unknown", "temporary"])
def test_every_route_needs_a_permanent_slice(backend, is_temporary):
    if is_temporary:
        scope = {"slice": "other", "writes": [OWN], "permanent": False}
        backend.server.call("create_slice", state=backend.name, **scope)
    run = {"apply_id": begin(backend, OWN).id}
    commit = run | {"base_serial": 1}
    requests = [
        ("state/resolve", {}),
        ("state/slice", {}),
        ("scope/expand", {}),
        ("apply-runs/begin", {}),
        ("apply-runs/list", {}),
        ("reservations/acquire", {"apply_id": str(uuid.uuid4()), "want": []}),
        ("terraform-lock/acquire", run),
        ("state/commit", commit | {"delta": delta(block(OWN))}),
        ("state/commit", commit | {"mode": "snapshot", "raw_state": backend.get().json()}),
    ]
    for step in ("preview", "apply"):
        requests += [
            (f"resource-remove/{step}", {"address": FOREIGN}),
            (f"resource-move/{step}", {"address": FOREIGN, "to": UNOWNED}),
            (f"resource-rollback/{step}", {"address": FOREIGN, "to": "v1"}),
        ]
    for route, fields in requests:
        refused = ask(backend, route, 400, **url_of(backend, "other"), **fields)
        assert refused["error"] == "slice_not_found", route


@pytest.mark.variant
@pytest.mark.parametrize("query", ["slice=", "slice=net&slice=app", "slices=net", "slice=%00"])
def test_a_mistyped_slice_is_not_the_whole_state(backend, query):
    refused = ask(backend, "state/resolve", 400, state=None, state_url=f"{backend.address}?{query}")
    assert refused["details"]["pointer"] == "/state_url"


@pytest.mark.variant
@pytest.mark.parametrize(("address", "status"), [(NEW, 200), (UNOWNED, 409), ("*", 409)])
def test_a_slice_that_is_named_late_must_have_the_reservations(backend, address, status):
    run = begin(backend)
    run.ask("terraform-lock/acquire")
    run.acquire(address)
    run.ask("state/commit", status, base_serial=1, delta=delta(), **url_of(backend, "net"))


@pytest.mark.variant
def test_a_run_cannot_change_its_slice(backend):
    run = begin_in(backend, "net")
    refused = run.acquire(FOREIGN, expected=400, **url_of(backend, "app"))
    assert refused["error"] == "invalid_request"


@pytest.mark.variant
def test_a_commit_outlasts_its_slice(backend, sliced):
    run = begin_in(backend, "net", NEW)
    backend.server.call("delete_slice", state=backend.name, slice="net")
    written = delta(block(NEW), output_writes={"new": OUTPUT})
    run.ask("state/commit", base_serial=1, delta=written, **url_of(backend, "net"))
    assert sliced.read("rest")["outputs"] == {"new": OUTPUT}


@pytest.mark.variant
@pytest.mark.parametrize("mode", ["delta", "snapshot"])
def test_a_commit_changes_only_the_outputs_of_its_slice(backend, sliced, mode):
    sliced.apply("app", outputs={"of_app": OUTPUT})
    sliced.apply("rest", outputs={"of_rest": OUTPUT})
    others = {"of_app": OUTPUT, "of_rest": OUTPUT}
    run = begin_in(backend, "net", OWN)

    def commit(outputs, status):
        serial = serial_of(backend)
        if mode == "delta":
            deleted = sorted(others.keys() - outputs.keys())
            body = {"delta": delta(output_writes=outputs, output_delete_set=deleted)}
        else:
            changes = {"serial": serial + 1, "outputs": outputs}
            body = {"raw_state": backend.get().json() | changes}
        return run.ask("state/commit", status, mode=mode, base_serial=serial, **body)

    assert commit(others | {"of_app": CHANGED}, 409)["details"]["addresses"] == ["output.of_app"]
    assert commit({"of_app": OUTPUT}, 409)["details"]["addresses"] == ["output.of_rest"]
    for value in (OUTPUT, CHANGED):
        commit(others | {"new": value}, 200)
        assert sliced.read("net")["outputs"] == {"new": value}
    assert sliced.read("rest")["outputs"] == {"of_rest": OUTPUT}


@pytest.mark.variant
def test_a_repair_addresses_the_slice(backend, sliced):
    net = url_of(backend, "net")
    ask(backend, "resource-move/apply", address=OWN, to=UNOWNED, **net)
    assert sliced.owner(UNOWNED) == "net"
    warning = f"these belong to the slice app, not to net: {FOREIGN}"
    removed = ask(backend, "resource-remove/apply", address=FOREIGN, **net)
    assert warning in removed["preview"]["warnings"]
    restored = ask(backend, "resource-rollback/apply", address=FOREIGN, to="v1", **net)
    assert warning in restored["preview"]["warnings"]
