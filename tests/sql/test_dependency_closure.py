"""The server follows a client's edges, checks them against the state, and finds new readers."""

import pytest

from tests.support.documents import instance, resource, state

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
        (f"{IDS['b']}-push", "import", True),
        (f'{{"repo":"{NAMES["b"]}"}}', "import", True),
        (f"one\n{NAMES['b']}", "import", True),
        (IDS["a"], "import", False),
        ("web.ui-new webxui", "import", False),
        (IDS["b"], "refresh", False),
    ],
)
def test_a_dependent_that_gains_an_identifier_is_new(backend, repo, source, is_stale):
    place = plan(backend, "plan", [REPO, 't.repo["b"]'])
    backend.server.call("record_destroyed", **place, blocks=["t.repo"], objects=['t.repo["b"]'])
    write(backend, 2, source=source, repo=repo)
    write(backend, 3, repo=repo, level="push")
    assert backend.server.call("new_dependents", **place) == ([GRANT] if is_stale else [])


def test_an_earlier_use_of_the_same_word_hides_no_new_reader(backend):
    write(backend, 2, user=NAMES["b"], repo=NAMES["a"])
    place = plan(backend, "plan", ['t.repo["b"]'])
    backend.server.call("record_destroyed", **place, blocks=["t.repo"])
    write(backend, 3, user=NAMES["b"], repo=NAMES["b"])
    assert backend.server.call("new_dependents", **place) == [GRANT]


def test_a_reader_between_the_probe_and_the_final_plan_is_new(backend):
    write(backend, 2, repo=IDS["b"])
    place = plan(backend, "plan", ['t.repo["b"]'])
    backend.server.call("record_destroyed", **place, blocks=["t.repo"], version_no=1)
    assert backend.server.call("new_dependents", **place) == [GRANT]


KEY = "".join(f"{number}+/\n" for number in range(3000))
TEAMS = {
    "busy": {"id": "1", "slug": "busy-slug", "privacy": "closed"},
    "empty": {
        "id": "2",
        "slug": "empty-slug",
        "privacy": "closed",
        "members": 0,
        "short": "qa",
        "nested": [{"number": 4711, "motto": 'say "no"', "key": KEY}],
    },
}


def write_teams(backend, serial, in_module, **member):
    """Store the teams as the instances of a resource or of a module, and one dependent."""
    if in_module:
        teams = [
            resource("team", instance(values), type="t", module=f'module.m["{key}"]')
            for key, values in TEAMS.items()
        ]
    else:
        instances = [instance(values, index_key=key) for key, values in TEAMS.items()]
        teams = [resource("team", *instances, type="t")]
    block = "module.m.t.team" if in_module else "t.team"
    reader = resource("member", instance(member, dependencies=[block]), type="t")
    backend.post(state(serial, *teams, reader)).raise_for_status()
    return block


@pytest.mark.parametrize(
    ("gained", "in_module", "is_stale"),
    [
        ("empty-slug", False, True),
        ("empty-slug", True, True),
        (4711, False, True),
        ('say "no"', False, True),
        pytest.param(KEY, False, True, id="long"),
        ("qa", False, True),
        ("10.0.0.0/16", False, False),
        ("busy-slug", False, False),
        ("closed", False, False),
        ("closed", True, False),
    ],
)
def test_a_value_that_no_survivor_has_shows_a_new_reader(backend, gained, in_module, is_stale):
    block = write_teams(backend, 2, in_module, teams=["busy-slug"])
    place = {"state": backend.name, "slice": "plan"}
    empty = 'module.m["empty"].t.team' if in_module else 't.team["empty"]'
    backend.server.call("create_slice", **place, writes=[block], permanent=False)
    backend.server.call("record_destroyed", **place, blocks=[block], objects=[empty])
    write_teams(backend, 3, in_module, teams=["busy-slug", gained])
    assert backend.server.call("new_dependents", **place) == (["t.member"] if is_stale else [])
