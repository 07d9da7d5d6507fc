"""Remove, move and roll back: only the state changes, as one version or not at all."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.servers.engine import ask, begin
from tests.support.servers.service import Backend, Server
from tests.support.states.documents import Json, instance, lock_info, resource, state

CASES = Path(__file__).parents[1] / "cases"
T = "terraform_data"
OTHER = 'provider["registry.terraform.io/acme/other"]'


def _case(server: Server, number: str) -> Backend:
    (folder,) = CASES.glob(f"{number}-*")
    backend = server.backend()
    assert backend.post((folder / "state.json").read_bytes()).status_code == 200
    return backend


def _needs(backend: Backend) -> dict[str, list[str]]:
    """Return the dependencies of each instance by its address."""
    found = {}
    for of in backend.get().json()["resources"]:
        for one in of["instances"]:
            key = f"[{json.dumps(one['index_key'])}]" if "index_key" in one else ""
            module = f"{of['module']}." if "module" in of else ""
            deposed = one.get("deposed", "")
            address = f"{module}{of['type']}.{of['name']}{key}{deposed}"
            found[address] = one.get("dependencies", [])
    return found


def _change(backend: Backend, operation: str, **members: Any) -> Json:  # noqa: ANN401
    """Preview an operation and do it: both say the same."""
    versions = backend.versions()
    seen = ask(backend, f"resource-{operation}/preview", **members)
    assert (seen["committed_serial"], backend.versions()) == (None, versions)
    done = ask(backend, f"resource-{operation}/apply", **members)
    assert done["preview"] == seen["preview"]
    return done


def _refuse(backend: Backend, operation: str, expected: int, **members: Any) -> Json:  # noqa: ANN401
    before = backend.versions()
    ask(backend, f"resource-{operation}/preview", expected, **members)
    refused = ask(backend, f"resource-{operation}/apply", expected, **members)
    assert backend.versions() == before
    return refused


@pytest.mark.variant
@pytest.mark.parametrize(
    ("source", "target"),
    [
        ("counted[0]", f'{T}.counted["a"]'),
        ("single", f"{T}.single[0]"),
        ("one_count[0]", f"{T}.one_count"),
        ("counted", f"module.m.{T}.counted"),
        ("single", f'module.new["k.1"].{T}.single["x"]'),
        ("single", f'{T}.single["ü\\"$${{x}}"]'),
    ],
)
def test_a_move_may_make_its_target(each_service: Server, source: str, target: str) -> None:
    backend = _case(each_service, "44")
    before = _needs(backend).keys()
    done = _change(backend, "move", address=f"{T}.{source}", to=target)
    assert all(o["to"].startswith(target) for o in done["preview"]["objects"])
    assert len(_needs(backend).keys() - before) == (2 if source == "counted" else 1)
    # What Terraform sends next is equal to what the move has stored.
    document = backend.get().json()
    assert backend.post(document | {"serial": 3}).status_code == 200
    opened = "select max(create_version_no) from kl.resources where state_name = %(name)s"
    assert each_service.as_kl_server(opened, name=backend.name) == [(2,)]


@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        ("counted", f'{T}.counted["a"]', 400),
        ("one_count", f'{T}.one_count["a"]', 400),
        ("counted[*]", f"{T}.z", 400),
        ("counted[-1]", f"{T}.z", 400),
        ('counted["0"]', f"{T}.z", 404),
        ("single", "other.single", 400),
        ("single", f"data.{T}.single", 400),
        ("single", f"{T}.single", 400),
        ("single", f"{T}.counted[0]", 400),
        ("counted", f"{T}.one_count", 400),
        ("single", "module.m", 400),
    ],
)
def test_a_move_that_cannot_be_is_refused(
    each_service: Server, source: str, target: str, expected: int
) -> None:
    backend = _case(each_service, "44")
    _refuse(backend, "move", expected, address=f"{T}.{source}", to=target)


def test_dependents_follow_a_move(each_service: Server) -> None:
    backend = _case(each_service, "45")
    done = _change(backend, "move", address="widget_vpc.main", to="widget_vpc.core")
    dependents = [o["address"] for o in done["preview"]["dependents"]]
    assert dependents == ['widget_subnet.a["a"]', "widget_vm.v"]
    assert _needs(backend) == {
        'widget_subnet.a["a"]': ["widget_vpc.core"],
        "widget_subnet.lone": ["widget_vpc.other"],
        "widget_vm.v": ["widget_subnet.a", "widget_vpc.core"],
        "widget_vpc.core": [],
        "widget_vpc.other": [],
    }
    _refuse(backend, "move", 400, address="widget_vpc.core", to="widget_vpc.other")


@pytest.mark.variant
def test_the_old_name_stays_while_instances_do(each_service: Server) -> None:
    backend = each_service.backend()
    two = [instance({"id": key}, index_key=key) for key in "ab"]
    # OpenTofu 1.13 writes both lists.
    exact = [f'{T}.g["a"]', f'{T}.g["b"]']
    after = instance(dependencies=[f"{T}.g"], depends_on=exact)
    backend.post(state(1, resource("g", *two), resource("after", after)))
    _change(backend, "move", address=exact[0], to=f"{T}.h")
    [block] = [r for r in backend.get().json()["resources"] if r["name"] == "after"]
    assert block["instances"][0]["dependencies"] == [f"{T}.g", f"{T}.h"]
    assert block["instances"][0]["depends_on"] == [exact[1], f"{T}.h"]


@pytest.mark.variant
def test_moves_are_made_at_once(each_service: Server) -> None:
    backend = each_service.backend()
    backend.post(state(1, resource("a"), resource("b", instance(dependencies=[f"{T}.a"]))))
    swap = [{"address": f"{T}.a", "to": f"{T}.b"}, {"address": f"{T}.b", "to": f"{T}.a"}]
    _change(backend, "move", moves=swap)
    assert _needs(backend) == {f"{T}.a": [f"{T}.b"], f"{T}.b": []}
    twice = [{"address": f"{T}.a", "to": f"{T}.x"}, {"address": f"{T}.b", "to": f"{T}.x"}]
    _refuse(backend, "move", 400, moves=twice)


def test_a_module_moves_to_another_state_with_its_secrets(each_service: Server) -> None:
    backend, other = each_service.backend(), each_service.backend()
    marks = [[{"type": "get_attr", "value": "password"}]]
    secret = instance({"id": "a", "password": "treetop"}, sensitive_attributes=marks)
    old = instance({"id": "old"}, deposed="00000001")
    inside = 'module.a["k"]'
    needs = resource("b", instance(dependencies=[f"module.a.{T}.a", f"{T}.c"]), module=inside)
    backend.post(state(1, resource("a", secret, old, module=inside), needs, resource("c")))
    other.post(state(5, resource("z")))
    done = _change(backend, "move", address="module.a", to="module.b", to_state=other.name)
    assert (done["committed_serial"], done["to_committed_serial"]) == (2, 6)
    assert done["preview"]["warnings"] == [
        f'module.b["k"].{T}.b depends on {T}.c, which the state does not have'
    ]
    assert _needs(backend) == {f"{T}.c": []}
    moved = f'module.b["k"].{T}'
    assert _needs(other) == {
        f"{moved}.a": [],
        f"{moved}.a00000001": [],
        f"{moved}.b": [f"module.b.{T}.a", f"{T}.c"],
        f"{T}.z": [],
    }
    query = "select attributes ->> 'password' from kl.resources where address = %(address)s"
    shown = each_service.as_kl_server(query + " and deposed_key is null", address=f"{moved}.a")
    assert shown == [("(sensitive value)",)]
    _refuse(backend, "move", 404, address=f"{T}.c", to=f"{T}.c", to_state="typo")
    _refuse(other, "move", 400, address=f"{T}.z", to=f"{T}.c", to_state=backend.name)


@pytest.mark.variant
def test_a_resource_keeps_one_provider(each_service: Server) -> None:
    backend = each_service.backend()
    two = [instance({"id": key}, index_key=key) for key in (0, 1)]
    backend.post(state(1, resource("a"), resource("g", *two, provider=OTHER)))
    refused = _refuse(backend, "move", 400, address=f"{T}.a", to=f"{T}.g[2]")
    assert OTHER in refused["details"]["providers"]
    backend.post(state(2, resource("a"), resource("g", *two)))
    _refuse(backend, "rollback", 400, address=f"{T}.g[0]", to="v1")
    _change(backend, "rollback", address=f"{T}.g", to="v1")


def test_a_removal_names_what_depends_on_it(each_service: Server) -> None:
    backend = _case(each_service, "45")
    done = _change(backend, "remove", addresses=["widget_vpc.main", "widget_subnet.a"])
    assert (done["committed_serial"], backend.versions()) == (2, 2)
    assert [o["address"] for o in done["preview"]["dependents"]] == ["widget_vm.v"]
    assert _needs(backend)["widget_vm.v"] == ["widget_subnet.a", "widget_vpc.main"]
    missing = _refuse(backend, "remove", 404, addresses=["widget_vm.v", "widget_vpc.main"])
    assert missing["details"] == {"addresses": ["widget_vpc.main"]}


def test_an_address_goes_back_to_what_it_was(each_service: Server) -> None:
    backend = each_service.backend()

    def document(serial: int, *ids: str) -> Json:
        objects = [instance({"id": i}, index_key=key) for key, i in enumerate(ids) if i]
        return state(serial, resource("c"), *([resource("g", *objects)] if objects else []))

    backend.post(document(1, "a", "b", "", "same"))
    backend.post(document(2, "x", "", "c", "same"))
    done = _change(backend, "rollback", address=f"{T}.g", to="@1")
    actions = {o["address"]: o["action"] for o in done["preview"]["objects"]}
    assert actions == {
        f"{T}.g[0]": "replace", f"{T}.g[1]": "restore", f"{T}.g[2]": "remove", f"{T}.g[3]": "no-op",
    }  # fmt: skip
    assert backend.get().json()["resources"] == document(1, "a", "b", "", "same")["resources"]
    again = _change(backend, "rollback", address=f"{T}.g", to="v1")
    assert (again["preview"]["action"], again["committed_serial"]) == ("no-op", None)
    _refuse(backend, "rollback", 404, address=f"{T}.never", to="v1")
    _refuse(backend, "rollback", 404, address=f"{T}.g", to="@9")

    both = _change(backend, "rollback", addresses=[f"{T}.g[0]", f"{T}.g[2]"], to="v2")
    assert [o["action"] for o in both["preview"]["objects"]] == ["replace", "restore"]
    missing = _refuse(backend, "rollback", 404, addresses=[f"{T}.g", f"{T}.never"], to="v1")
    assert missing["details"] == {"addresses": [f"{T}.never"]}
    _refuse(backend, "rollback", 400, to="v1")


@pytest.mark.parametrize(
    "scope", [f"read {T}.a", f"read {T}.b", f"module.m.{T}.x", f'module.m["new"].{T}.x', "*"]
)
def test_what_is_reserved_stays(each_service: Server, scope: str) -> None:
    """The source, the dependent, and the target, whether it exists or not."""
    backend = each_service.backend()
    backend.post(state(1, resource("a"), resource("b", instance(dependencies=[f"{T}.a"]))))
    move = {"address": f"{T}.a", "to": f'module.m["new"].{T}.x'}
    run = begin(backend, scope)
    refused = ask(backend, "resource-move/apply", 409, **move)
    assert refused["conflicts"][0]["apply_id"] == run.id
    seen = ask(backend, "resource-move/preview", **move)["preview"]
    assert seen["conflicts"] == refused["conflicts"]
    run.end()
    begin(backend, "terraform_data.other", f'module.m["old"].{T}.x')
    assert ask(backend, "resource-move/apply", **move)["committed_serial"] == 2


def test_a_plain_lock_refuses_operations(each_service: Server) -> None:
    backend = _case(each_service, "45")
    backend.lock(lock_info("plain"))
    for operation, members in (
        ("remove", {}),
        ("move", {"to": "widget_vpc.z"}),
        ("rollback", {"to": "v1"}),
    ):
        refused = backend.request(
            "POST",
            f"/v1/state-engine/resource-{operation}/apply",
            json={"state": backend.name, "address": "widget_vpc.main", **members},
        )
        expected = (200, None) if operation == "rollback" else (423, "terraform_locked")
        assert (refused.status_code, refused.json().get("error")) == expected


@pytest.mark.variant
def test_who_was_refused_does_not_hold_up_an_operation(backend: Backend) -> None:
    backend.post(state(1, resource("a")))
    backend.lock(lock_info("one"))
    assert backend.lock(lock_info("two", Who="bob@laptop")).status_code == 423
    backend.unlock(lock_info("one"))
    ask(backend, "resource-remove/apply", address=f"{T}.a")
    assert backend.get().json()["resources"] == []
