"""Readers: history, diff, timeline, graph, tags."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest
from psycopg.rows import dict_row

from tests.support.servers.clusters import Cluster, Connection, Database
from tests.support.servers.writing import put
from tests.support.states.documents import Json, instance, resource, state

CASES = Path(__file__).parents[1] / "cases"

Row = dict[str, Any]
Ask = Callable[..., list[Row]]


def _lived(serial: int, size: int | None, url: str = "u1") -> Json:
    """Return a state whose resource a has a size; None: without it."""
    resources = [resource("other")]
    if size is not None:
        attributes = {"id": "a", "size": size, "list": [{"x y": 1}, {"x y": size}]}
        resources.append(resource("a", instance(attributes)))
    return state(serial, *resources, outputs={"url": {"value": url, "type": "string"}})


def _needs(*names: str) -> Json:
    return instance(dependencies=[f"terraform_data.{name}" for name in names])


def _apply(database: Database, lock_id: str, *documents: Json) -> None:
    """Write documents as one apply does that saves several times."""
    info = json.dumps({"ID": lock_id, "Operation": "OperationTypeApply", "Who": "ann@ci"})
    with database.connect() as server:
        server.execute("select kl.lock_state('lived', %s)", (info,))
        put(database, "lived", *documents, source="http_backend", lock_id=lock_id)
        server.execute("select kl.unlock_state('lived', %s)", (lock_id,))


@pytest.fixture(scope="module")
def readers(cluster: Cluster) -> Iterator[Database]:
    """A database with the states that these tests read."""
    with cluster.clone() as database:
        put(database, "lived", _lived(1, 1), _lived(2, 2), _lived(3, None))
        # a is gone and back during one apply, and changed twice.
        _apply(database, "run", _lived(4, 3), _lived(5, None), _lived(6, 4), _lived(7, 5, "u2"))
        put(
            database,
            "chain",
            state(
                1,
                resource("a"),
                resource("b", _needs("a")),
                resource("c", _needs("a", "b")),  # Terraform lists indirect dependencies, too
                resource("d", _needs("gone")),
            ),
        )
        for number in ("05", "07", "08", "19", "20"):
            (folder,) = CASES.glob(f"{number}-*")
            put(database, number, (folder / "state.json").read_bytes())
        yield database


@pytest.fixture
def analyst(readers: Database) -> Iterator[Connection]:
    """A session of the login for questions."""
    with readers.connect("kl_query") as session:
        yield session


@pytest.fixture
def ask(analyst: Connection) -> Ask:
    """Return the rows of a query as dictionaries."""

    def ask(query: str, *values: object) -> list[Row]:
        with analyst.cursor(row_factory=dict_row) as cursor:
            return cursor.execute(query.encode(), values).fetchall()

    return ask


def test_a_change_is_one_row_however_often_terraform_saved(ask: Ask) -> None:
    columns = ("version_no", "versions", "added", "changed", "removed", "actor")
    rows = ask("select * from state_history('lived')")
    assert [tuple(row[column] for column in columns) for row in rows] == [
        (7, 4, 1, 0, 0, "ann@ci"),
        (3, 1, 0, 0, 1, "kl_server"),
        (2, 1, 0, 1, 0, "kl_server"),
        (1, 1, 2, 0, 0, "kl_server"),
    ]
    assert len(ask("select * from state_history('lived', p_every_save => true)")) == 7
    assert [row["version_no"] for row in ask("select * from state_history('lived', 2)")] == [7, 3]


def test_a_diff_without_versions_shows_the_last_change(ask: Ask) -> None:
    rows = ask("select d.change, d.address, d.changes from diff_versions('lived') as d")
    assert rows == [
        {
            "change": "changed",
            "address": "output.url",
            "changes": [{"path": "value", "old": "u1", "new": "u2"}],
        },
        {"change": "added", "address": "terraform_data.a", "changes": None},
    ]


def _diff(ask: Ask, from_: str, to: str) -> list[tuple[str, str]]:
    rows = ask("select * from diff_versions('lived', %s, %s) as d where d.type <> ''", from_, to)
    return [(row["change"], row["address"]) for row in rows]


@pytest.mark.variant
def test_a_refresh_without_changes_is_not_the_last_change(database: Database) -> None:
    put(database, "s", state(1, resource("a")))
    put(database, "s", state(2, resource("a"), resource("b")))
    put(database, "s", state(3, resource("a"), resource("b")), source="refresh")
    with database.connect() as conn:
        query = "select d.change, d.address from kl.diff_versions('s') as d"
        assert conn.execute(query).fetchall() == [("added", "terraform_data.b")]
        put(database, "s", state(4, resource("b")))
        query = "select h.version_no, h.removed from kl.state_history('s') as h"
        assert conn.execute(query).fetchall() == [(4, 1), (2, 0), (1, 0)]


@pytest.mark.variant
def test_a_diff_goes_both_ways_and_from_nothing(ask: Ask) -> None:
    assert _diff(ask, "v2", "v3") == [("removed", "terraform_data.a")]
    assert _diff(ask, "v3", "v2") == [("added", "terraform_data.a")]
    assert _diff(ask, "v3", "v3") == []
    assert _diff(ask, "v1", "current") == [("changed", "terraform_data.a")]
    assert _diff(ask, "previous", "v2") == [("changed", "terraform_data.a")]
    assert len(_diff(ask, "v0", "v1")) == len(_diff(ask, "previous", "v1")) == 2
    (row,) = ask("select * from diff_versions('lived', 'v2', 'v1') as d")
    assert row["changed_parts"] == ["attributes"]
    assert row["changes"] == [
        {"path": 'list[1]["x y"]', "old": 2, "new": 1},
        {"path": "size", "old": 2, "new": 1},
    ]


def test_a_timeline_shows_what_each_change_did(ask: Ask) -> None:
    rows = ask("select * from resource_timeline('lived', 'terraform_data.a')")
    assert [(r["create_version_no"], r["status"], r["delete_version_no"]) for r in rows] == [
        (1, "superseded", 2),
        (2, "removed", 3),
        (7, "restored", None),
    ]
    assert [change["path"] for change in rows[1]["changes"]] == ['list[1]["x y"]', "size"]
    assert rows[0]["changes"] is rows[2]["changes"] is None
    (row,) = ask("select * from resource_timeline('lived', 'resource.terraform_data.other')")
    assert row["status"] == "current"
    outputs = ask("select * from resource_timeline('lived', 'output.url')")
    assert [row["attributes"] for row in outputs] == ["u1", "u2"]


@pytest.mark.variant
def test_deposed_objects_and_instances_have_timelines_of_their_own(ask: Ask) -> None:
    rows = ask("select * from resource_timeline('08', 'widget_thing.both')")
    assert [row["deposed_key"] for row in rows] == [None, "00000001", "00000002"]
    assert len(ask("select * from resource_timeline('05', 'terraform_data.k')")) == 20
    for state_name in ("05", "07"):
        for row in ask("select r.address from resources as r where r.state_name = %s", state_name):
            found = ask("select * from resource_timeline(%s, %s)", state_name, row["address"])
            assert [entry["address"] for entry in found] == [row["address"]]


@pytest.mark.variant
def test_a_key_is_found_in_its_composed_form_too(ask: Ask) -> None:
    composed, decomposed = 'terraform_data.k["\u00e9"]', 'terraform_data.k["e\u0301"]'
    for address in (composed, decomposed):
        (row,) = ask("select * from resource_at('05', %s)", address)
        assert row["address"] == decomposed


def test_every_kind_of_reference_means_a_version(ask: Ask, readers: Database) -> None:
    with readers.connect() as server:
        server.execute("select * from kl.set_tag('lived', 'good one', 'v2')")
    (second,) = ask(
        "select v.version_id::text as id, v.created_at::text as at from state_versions as v"
        " where v.state_name = 'lived' and v.version_no = 2"
    )
    for reference in ("v2", "@5", "2", "good one", second["id"], second["id"][:13], second["at"]):
        assert ask("select version_no('lived', %s) as no", reference) == [{"no": 2}], reference
    assert ask("select version_no('lived', 'previous') as no") == [{"no": 3}]


def test_tags_move_and_are_events(readers: Database) -> None:
    with readers.connect() as server:
        assert server.execute("select * from kl.set_tag('chain', 't')").fetchone() == (1, None)
        assert server.execute("select * from kl.set_tag('chain', 't', 'v1')").fetchone() == (1, 1)
        assert server.execute("select tag, version_no from kl.list_tags('chain')").fetchall() == [
            ("t", 1)
        ]
        assert server.execute("select kl.unset_tag('chain', 't')").fetchone() == (1,)
        kinds = server.execute("select e.kind from kl.events as e where e.state_name = 'chain'")
        assert [kind for (kind,) in kinds] == ["tag_set", "tag_set", "tag_unset"]
        with pytest.raises(psycopg.Error) as refused:
            server.execute("select kl.unset_tag('chain', 't')")
        assert refused.value.sqlstate == "KL202"
        for tag in ("", " a", "v1", "7", "@x", "current", "2026-01-02", "abcdef01", "a\nb"):
            with pytest.raises(psycopg.Error) as refused:
                server.execute("select kl.set_tag('chain', %s)", (tag,))
            assert refused.value.sqlstate == "KL001", tag


def _walk(ask: Ask, function: str, state_name: str, address: str) -> list[tuple[str, int]]:
    rows = ask(f"select * from {function}(%s, %s)", state_name, address)
    return [(row["address"], row["depth"]) for row in rows]


def test_depth_counts_direct_dependencies(ask: Ask) -> None:
    assert _walk(ask, "blast_radius", "chain", "terraform_data.a") == [
        ("terraform_data.b", 1),
        ("terraform_data.c", 2),
    ]
    assert _walk(ask, "dependencies_of", "chain", "terraform_data.c") == [
        ("terraform_data.b", 1),
        ("terraform_data.a", 2),
    ]
    rows = ask("select * from dependencies_of('chain', 'terraform_data.c', 1)")
    assert [row["address"] for row in rows] == ["terraform_data.b"]
    (row,) = ask("select * from dependencies_of('chain', 'terraform_data.d')")
    assert (row["address"], row["config_address"]) == (None, "terraform_data.gone")


@pytest.mark.variant
def test_a_ring_comes_to_an_end(ask: Ask) -> None:
    assert _walk(ask, "blast_radius", "20", "widget_thing.a") == [
        ("widget_thing.c", 1),
        ("widget_thing.leaf", 1),
        ("widget_thing.b", 2),
    ]
    assert len(_walk(ask, "dependencies_of", "20", "widget_thing.leaf")) == 3


@pytest.mark.variant
def test_dependencies_have_no_keys_so_all_instances_count(ask: Ask) -> None:
    assert _walk(ask, "blast_radius", "19", 'module.site["eu"].widget_thing.created') == [
        ('module.site["eu"].widget_thing.dependent', 1),
        ('module.site["us.1"].widget_thing.dependent', 1),
        ('widget_dns.rec["eu"]', 2),
    ]
    assert ask(
        "select count(d.depends_on_address) as edges from resource_dependencies as d"
        " where d.state_name = '19'"
    ) == [{"edges": 14}]


@pytest.mark.variant
def test_a_graph_leaves_out_what_follows(ask: Ask) -> None:
    rows = ask("select * from dependency_graph('chain')")
    assert [(row["config_address"], row["instances"], row["depends_on"]) for row in rows] == [
        ("terraform_data.a", 1, []),
        ("terraform_data.b", 1, ["terraform_data.a"]),
        ("terraform_data.c", 1, ["terraform_data.b"]),
        ("terraform_data.d", 1, ["terraform_data.gone"]),
        ("terraform_data.gone", 0, []),
    ]
    rows = ask("select * from dependency_graph('chain', 'terraform_data.b', true)")
    assert [(row["config_address"], row["depth"]) for row in rows] == [
        ("terraform_data.b", 0),
        ("terraform_data.c", 1),
    ]


@pytest.mark.variant
def test_readers_follow_a_lateral_join(ask: Ask) -> None:
    rows = ask(
        "select s.object_count, (select count(*) from resources_at(s.state)) as found"
        " from states as s"
    )
    assert all(row["object_count"] == row["found"] for row in rows)
    rows = ask(
        "select * from resource_changes as c where c.state_name = 'lived' and c.change = 'added'"
        " order by c.version_no"
    )
    assert [row["version_no"] for row in rows if row["address"] == "terraform_data.a"] == [1, 4, 6]


def test_who_reads_the_outputs_of_a_state(database: Database) -> None:
    config = {"value": {"address": "https://h:8/x/v1/states/a%2Fb?x=1"}, "type": "dynamic"}
    reader = instance({"backend": "http", "config": config})
    block = resource("r", reader, mode="data", type="terraform_remote_state")
    put(database, "a/b", state())
    put(database, "reader", state(1, block))
    with database.connect("kl_query") as analyst:
        found = analyst.execute(
            "select state_name, address from output_consumers('a/b')"
        ).fetchall()
        assert found == [("reader", "data.terraform_remote_state.r")]


def test_status_sizes_and_freshness(ask: Ask) -> None:
    (row,) = ask("select state_status('lived') as status")
    assert row["status"]["current_version"]["objects"] == 2
    assert row["status"]["locks"] == row["status"]["apply_runs"] == []
    (row,) = ask("select * from state_sizes where state_name = 'lived'")
    assert (row["versions"], row["object_count"], row["row_count"]) == (7, 2, 8)
    assert row["bytes"] > row["history_bytes"] > 0
    (row,) = ask("select * from freshness where state_name = 'lived'")
    assert (row["last_apply_version_no"], row["last_refresh_at"]) == (7, None)
    names = [row["name"] for row in ask("select * from list_states()")]
    assert names == ["05", "07", "08", "19", "20", "chain", "lived"]


@pytest.mark.variant
def test_a_lock_is_part_of_the_status(readers: Database) -> None:
    info = json.dumps({"ID": "x", "Operation": "OperationTypeApply", "Who": "eve"})
    with readers.rolled_back("kl_server") as server:
        server.execute("select kl.lock_state('chain', %s)", (info,))
        row = server.execute("select kl.state_status('chain')").fetchone()
        assert row is not None
        assert [lock["who"] for lock in row[0]["locks"]] == ["eve"]
        assert row[0]["reservations"] == []  # only runs of the protocol have them
        listed = server.execute("select locked_by from kl.list_states() where name = 'chain'")
        assert listed.fetchone() == ("eve",)


@pytest.mark.variant
@pytest.mark.parametrize(
    ("query", "sqlstate"),
    [
        ("select state_id('nope')", "KL201"),
        ("select state_id('a//b')", "KL001"),
        ("select state_id('ws_0/env_0/a')", "KL206"),
        ("select version_no('lived', 'v9')", "KL202"),
        ("select version_no('lived', '@7')", "KL202"),
        ("select * from diff_versions('lived', 'x')", "KL202"),
        ("select * from resources_at('lived', 'x')", "KL202"),
        ("select * from resource_timeline('lived', 'a.b')", "KL203"),
        ("select * from blast_radius('chain', 'a.b')", "KL203"),
        ("select * from state_history('nope')", "KL201"),
        ("select * from output_consumers('nope')", "KL201"),
        ("select * from dependency_graph('nope')", "KL201"),
    ],
)
def test_what_does_not_exist_is_an_error(analyst: Connection, query: str, sqlstate: str) -> None:
    with pytest.raises(psycopg.Error) as refused:
        analyst.execute(query.encode())
    assert refused.value.sqlstate == sqlstate
    assert isinstance(json.loads(refused.value.diag.message_detail or ""), dict)
