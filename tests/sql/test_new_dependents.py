"""A plan that destroys an object is stale once another object has begun to depend on it."""

import pytest

from tests.support.servers.plans import apply_is_stale, begin_apply, call, create_plan
from tests.support.states.documents import instance, lock_info, resource, state

GRANT, KEPT, DOOMED, TEAM = 't.grant["g"]', 't.repo["kept"]', 't.repo["doomed"]', 't.team["x"]'
REPO = {"name": "website", "privacy": "closed"}
STORED = (
    resource(
        "repo",
        instance(REPO | {"id": "repo-1"}, index_key="kept"),
        instance(REPO | {"id": "repo-2", "slug": "doomed-slug"}, index_key="doomed"),
        type="t",
    ),
    resource("team", instance({"id": "team-1", "privacy": "closed"}, index_key="x"), type="t"),
    resource("single", instance({"id": "single-1"}), type="t"),
    resource("repo", instance({"id": "repo-3"}), type="t", module='module.m["doomed"]'),
)


@pytest.fixture
def backend(each_service):
    return each_service.backend()


def dependent(value="none", needs="t.repo", name="grant"):
    one = instance({"value": value}, index_key="g", dependencies=[needs] if needs else [])
    return resource(name, one, type="t")


def write(backend, serial, *dependents):
    backend.post(state(serial, *STORED, *dependents)).raise_for_status()


def plan_to_destroy(backend, **details):
    blocks = ["t.repo", "t.team", "t.single", "module.m.t.repo"]
    objects = [DOOMED, TEAM, "t.single", 'module.m["doomed"].t.repo']
    plan = create_plan(backend, "plan", *blocks)
    call(plan, "record_destroyed", blocks=blocks, objects=objects, **details)
    return plan


def has_new_dependent(plan):
    """Also check that the plan is stale exactly then."""
    found = bool(call(plan, "new_dependents"))
    assert apply_is_stale(plan) == found
    return found


def edge(dependency, *instances, reader=GRANT):
    """Without instances, the client could not evaluate the keys that the reader uses."""
    keys = {"keys": {reader: instances}} if instances else {}
    return {"reader": reader.split("[")[0], "dependency": dependency} | keys


def apply_grant(backend, grant, reads=("t.repo",), edges=None):
    """Write the grant in a scoped apply that reports what it reads."""
    plan = create_plan(backend, "bob", "t.grant", reads=["t.repo", "t.team", "module.m.t.repo"])
    call(plan, "narrow_slice", writes=[GRANT], reads=reads, edges=edges)
    begin_apply(plan)
    plan.lock(lock_info("bob")).raise_for_status()
    document = plan.get().json()
    others = [block for block in document["resources"] if block["name"] != "grant"]
    plan.post(document | {"serial": 2, "resources": [*others, grant]}, "bob").raise_for_status()
    plan.unlock(lock_info("bob")).raise_for_status()


@pytest.mark.parametrize(
    ("before", "after", "is_stale"),
    [
        pytest.param([], dependent(), True, id="new object"),
        pytest.param([dependent(needs=None)], dependent(), True, id="new dependency"),
        pytest.param([dependent(name="other")], dependent(), True, id="in place of another"),
        pytest.param([], dependent(needs="t.other"), False, id="of another block"),
        pytest.param([dependent()], dependent("DOOMED-SLUG"), True, id="any other value"),
        pytest.param([dependent()], dependent(), False, id="the same values"),
        pytest.param(
            [dependent(needs="module.m.t.repo")],
            dependent("changed", "module.m.t.repo"),
            True,
            id="of a module",
        ),
        pytest.param(
            [dependent(needs="t.single")],
            dependent("single-1", "t.single"),
            False,
            id="of a block without keys",
        ),
    ],
)
def test_a_write_that_reports_no_reads(backend, before, after, is_stale):
    write(backend, 1, *before)
    plan = plan_to_destroy(backend)
    write(backend, 2, after)
    assert has_new_dependent(plan) == is_stale


def test_a_dependency_in_the_past_or_in_another_state_hides_no_new_one(backend):
    neighbor = backend.server.backend()
    for serial in (1, 2, 3):
        write(neighbor, serial, dependent(serial))
    write(backend, 1, dependent())
    write(backend, 2)
    plan = plan_to_destroy(backend)
    write(backend, 3, dependent())
    assert has_new_dependent(plan)


def test_a_dependency_that_came_and_went_does_not_count(backend):
    write(backend, 1)
    plan = plan_to_destroy(backend)
    write(backend, 2, dependent())
    write(backend, 3, dependent(needs=None))
    assert not has_new_dependent(plan)


