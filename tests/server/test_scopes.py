"""What a change needs (scope/expand), and the objects of a scope (state/slice)."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.servers.engine import ask, block, node
from tests.support.servers.service import Backend, Server
from tests.support.states.documents import ENCRYPTED, Json, instance, resource, state

CASES = Path(__file__).parents[1] / "cases"


def _state(server: Server, *resources: Json) -> Backend:
    backend = server.backend()
    assert backend.post(state(1, *resources)).status_code == 200
    return backend


def _case(server: Server, number: str) -> Backend:
    (folder,) = CASES.glob(f"{number}-*")
    backend = server.backend()
    assert backend.post((folder / "state.json").read_bytes()).status_code == 200
    return backend


def _expand(backend: Backend, *selected: str, **context: Any) -> Json:  # noqa: ANN401
    """Return the contract for some addresses; one that ends with a dot is a module."""
    selectors = [
        {"kind": "module_prefix" if a[-1] == "." else "resource_address", "value": a.rstrip(".")}
        for a in selected
    ]
    answer = ask(backend, "scope/expand", selectors=selectors, client_context=context)
    contract: Json = answer["scope_contract"]
    return contract


def _reasons(contract: Json) -> dict[str, str]:
    assert (contract["confidence"] == "unsafe") == bool(contract["culprits"])
    return {c["address"]: c["reason"] for c in contract["culprits"]}


def _reserved(contract: Json) -> list[tuple[str, str]]:
    return [(c["address_glob"], c["mode"]) for c in contract["reservation_candidates"]]


def test_all_instances_of_what_is_needed_are_read(each_service: Server) -> None:
    backend = _case(each_service, "19")
    found = _expand(backend, "widget_vm.vm[1]")
    assert found["write_addresses"] == ["widget_vm.vm[1]"]
    assert found["read_addresses"] == ["widget_disk.d[0]", "widget_disk.d[1]", "widget_net.shared"]
    # By resource: otherwise somebody could add an instance.
    assert _reserved(found) == [
        ("widget_vm.vm[1]", "write"), ("widget_disk.d", "read"), ("widget_net.shared", "read"),
    ]  # fmt: skip
    assert found["confidence"] == "widened"
    assert found["notes"][0].startswith("widget_disk.d: all 2 instances")


@pytest.mark.variant
def test_a_self_contained_module_call_narrows_a_scope(each_service: Server) -> None:
    backend = _case(each_service, "19")
    selected = 'module.site["eu"].widget_thing.dependent'
    both = ['module.site["eu"].widget_thing.created', 'module.site["us.1"].widget_thing.created']
    calls = [{"address": "module.site", "self_contained": True}]
    wide = _expand(backend, selected)
    assert (wide["read_addresses"], wide["confidence"]) == (both, "widened")
    narrow = _expand(backend, selected, module_calls=calls)
    assert (narrow["read_addresses"], narrow["confidence"]) == (both[:1], "safe")
    # From outside, nobody knows which instance is meant.
    assert len(_expand(backend, 'widget_dns.rec["eu"]', module_calls=calls)["read_addresses"]) == 4


@pytest.mark.variant
def test_exact_dependencies_of_opentofu_narrow_a_scope(each_service: Server) -> None:
    two = resource("g", *(instance(index_key=key) for key in "ab"))
    needs = instance(dependencies=["terraform_data.g"], depends_on=['terraform_data.g["a"]'])
    found = _expand(_state(each_service, two, resource("x", needs)), "terraform_data.x")
    assert (found["read_addresses"], found["confidence"]) == (['terraform_data.g["a"]'], "safe")


def test_rings_end_and_dependents_are_outside(each_service: Server) -> None:
    backend = _case(each_service, "20")
    ring = ["widget_thing.a", "widget_thing.b", "widget_thing.c"]
    assert _expand(backend, "widget_thing.leaf")["read_addresses"] == ring
    assert _expand(backend, "widget_thing.self[0]")["read_addresses"] == ["widget_thing.self[1]"]


@pytest.mark.parametrize(
    ("selected", "context", "reasons"),
    [
        (["aws_x.new"], {}, {"aws_x.new": "unknown_candidate"}),
        (["module.new."], {}, {"module.new": "unknown_candidate"}),
        (["aws_x.a[7]"], {}, {"aws_x.a[7]": "unknown_candidate"}),
        ([], {"explicit_read_candidates": ["aws_x.new"]}, {"aws_x.new": "unknown_candidate"}),
        (["aws_x.far"], {}, {"aws_x.gone": "unresolved_dependency"}),
        (["aws_x.far"], {"removed_config_candidates": ["aws_x.gone"]}, {}),
        (["aws_x.a"], {}, {"aws_x.a": "unknown_dependencies"}),
        (["aws_x.a"], {"config_nodes": [node("aws_x.a")]}, {}),
        ([], {"removed_config_candidates": ["aws_x.a"]}, {}),  # what goes needs nothing
        ([], {"undeployed_config_candidates": ["aws_x.n"]}, {"aws_x.n": "unknown_dependencies"}),
        (["aws_x.n"], {"config_nodes": [node("aws_x.n", "aws_x.a")]}, {}),
        # Terraform does not store what a data source needs.
        (
            ["aws_x.n"],
            {"config_nodes": [node("aws_x.n", "data.aws_y.d")]},
            {"data.aws_y.d": "unknown_dependencies"},
        ),
        (["aws_x.b"], {}, {}),
    ],
)
def test_what_nobody_can_tell_is_unsafe(
    each_service: Server, selected: list[str], context: Json, reasons: dict[str, str]
) -> None:
    backend = _state(
        each_service,
        block("aws_x.a"),
        block("data.aws_y.d"),
        block("aws_x.b", needs=["aws_x.a", "data.aws_y.d"]),
        block("aws_x.c", needs=["aws_x.gone"]),
        block("aws_x.far", needs=["aws_x.c"]),
    )
    assert _reasons(_expand(backend, *selected, **context)) == reasons


def test_what_must_be_created_first_is_written_too(each_service: Server) -> None:
    backend = _state(each_service, block("aws_x.a"), block("aws_x.base"))
    nodes = [node("aws_x.a", "aws_x.new"), node("aws_x.new", "aws_x.base")]
    found = _expand(backend, "aws_x.a", config_nodes=nodes)
    assert found["config_required_nodes"] == found["missing_from_state"] == ["aws_x.new"]
    assert _reserved(found) == [
        ("aws_x.a", "write"),
        ("aws_x.new", "write"),
        ("aws_x.base", "read"),
    ]
    assert found["confidence"] == "safe"


def test_a_name_without_a_key_means_all_instances(each_service: Server) -> None:
    modules = [block(f'module.m["{key}"].aws_x.b', 0, 1, needs=["aws_x.c"]) for key in "az"]
    backend = _state(each_service, *modules, block("aws_x.c"))
    every = [f'module.m["{m}"].aws_x.b[{key}]' for m in "az" for key in (0, 1)]
    for selected, written, reserved in (
        ("module.m.aws_x.b", every, "module.m.aws_x.b"),
        ("module.m.", every, "module.m"),
        ('module.m["a"].', every[:2], 'module.m["a"].aws_x.b'),
        ('module.m["a"].aws_x.b', every[:2], 'module.m["a"].aws_x.b'),
        ("module.m.aws_x.b[1]", every[1::2], "module.m.aws_x.b[1]"),
    ):
        found = _expand(backend, selected)
        assert (found["write_addresses"], found["confidence"]) == (written, "safe")
        assert _reserved(found) == [(reserved, "write"), ("aws_x.c", "read")]


def test_a_client_may_insist_on_a_safe_scope(each_service: Server) -> None:
    backend = _state(each_service, block("aws_x.a", needs=["aws_x.gone"]))
    selectors = [{"kind": "resource_address", "value": "aws_x.a"}]
    refused = ask(backend, "scope/expand", 422, selectors=selectors, require_safe=True)
    assert refused["error"] == "unsafe_scope_closure"
    assert refused["details"]["missing"] == ["aws_x.gone"]
    hint = [{"kind": "file_hint", "value": "database.tf"}]
    answer = ask(backend, "scope/expand", selectors=hint)
    assert _reasons(answer["scope_contract"]) == {"database.tf": "file_hint"}
    encrypted = each_service.backend()
    encrypted.post(ENCRYPTED)
    ask(encrypted, "scope/expand", 400)
    ask(encrypted, "state/slice", 400)


@pytest.mark.variant
@pytest.mark.parametrize("number", ["01", "03", "05", "07", "08", "11", "12"])
def test_a_slice_has_each_object_as_the_state_has(each_service: Server, number: str) -> None:
    backend = _case(each_service, number)
    query = "select distinct address from kl.resources where state_name = %(name)s"
    addresses = [row[0] for row in each_service.as_kl_server(query, name=backend.name)]
    asked = {"addresses": addresses, "outputs": ["*"]}
    found = ask(backend, "state/slice", format="terraform-state", **asked)
    whole = backend.get().json()
    assert (found["resources"], found["outputs"]) == (whole["resources"], whole["outputs"])
    native = ask(backend, "state/slice", **asked)["slice"]
    stored = [i for r in whole["resources"] for i in r["instances"]]
    assert len(native["resources"]) == len(addresses)
    for one in native["resources"]:
        if "attributes_json" in one and "attributes_flat" not in one:
            assert one["attributes_json"] in [i.get("attributes", {}) for i in stored]


def test_a_slice_tells_everything_of_an_instance(each_service: Server) -> None:
    marks = [[{"type": "get_attr", "value": "password"}]]
    full = instance(
        {"password": "\0hunter2"}, index_key="0", private="cA==", status="tainted",
        sensitive_attributes=marks, dependencies=["aws_x.c"],
    )  # fmt: skip
    old = instance({"id": "old"}, index_key="0", deposed="deadbeef")
    provider = 'module.m.provider["registry.terraform.io/hashicorp/aws"].west'
    backend = _state(each_service, resource("a", full, old, module="module.m", provider=provider))
    answer = ask(backend, "state/slice", addresses=['module.m.terraform_data.a["0"]'])
    [found] = answer["slice"]["resources"]
    [deposed] = found.pop("deposed_objects")
    assert (deposed["deposed_key"], deposed["attributes_json"]) == ("deadbeef", {"id": "old"})
    assert found.pop("attributes_hash") != deposed["attributes_hash"]
    assert found == {
        "address": 'module.m.terraform_data.a["0"]',
        "mode": "managed",
        "type": "terraform_data",
        "name": "a",
        "module": "module.m",
        "index_key": "0",
        "provider": "registry.terraform.io/hashicorp/aws",
        "provider_config": {"address": provider, "alias": "west", "module": "module.m"},
        "schema_version": 0,
        "resource_version": 1,
        "version_id": answer["version_id"],
        "status": "tainted",
        "create_before_destroy": False,
        "private": "cA==",
        "dependencies": ["aws_x.c"],
        "sensitive_attributes": marks,
        "attributes_json": {"password": "\0hunter2"},
    }


def test_a_slice_is_complete_and_current(each_service: Server) -> None:
    backend = _state(each_service, block("aws_x.a"), block("aws_x.b"), block("aws_x.c"))
    missing = ask(backend, "state/slice", 422, addresses=["aws_x.a", "aws_x.a[1]"])
    assert (missing["error"], missing["details"]) == (
        "slice_incomplete", {"missing": ["aws_x.a[1]"]},
    )  # fmt: skip
    document = json.loads(backend.get().text.replace('"id":"a"', '"id":"new"'))
    document["resources"] = [r for r in document["resources"] if r["name"] != "b"]
    output = {"url": {"value": "u", "type": "string"}}
    backend.post(document | {"serial": 2, "outputs": output})
    changed = ["aws_x.a", "aws_x.b", "output.url"]
    asked = {"addresses": ["aws_x.a", "aws_x.b", "aws_x.c"], "outputs": ["*"]}
    stale = ask(backend, "state/slice", 409, base_serial=1, **asked)
    assert (stale["current_serial"], stale["details"]["addresses"]) == (2, changed)
    assert ask(backend, "state/slice", addresses=["aws_x.c"], base_serial=1)["serial"] == 2
    assert ask(backend, "state/slice")["slice"]["resources"] == []
