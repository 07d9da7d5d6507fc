"""Runs that save in turns are one change each, in the history, the diff and the web UI."""

import random

import pytest

from tests.support.servers.engine import begin, delta
from tests.support.states.documents import instance, lock_info, resource, state

pytestmark = pytest.mark.variant


def thing(module, name, value):
    return resource(name, instance({"id": value}), module=f"module.{module}")


def call(backend, function, **arguments):
    return backend.server.call(function, state=backend.name, **arguments)


@pytest.mark.slow
def test_two_applies_on_slices(each_service):
    backend = each_service.backend()
    backend.post(state(1, thing("one", "early", "old")))
    one, two = backend.slice("one", "module.one"), backend.slice("two", "module.two")
    early, late = thing("one", "early", "new"), thing("one", "late", "new")
    for client, *resources in ((one, early), (two, thing("two", "alien", "x")), (one, early, late)):
        client.lock(lock_info(client.slice_name))
        document = client.get().json()
        document |= {"serial": document["serial"] + 1, "resources": resources}
        assert client.post(document, client.slice_name).status_code == 200
    call(backend, "set_tag", tag="half", version="v2")

    columns = ("run_id", "from_version_no", "versions", "opened", "closed", "tags")
    assert [[row[name] for name in columns] for row in call(backend, "state_history")] == [
        ["one", 1, 2, 2, 1, ["half"]],
        ["two", 2, 1, 1, 0, []],
        [None, 0, 1, 1, 0, []],
    ]
    assert len(call(backend, "state_history", every_save=True)) == 4
    assert [(row["change"], row["address"]) for row in call(backend, "diff_versions")] == [
        ("changed", "module.one.terraform_data.early"),
        ("added", "module.one.terraform_data.late"),
    ]
    assert len(call(backend, "diff_versions", **{"from": "v1"})) == 3
    assert call(backend, "version_no", version="previous") == 3, "a rollback keeps the other run"

    page = backend.request("GET", "/ui/changes", {"name": backend.name}).text
    assert "early" in page
    assert "alien" not in page
    assert "-undo v4" in page
    assert backend.request("GET", "/ui/history", {"name": backend.name}).status_code == 200


@pytest.mark.parametrize("seed", range(4))
def test_each_run_shows_its_net_change(backend, seed):
    choose = random.Random(seed).choice
    modules = ("one", "two", "three")
    backend.post(state(1, *(thing(module, "a", "old") for module in modules)))
    runs = {module: begin(backend, f"module.{module}") for module in modules}
    kinds = {("a", "new"): "changed", ("a", None): "removed", ("b", "new"): "added"}
    expected = {}
    for _ in range(12):
        module, (name, value) = choose(modules), choose([*kinds, ("a", "old"), ("b", None)])
        address = f"module.{module}.terraform_data.{name}"
        change = delta(thing(module, name, value)) if value else delta(delete_set=[address])
        runs[module].commit(change)
        expected.setdefault(runs[module].id, {})[address] = kinds.get((name, value))

    *rows, _ = call(backend, "state_history")
    assert sorted(row["run_id"] for row in rows) == sorted(expected)
    for row in rows:
        own = {address: kind for address, kind in expected[row["run_id"]].items() if kind}
        for reference in ("@run", "previous") if own else ("@run",):
            versions = {"from": reference, "to": f"v{row['version_no']}"}
            diff = call(backend, "diff_versions", **versions)
            assert {line["address"]: line["change"] for line in diff} == own
        for kind in kinds.values():
            assert row[kind] == list(own.values()).count(kind)
