"""Only the objects whose masks or values changed are stale, and a stale row is never shown."""

import json
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import permutations

import pytest

from tests.support.estates.measuring import fill_cache
from tests.support.processes.waiting import wait_for
from tests.support.servers.placing import move_environment
from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.variant

MASK = "(sensitive value)"
SOURCE = "registry.terraform.io/acme/acme"
KINDS = ("shared", "own", "imported")
_STALE = "select name from kl_internal.uncached_resources order by 1"
_MOTTOS = "select attributes ->> 'motto' from kl.resources where type = %s"
_BACKLOGS = "select from kl_internal.cache_backlog union select from kl_internal.change_backlog"


@pytest.fixture
def root(database):
    with database.connect("postgres") as conn:
        yield conn


def column(conn, query, *values):
    return [value for (value,) in conn.execute(query, values or None)]


def thing(name, type_name="acme_thing", **members):
    one = instance({"id": name, "motto": "treetop"})
    return resource(name, one, type=type_name, provider=f'provider["{SOURCE}"]', **members)


def store_schema(conn, kind, release, attributes, type_name="acme_thing", state="s"):
    """Store a schema for all states, for one, or as an import. `attributes`: whether sensitive."""
    if kind == "imported":
        types = [{"source": SOURCE, "mode": "managed", "type": type_name, "shapes": [attributes]}]
        conn.execute("select kl.import_provider_schemas(%s)", (json.dumps(types),))
        return
    listed = [
        {"name": name, "type": "string", "sensitive": is_sensitive}
        for name, is_sensitive in attributes.items()
    ]
    conn.execute(
        "select kl.cache_provider_schema(%s, %s, '{}', %s, p_state => %s)",
        (
            SOURCE,
            release,
            json.dumps({type_name: {"block": {"attributes": listed}}}),
            state if kind == "own" else None,
        ),
    )


def assert_cache_is_right(conn, name="s"):
    assert column(conn, "select problem from kl.verify_state(%s)", name) == []
    fill_cache(conn)
    assert column(conn, _STALE) == []
    assert column(conn, "select problem from kl.verify_state(%s)", name) == []


def test_an_edit_leaves_the_other_objects_cached(database, root):
    def queues(edited):
        sizes = [2 if no < edited else 1 for no in range(60)]
        return [resource(f"q{no:02}", instance({"size": size})) for no, size in enumerate(sizes)]

    put(database, "s", state(1, *queues(0)))
    put(database, "s", state(2, *queues(25)[:-1]), source="http_backend")
    assert column(root, _STALE) == [f"q{no:02}" for no in range(25)]
    sizes = "select attributes -> 'size' from kl.inventory order by address"
    assert column(root, sizes) == [2] * 25 + [1] * 34
    groups = "select sum(objects) from kl_internal.object_groups(null, array[kl.state_id('s')])"
    assert column(root, groups) == [59]
    assert_cache_is_right(root)


@pytest.mark.parametrize("kind", KINDS)
def test_a_schema_makes_only_the_objects_stale_whose_masks_it_changes(database, root, kind):
    put(database, "s", state(1, thing("a"), thing("read", mode="data"), thing("other", "acme_box")))
    store_schema(root, kind, "first", {"motto": False})
    assert column(root, _STALE) == []

    store_schema(root, kind, "sensitive", {"motto": True})
    assert column(root, _STALE) == ["a", "read"]
    assert column(root, _MOTTOS, "acme_thing") == [MASK, MASK]
    past = "select attributes ->> 'motto' from kl.inventory_history where type = 'acme_thing'"
    assert column(root, past) == [MASK]
    assert_cache_is_right(root)

    store_schema(root, kind, "another platform", {"motto": True})
    assert root.execute(_BACKLOGS).fetchall() == []
    store_schema(root, kind, "a new attribute", {"motto": True, "color": False})
    assert column(root, _STALE) == []
    assert_cache_is_right(root)


@pytest.mark.parametrize("kind", KINDS)
def test_a_schema_without_marks_reveals_hidden_strings(database, root, kind):
    put(database, "s", state(1, thing("a"), terraform_version="1.5.7"))
    assert column(root, _MOTTOS, "acme_thing") == [MASK]
    store_schema(root, kind, "first", {"id": False, "motto": False})
    assert column(root, _MOTTOS, "acme_thing") == ["treetop"]
    assert_cache_is_right(root)


def test_the_mark_of_one_state_or_of_a_data_source_is_new_to_the_others(database, root):
    for name in ("s", "other"):
        put(database, name, state(1, thing("a")))
    store_schema(root, "own", "first", {"motto": True})
    types = [{"source": SOURCE, "mode": "data", "type": "acme_thing", "shapes": [{"motto": True}]}]
    root.execute("select kl.import_provider_schemas(%s)", (json.dumps(types),))
    fill_cache(root)
    assert sorted(column(root, _MOTTOS, "acme_thing")) == [MASK, "treetop"]
    store_schema(root, "shared", "first", {"motto": True})
    assert column(root, _MOTTOS, "acme_thing") == [MASK, MASK]


