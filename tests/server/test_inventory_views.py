"""The views of module calls, provider versions and root modules."""

import uuid

from tests.support.documents import resource, state

V1, V2 = ({"source": "acme/vpc/aws", "version": version} for version in ("1.0.0", "2.0.0"))


def record(backend, modules, providers=None, **more):
    backend.server.call(
        "record_inventory", state=backend.name, modules=modules, providers=providers or {}, **more
    )


def rows(backend, view, columns):
    return backend.rows(f"select {columns} from kl.{view} where state_name = %(name)s order by 1")


def test_unknown_differs_from_none(backend):
    backend.post(state(1, resource("a"))).raise_for_status()
    assert rows(backend, "module_calls", "address, known") == [(None, False)]
    assert rows(backend, "provider_versions", "provider, known") == [(None, False)]
    assert rows(backend, "root_modules", "directory, recorded_at") == [(None, None)]
    record(backend, {}, directory="app")
    assert rows(backend, "module_calls", "address") == []
    assert rows(backend, "provider_versions", "provider") == []
    assert rows(backend, "root_modules", "directory") == [("app",)]
    backend.delete().raise_for_status()
    assert rows(backend, "root_modules", "directory") == []


def test_calls_outside_the_scope_or_with_objects_stay(backend):
    backend.post(state(1, resource("a", module='module.a["k"].module.used'))).raise_for_status()
    record(backend, dict.fromkeys(["module.a", "module.a.module.used", "module.b", "module.c"], V1))
    record(backend, {"module.a": V2, "module.b": None, "module.new": None})
    assert rows(backend, "module_calls", "address, version, known") == [
        ("module.a", "2.0.0", True),
        ("module.a.module.used", "1.0.0", True),
        ("module.b", "1.0.0", True),
        ("module.new", None, False),
    ]


def test_each_slice_has_its_own_root_module(backend):
    backend.post(state(1, resource("a"), resource("b"))).raise_for_status()
    backend.slice("team", "terraform_data.a")
    record(backend, {}, {"aws": "5.0.0"}, slice="rest")
    columns = "slice, version, known"
    assert rows(backend, "provider_versions", columns) == [
        ("team", None, False),
        (None, "5.0.0", True),
    ]
    record(backend, {}, {"aws": "6.0.0"}, slice="team")
    assert rows(backend, "provider_versions", "version") == [("5.0.0",), ("6.0.0",)]
    backend.server.call("delete_slice", state=backend.name, slice="team")
    assert rows(backend, "provider_versions", "version") == [("5.0.0",)]


def test_the_directory_that_a_recursive_plan_found_is_known(backend):
    backend.post(state(1, resource("a"))).raise_for_status()
    repository = uuid.uuid4()
    backend.server.call(
        "record_root", state=backend.name, repository=str(repository), directory="app"
    )
    assert rows(backend, "root_modules", "directory, repository_id") == [("app", repository)]
