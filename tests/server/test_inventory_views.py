"""The views of module calls, provider versions and root modules."""

import uuid

import pytest

from tests.support.servers.service import running_server
from tests.support.states.documents import output, remote_state, resource, state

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


AWS = "registry.terraform.io/hashicorp/aws"
_SOURCES = "provider, version, recorded_by"


def see(backend, modules=None, providers=None, outputs=None):
    """Record a checkout, as a refresh does."""
    backend.server.call(
        "record_checkout",
        state=backend.name,
        modules=modules or {},
        providers=providers or {},
        outputs=outputs or {},
    )


def warnings_of(backend, sql):
    answer = backend.server.client.post("/v1/query", json={"sql": sql}).raise_for_status().json()
    return "\n".join(answer.get("warnings", []))


def test_a_state_names_its_providers(backend):
    aliased = resource("a", type="aws_vpc", provider=f'module.m.provider["{AWS}"].eu')
    legacy = resource("b", type="null_resource", provider="provider.null")
    backend.post(state(1, aliased, legacy, resource("c"))).raise_for_status()
    assert rows(backend, "provider_versions", _SOURCES) == [
        ("registry.terraform.io/-/null", None, "state"),
        (AWS, None, "state"),
    ]
    backend.post(state(2)).raise_for_status()
    assert rows(backend, "provider_versions", _SOURCES) == []


def test_a_refresh_never_replaces_the_record_of_an_apply(backend):
    vpc = resource("a", type="aws_vpc", provider=f'provider["{AWS}"]')
    backend.post(state(1, vpc)).raise_for_status()
    see(backend, {"module.a": V2}, {AWS: "6.0.0"})
    assert rows(backend, "provider_versions", _SOURCES) == [(AWS, "6.0.0", "refresh")]
    assert rows(backend, "module_calls", "version, recorded_by") == [("2.0.0", "refresh")]
    assert rows(backend, "root_modules", "recorded_at") == [(None,)]

    record(backend, {"module.a": V1}, {AWS: "5.0.0"})
    see(backend, {"module.a": V2, "module.b": V2}, {AWS: "6.1.0"})
    assert rows(backend, "provider_versions", _SOURCES) == [(AWS, "5.0.0", "apply")]
    assert rows(backend, "module_calls", "version, recorded_by") == [("1.0.0", "apply")]

    record(backend, {"module.a": V1, "module.b": None})  # a scoped apply
    assert rows(backend, "module_calls", "version, recorded_by") == [
        ("1.0.0", "apply"),
        ("2.0.0", "refresh"),
    ]


def test_a_refresh_only_adds_to_the_outputs_that_are_read(backend):
    block, columns = "data.terraform_remote_state.upstream", "outputs, recorded_by"
    upstream = backend.server.backend()
    upstream.post(state(1, outputs={"vpc": output("a"), "zone": output("b")})).raise_for_status()
    backend.post(state(1, remote_state(upstream.name))).raise_for_status()
    assert rows(backend, "remote_state_reads", columns) == [(None, None)]

    see(backend, outputs={block: ["vpc"]})
    see(backend, outputs={block: ["cidr"]})
    see(backend)
    assert rows(backend, "remote_state_reads", columns) == [(["cidr", "vpc"], "refresh")]
    # Plans and masks take every output for used, as before.
    (consumer,) = backend.server.call("output_consumers", state=upstream.name)
    assert consumer["outputs"] is None
    used = "select outputs from kl_internal.upstreams where state_id = kl.state_id(%(name)s)"
    assert backend.server.rows(used, name=backend.name) == [(None,)]

    reads = [{"block": block, "outputs": ["zone"], "instances": {block: upstream.name}}]
    backend.server.call("record_state_reads", state=backend.name, reads=reads, complete=True)
    see(backend, outputs={block: None})
    assert rows(backend, "remote_state_reads", columns) == [(["zone"], "apply")]


@pytest.mark.costly
def test_a_query_names_the_states_without_a_record_or_a_refresh(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        backend = server.backend("app")
        backend.post(state(1, resource("a"), remote_state("app"))).raise_for_status()
        queries = {
            "table provider_versions": "no record of the provider versions of app",
            "table module_calls": "no record of the module calls of app",
            "select outputs from remote_state_reads": "no record of the read outputs of app",
            "table drift": "no refresh covers app (never refreshed)",
            "select from drift, incomplete_states": "no refresh covers app (never refreshed)",
            "select count(*) from findings": "no refresh covers app (never refreshed)",
        }
        for sql, words in queries.items():
            assert words in warnings_of(backend, sql)
        assert warnings_of(backend, "select reads_state from remote_state_reads") == ""
        for view in ("provider_versions", "module_calls", "root_modules", "drift"):
            one_state = f"select * from {view} where state_name = "
            assert " app" in warnings_of(backend, one_state + "'app'")
            assert " app" not in warnings_of(backend, one_state + "'other'")

        see(backend, outputs={"data.terraform_remote_state.upstream": []})
        run_id = server.call("begin_refresh", state="app")["run_id"]
        empty = {"gone": [], "upgraded": [], "resources": []}
        server.call("commit_refresh", state="app", run_id=run_id, checked=1, **empty)
        assert [warnings_of(backend, sql) for sql in queries] == [""] * len(queries)
