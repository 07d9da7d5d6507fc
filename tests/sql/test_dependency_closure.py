"""The server follows a client's edges, checks them against the state, and finds new readers."""

import pytest

from tests.support.states.documents import instance, resource, state

GRANT, REPO, TEAM = 't.grant["g"]', 't.repo["a"]', 'module.team["x"]'
EDGES = [
    {
        "reader": "t.grant",
        "dependency": "t.repo",
        "keys": {GRANT: [REPO], 't.grant["early"]': ['t.repo["absent"]'], 't.grant["idle"]': []},
    },
    {"reader": "t.repo", "dependency": "module.team", "keys": {REPO: [TEAM]}},
    {"reader": "module.team", "dependency": "t.org"},
]
IDS = {"a": "repo-0a1b2c3d", "b": "repo-4e5f6a7b"}
NAMES = {"a": "web.ui-old", "b": "web.ui"}


def write(
    backend, serial, dependencies=("t.repo", "module.team.t.group"), source="import", **grant
):
    repos = [instance({"id": IDS[key], "name": NAMES[key]}, index_key=key) for key in "ab"]
    reader = instance(grant, index_key="g", dependencies=list(dependencies))
    blocks = resource("repo", *repos, type="t"), resource("grant", reader, type="t")
    backend.post(state(serial, *blocks), source=source).raise_for_status()


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    write(made, 1, repo=NAMES["a"])
    return made


def closure(backend, *objects, edges=EDGES):
    rows = backend.server.call(
        "dependency_closure", state=backend.name, objects=objects, edges=edges
    )
    return {row["address"]: row["instances"] for row in rows}


@pytest.mark.parametrize(
    ("start", "repos", "teams"),
    [
        (GRANT, [REPO], [TEAM]),
        ('t.grant["early"]', ['t.repo["absent"]'], []),
        ('t.grant["idle"]', [], []),
        ('t.grant["removed"]', None, None),
        ("t.grant", None, None),
    ],
)
def test_keys_are_followed_in_turn(backend, start, repos, teams):
    found = closure(backend, start)
    assert (found["t.repo"], found["module.team"], found["t.org"]) == (repos, teams, None)


def test_a_block_in_all_module_instances_needs_the_whole_module(backend):
    assert closure(backend, "module.team.t.group") == {"module.team": None, "t.org": None}


def test_another_objects_path_explains_no_stored_dependency(backend):
    edges = [{"reader": "t.hook", "dependency": "t.repo", "keys": {"t.hook": [REPO]}}]
    assert closure(backend, "t.hook", edges=edges)["t.repo"] == [REPO]
    assert closure(backend, "t.hook", GRANT, edges=edges)["t.repo"] is None


def plan(backend, name, writes, reads=(), **edges):
    place = {"state": backend.name, "slice": name}
    backend.server.call("create_slice", **place, writes=["t.grant", "t.repo"], permanent=False)
    assert backend.server.call("narrow_slice", **place, writes=writes, reads=reads, **edges)
    return place


@pytest.mark.parametrize(
    ("read", "edges", "is_whole"),
    [(REPO, EDGES, False), (REPO, None, True), (REPO, [], True), (REPO, EDGES[1:], True)],
)
def test_a_lock_trusts_only_the_keys_that_edges_explain(backend, read, edges, is_whole):
    call = backend.server.call
    first = plan(backend, "first", [GRANT], [read], edges=edges)
    assert not call("lock_state", **first, lock_info={"ID": "first"})
    second = plan(backend, "second", ['t.repo["b"]'])
    assert bool(call("lock_state", **second, lock_info={"ID": "second"})) == is_whole


@pytest.mark.parametrize(
    ("repo", "source", "is_stale"),
    [
        (IDS["b"], "import", True),
        (NAMES["b"].upper(), "import", True),
        (IDS["b"], "refresh", False),
    ],
)
def test_a_written_dependent_with_unknown_keys_is_new(backend, repo, source, is_stale):
    place = plan(backend, "plan", [REPO, 't.repo["b"]'])
    backend.server.call("record_destroyed", **place, blocks=["t.repo"], objects=['t.repo["b"]'])
    write(backend, 2, source=source, repo=repo)
    assert backend.server.call("new_dependents", **place) == ([GRANT] if is_stale else [])


def test_a_reader_between_the_probe_and_the_final_plan_is_new(backend):
    write(backend, 2, repo=IDS["b"])
    place = plan(backend, "plan", ['t.repo["b"]'])
    backend.server.call("record_destroyed", **place, blocks=["t.repo"], version_no=1)
    assert backend.server.call("new_dependents", **place) == [GRANT]