def test_an_exemption_makes_only_its_type_stale(database, root):
    put(database, "s", state(1, thing("a"), thing("other", "acme_box")))
    root.execute("select kl.exempt_attribute('acme_thing', 'motto')")
    assert column(root, _STALE) == ["a"]
    assert_cache_is_right(root)


class Actor:
    """A session whose steps run in order, and may wait for a lock while other actors go on."""

    def __init__(self, stack, database, root):
        self.conn = stack.enter_context(closing(database.connect("postgres", autocommit=False)))
        self._thread = stack.enter_context(ThreadPoolExecutor(1))
        self._root = root
        self.steps: list[Future] = []

    def start(self, step):
        self.steps.append(self._thread.submit(step, self.conn))

    def is_at_rest(self):
        blockers = "select cardinality(pg_blocking_pids(%s))"
        is_blocked = column(self._root, blockers, self.conn.info.backend_pid) != [0]
        return is_blocked or all(step.done() for step in self.steps)


def orders():
    """Each order of the work and the commit of three transactions, such as SFWSFW."""
    return sorted({"".join(order) for order in permutations("SSFFWW")})


def race(database, root, actors, kind, order):
    """Run a schema, a filler and a writer. Once the schema has committed, no secret may show."""
    name, type_name = order, f"acme_{order.lower()}"
    put(database, name, state(1, *(thing(each, type_name) for each in ("cached", "queued", "old"))))
    fill_cache(root)
    root.execute(
        "select kl_internal.invalidate_objects(state_id, array[id]) from kl_internal.resource_cache"
        " where type = %s and name = 'queued'",
        (type_name,),
    )
    moves = json.dumps([{"address": f"{type_name}.old", "to": f"{type_name}.new"}])
    work = {
        "S": lambda conn: store_schema(conn, kind, order, {"motto": True}, type_name, name),
        "F": lambda conn: conn.execute("select kl.fill_cache()"),
        "W": lambda conn: conn.execute(
            "select kl.move_resources(%s, %s, null, true)", (name, moves)
        ),
    }
    for actor in actors.values():
        actor.steps.clear()
    for letter in order:
        actors[letter].start(work.pop(letter, lambda conn: conn.commit()))
        wait_for(lambda: all(actor.is_at_rest() for actor in actors.values()))
        has_schema = [step.done() for step in actors["S"].steps] == [True, True]
        shown = column(root, _MOTTOS, type_name)
        assert shown == [MASK] * 3 if has_schema else len(shown) == 3, order
    for actor in actors.values():
        for step in actor.steps:
            step.result()
    assert column(root, _MOTTOS, type_name) == [MASK] * 3, order
    assert_cache_is_right(root, name)


@pytest.mark.parametrize(
    ("kind", "chosen"),
    [
        ("shared", ["FSFSWW", "WSWSFF", "SWFSWF"]),
        ("own", ["FSSFWW", "SFFSWW", "WSWFSF"]),
        *(pytest.param(kind, orders(), marks=pytest.mark.costly, id=kind) for kind in KINDS),
    ],
)
def test_a_schema_races_with_a_filler_and_a_writer(database, root, kind, chosen):
    with ExitStack() as stack:
        actors = {letter: Actor(stack, database, root) for letter in "SFW"}
        for actor in actors.values():  # so that a failed assertion leaves no actor waiting
            stack.callback(
                root.execute, f"select pg_terminate_backend({actor.conn.info.backend_pid})"
            )
        for order in chosen:
            race(database, root, actors, kind, order)


@pytest.mark.costly
def test_a_limited_analyst_and_another_database(newest_cluster):
    shown = "select name || ' ' || (attributes ->> 'motto') from kl.resources order by 1"
    with (
        newest_cluster.clone() as main,
        newest_cluster.empty_database() as away,
        main.connect("postgres") as root,
    ):
        root.execute("select kl.create_workspace('acme')")
        for name in ("near", "far"):
            (prefix,) = column(root, "select kl.create_environment('acme', %s)", name)
            objects = thing(name), thing(f"{name}_box", "acme_box")
            put(main, f"{prefix}/s", state(1, *objects), login="postgres")
        assert "no corruption" in move_environment(main, "acme/far", away)
        with away.connect("postgres") as there, main.connect("kl_query") as analyst:
            for conn in (root, there):
                fill_cache(conn)
                store_schema(conn, "shared", "first", {"motto": True})
            assert column(root, _STALE) == ["near"]
            assert column(there, _STALE) == ["far"]
            for name in ("near", "far"):
                root.execute("select kl.limit_analyst('kl_query', %s)", ([f"acme/{name}"],))
                assert column(analyst, shown) == [f"{name} {MASK}", f"{name}_box treetop"]