@pytest.mark.parametrize(("keys", "is_stale"), [([], True), ([KEPT], False)])
def test_a_changed_dependent_counts_if_its_keys_are_unknown(backend, keys, is_stale):
    write(backend, 1, dependent())
    plan = plan_to_destroy(backend, readers=[GRANT])
    apply_grant(backend, dependent("changed"), edges=[edge("t.repo", *keys)])
    assert has_new_dependent(plan) == is_stale


@pytest.mark.parametrize(
    ("value", "is_stale"),
    [("repo-2 and repo-2", True), ("repo-2\nrepo-2", True), ("repo-2 and repo-20", False)],
)
def test_a_known_reader_counts_if_it_gains_an_identifier(backend, value, is_stale):
    write(backend, 1, dependent("repo-2"))
    plan = plan_to_destroy(backend, readers=[GRANT])
    apply_grant(backend, dependent(value), edges=[edge("t.repo", DOOMED)])
    assert has_new_dependent(plan) == is_stale


THROUGH_A_HOOK = [edge("t.hook"), edge("t.repo", DOOMED, reader="t.hook")]


@pytest.mark.parametrize(
    ("value", "reported", "is_stale"),
    [
        ("repo-2", {"edges": [edge("t.repo", KEPT)]}, False),
        ("repo-2", {"reads": [KEPT, TEAM]}, False),
        ("none", {"reads": [DOOMED]}, True),
        ("none", {"edges": [edge("t.repo", DOOMED)]}, True),
        ("none", {"edges": [edge("t.repo"), edge("t.team", TEAM)]}, True),
        ("none", {"edges": [edge("t.repo", KEPT), *THROUGH_A_HOOK]}, False),
    ],
)
def test_a_new_object_counts_unless_its_run_has_read_only_survivors(
    backend, value, reported, is_stale
):
    write(backend, 1)
    plan = plan_to_destroy(backend, readers=["t.grant"])
    apply_grant(backend, dependent(value), **reported)
    assert has_new_dependent(plan) == is_stale


@pytest.mark.parametrize(
    ("before", "readers", "is_stale"),
    [("none", [], True), ("none", [GRANT], False), ("repo-2", [], False)],
)
def test_reading_a_destroyed_key_counts_unless_the_object_did_so_before(
    backend, before, readers, is_stale
):
    write(backend, 1, dependent(before))
    plan = plan_to_destroy(backend, readers=readers)
    apply_grant(backend, dependent("changed"), edges=[edge("t.repo", DOOMED)])
    assert has_new_dependent(plan) == is_stale


@pytest.mark.parametrize(
    ("reads", "is_stale"), [(['module.m["doomed"].t.repo'], True), ([], False)]
)
def test_an_object_of_a_module_counts_only_if_the_run_has_locked_it(backend, reads, is_stale):
    write(backend, 1, dependent(needs="module.m.t.repo"))
    plan = plan_to_destroy(backend, readers=[])
    edges = [edge("module.m", 'module.m["doomed"]')]
    apply_grant(backend, dependent("changed", "module.m.t.repo"), reads, edges)
    assert has_new_dependent(plan) == is_stale


def test_the_destroyed_blocks_belong_to_one_plan(backend):
    neighbor = backend.server.backend()
    for each in (backend, neighbor):
        write(each, 1)
    others = create_plan(backend, "other", "t.repo"), create_plan(neighbor, "plan", "t.repo")
    plan_to_destroy(backend)
    for each in (backend, neighbor):
        write(each, 2, dependent())
    assert [call(other, "new_dependents") for other in others] == [[], []]


def test_the_destroyed_blocks_are_recorded_once_and_only_for_a_plan(backend):
    write(backend, 1, dependent())
    backend.slice("team", "t.team")
    create_plan(backend, "other", "t.repo")
    plan = create_plan(backend, "plan", "t.repo")
    call(plan, "record_destroyed", blocks=["t.repo"], objects=[DOOMED])
    for slice_name, blocks in (("plan", []), ("other", None), ("team", ["t.team"])):
        arguments = {"state": backend.name, "slice": slice_name, "blocks": blocks}
        response = backend.server.client.post("/v1/call/record_destroyed", json=arguments)
        assert "can be recorded only once" in response.text

    call(plan, "record_destroyed", blocks=["t.repo"], objects=[])
    write(backend, 2, dependent("repo-2"))
    assert has_new_dependent(plan)
