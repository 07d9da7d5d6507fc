"""The checks for turns and stale plans, which an apply runs while it holds the state's row."""

import uuid

import pytest

from tests.bench.results import CONSTANT
from tests.support.estates.measuring import settle
from tests.support.servers.plans import begin_apply, call, create_plan
from tests.support.states.documents import instance, lock_info, resource, state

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


def vault(name, objects):
    provider = 'provider["registry.terraform.io/hashicorp/vault"]'
    return resource(name, *objects, type=f"vault_{name}", provider=provider)


def groups_with_members(serial, size, edited=(), dependencies=()):
    groups = [instance({"id": f"group-{no}"}, index_key=no) for no in range(size)]
    members = [
        instance(
            {"group_id": f"group-{no}", "is_edited": no in edited},
            index_key=no,
            dependencies=list(dependencies),
        )
        for no in range(size)
    ]
    return state(serial, vault("group", groups), vault("member", members))


def test_children_without_a_reference(meter):
    plans = {}
    for size in (1000, 10_000):
        backend = meter.server.backend()
        backend.post(groups_with_members(1, size)).raise_for_status()
        plans[size] = create_plan(backend, "plan", "vault_group.group")
        backend.post(groups_with_members(2, size, range(size // 2, size))).raise_for_status()
        updated = [{"address": f"vault_group.group[{no}]"} for no in range(size // 2)]
        begin_apply(plans[size], objects=updated)
    settle(meter.server.superuser)  # both sizes get their query plans from the same statistics

    for size, plan in plans.items():
        operation = "lock for half of the parents, after the entries of the others"
        with meter.counting(operation, size, growth=CONSTANT):
            plan.lock(lock_info("ann")).raise_for_status()
        assert plan.get().json()["serial"] == 1


def test_dependents_with_unknown_keys(meter):
    for size in (1000, 10_000):
        backend, needs = meter.server.backend(), ["vault_group.group"]
        backend.post(groups_with_members(1, size, (), needs)).raise_for_status()
        plan = create_plan(backend, "plan", "vault_group.group")
        call(plan, "record_destroyed", blocks=needs, objects=["vault_group.group[0]"])
        backend.post(groups_with_members(2, size, [1], needs)).raise_for_status()
        settle(meter.server.superuser)

        operation = "check a removal, after one dependent with unknown keys"
        with meter.counting(operation, size, growth=CONSTANT, sql_growth=CONSTANT):
            assert call(plan, "new_dependents") == ["vault_member.member[1]"]


def test_turns(meter):
    kind = {"provider": "registry.terraform.io/hashicorp/vault", "type": "vault_member"}
    for size in (1000, 10_000):
        backend = meter.server.backend()
        backend.post(groups_with_members(1, size)).raise_for_status()
        entries = create_plan(backend, "entries", "vault_member.member")
        parents = create_plan(backend, "parents", "vault_group.group")
        rows = [kind | {"argument": "group_id", "value": f"group-{no}"} for no in range(size)]
        call(parents, "request_turns", types=[], names=[], updates=rows[size // 2 :])
        parents.lock(lock_info("bob")).raise_for_status()
        settle(meter.server.superuser)

        operation = "take the turns of half of the parents, beside an update of the others"
        with meter.counting(operation, size, growth=CONSTANT):
            call(entries, "request_turns", types=[kind], names=rows[: size // 2], updates=[])
            entries.lock(lock_info("ann")).raise_for_status()
