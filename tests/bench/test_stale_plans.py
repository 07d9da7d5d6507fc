"""The check for changed children, which an apply's lock runs while it holds the state's row."""

import uuid

import pytest

from tests.bench.results import CONSTANT
from tests.support.documents import instance, lock_info, resource, state
from tests.support.measuring import settle

pytestmark = pytest.mark.bench


def roles_with_grants(serial, size, edited=()):
    names = [f"role-{no}.example.com" for no in range(size)]
    roles = [instance({"id": name}, index_key=no) for no, name in enumerate(names)]
    grants = [
        instance({"role": name, "is_edited": no in edited}, index_key=no, dependencies=["t.role"])
        for no, name in enumerate(names)
    ]
    return state(serial, resource("role", *roles, type="t"), resource("grant", *grants, type="t"))


def lock_after_other_children(meter, operation, size, updated, edited, **limits):
    """Count the lock of a plan that updates some roles, after an apply of other roles' grants."""
    server = meter.server
    backend = server.backend()
    backend.post(roles_with_grants(1, size)).raise_for_status()
    place = {"state": backend.name, "slice": "plan"}
    addresses = [f"t.role[{no}]" for no in updated]
    server.call("create_slice", **place, writes=["t.role"], permanent=False)
    if len(addresses) == 1:
        server.call("narrow_slice", **place, writes=addresses, reads=[])
    backend.post(roles_with_grants(2, size, edited)).raise_for_status()
    run = {"apply_id": str(uuid.uuid4()), "lane": "native-slice", "actor": "ann", "who": "ann"}
    server.call("begin_scoped_apply", **place, **run, objects=[{"address": a} for a in addresses])
    settle(server.superuser)

    with meter.counting(operation, size, growth=CONSTANT, **limits):
        backend.slice("plan").lock(lock_info("ann")).raise_for_status()
    assert backend.slice("plan").get().json()["serial"] == 1


def test_changed_children(meter):
    for size in (1000, 10_000):
        operation = "lock for one parent, after one child of another"
        lock_after_other_children(meter, operation, size, [0], [1], sql_growth=CONSTANT)

        operation = "lock for half of the parents, after the children of the others"
        halves = range(size // 2), range(size // 2, size)
        lock_after_other_children(meter, operation, size, *halves)
