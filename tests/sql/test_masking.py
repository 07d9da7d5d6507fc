"""What analysts see of secrets: nothing, wherever they look."""

import base64
import json
from collections.abc import Iterator
from typing import Any

import psycopg
import pytest

from tests.support.servers.clusters import Cluster, Connection, Database
from tests.support.servers.writing import put
from tests.support.states.documents import ENCRYPTED, Json, instance, resource, state

SECRET = "yak"
MASK = "(sensitive value)"
_VIEWS = """
select c.relname::text from pg_class as c
where c.relkind = 'v' and c.relnamespace = 'kl'::regnamespace order by 1
"""


def attribute(name: str) -> Json:
    """Return a step to an attribute."""
    return {"type": "get_attr", "value": name}


def element(key: int | str) -> Json:
    """Return a step to an element of a list or a map."""
    kind = "number" if isinstance(key, int) else "string"
    return {"type": "index", "value": {"value": key, "type": kind}}


# Each attribute with the paths into it that are sensitive, and what analysts see.
SHAPES: dict[str, tuple[Any, list[list[Json]], Any]] = {
    "plain": (SECRET, [[]], MASK),
    "number": (907, [[]], MASK),
    "absent": (None, [[], [attribute("x")]], None),
    "list": (
        [{"key": SECRET, "name": "a"}, {"key": None, "name": "b"}],
        [[element(0), attribute("key")]],
        [{"key": MASK, "name": "a"}, {"key": None, "name": "b"}],
    ),
    "reordered": ([1, {"k": SECRET}], [[element(0), attribute("k")]], [MASK, {"k": MASK}]),
    "map": ({"a.b": SECRET, "open": "x"}, [[element("a.b")]], {"a.b": MASK, "open": "x"}),
    "other_key": ({"open": "x"}, [[element("gone")]], {"open": "x"}),
    "set": ([{"v": SECRET}], [[attribute("v")]], MASK),
    "scalar": (SECRET, [[attribute("below"), element(0)]], MASK),
    "dynamic": (
        {"value": {"a": {"b": SECRET}}, "type": ["object", {}]},
        [[attribute("a"), attribute("b")]],
        MASK,
    ),
    "nul": (f"{SECRET}\0", [[]], MASK),
    "visible": ("seen", [], "seen"),
}


def document(serial: int) -> Json:
    """Return a document with a secret in every place that can hold one."""
    marks = [[attribute(name), *path] for name, (_, paths, _) in SHAPES.items() for path in paths]
    full: Json = {
        "sensitive_attributes": marks,
        "private": base64.b64encode(f"{SECRET}{serial}".encode()).decode(),
        "identity": {"id": SECRET},
        "future": SECRET,
    }
    values = {name: value for name, (value, _, _) in SHAPES.items()}
    values["plain"] = f"{SECRET}{serial}"
    flat = instance(attributes_flat={"password": SECRET})
    del flat["attributes"]
    remote = {
        "backend": "http",
        "config": {
            "value": {
                "address": f"https://u{SECRET}:{SECRET}@h.example/v1/states/secrets?t={SECRET}",
                "password": SECRET,
                "headers": [SECRET],
            },
            "type": ["object", {}],
        },
        "defaults": {"value": {"x": SECRET}, "type": ["object", {}]},
        "outputs": {"value": {"x": f"{SECRET}{serial}"}, "type": ["object", {}]},
    }
    return state(
        serial,
        resource("a", instance(values, **full), instance(values, deposed="0123abcd", **full)),
        resource("all", instance({"x": SECRET, "n": None}, sensitive_attributes=[[]])),
        resource("flat", flat),
        resource("r", instance(remote), mode="data", type="terraform_remote_state"),
        outputs={
            "secret": {"value": f"{SECRET}{serial}", "type": "string", "sensitive": True},
            "open": {"value": {"sensitive": True}, "type": ["map", "bool"], "deprecated": SECRET},
        },
        check_results=[{"config_addr": "a.b", "objects": [{"failure_messages": [SECRET]}]}],
    )


@pytest.fixture(scope="module")
def secrets(cluster: Cluster) -> Iterator[Database]:
    """A database with a state full of secrets."""
    with cluster.clone() as database:
        put(database, "secrets", document(1), document(2))
        yield database


@pytest.fixture
def analyst(secrets: Database) -> Iterator[Connection]:
    """A session of the login for questions."""
    with secrets.connect("kl_query") as session:
        yield session


def _texts(conn: Connection, query: str) -> str:
    rows = conn.execute(f"select to_jsonb(x)::text from ({query}) as x".encode()).fetchall()
    assert rows, query
    return " ".join(text for (text,) in rows)


def _value(conn: Connection, query: str, *values: object) -> Any:  # noqa: ANN401 - any column
    row = conn.execute(query.encode(), values).fetchone()
    assert row is not None
    return row[0]


def test_no_view_and_no_reader_shows_a_secret(analyst: Connection) -> None:
    for (view,) in analyst.execute(_VIEWS.encode()).fetchall():
        rows = analyst.execute(f"select to_jsonb(v)::text from kl.{view} as v".encode()).fetchall()
        assert SECRET not in str(rows), view
    for query in (
        "select v.raw_state from state_versions as v",
        "select * from diff_versions('secrets')",
        "select * from diff_versions('secrets', 'v0')",
        "select * from resource_timeline('secrets', 'terraform_data.a')",
        "select * from resource_timeline('secrets', 'output.secret')",
        "select * from resources_at('secrets', 'v1')",
        "select * from resource_at('secrets', 'terraform_data.a', 'v1')",
        "select * from find_resources('terraform_data')",
        "select state_status('secrets')",
    ):
        shown = _texts(analyst, query)
        assert SECRET not in shown, query
        assert MASK + "#" not in shown, f"{query}: digests are for comparisons only"


def test_what_is_masked_and_what_is_not(analyst: Connection) -> None:
    shown = _value(
        analyst,
        "select r.attributes from resources as r"
        " where r.address = 'terraform_data.a' and r.deposed_key is null",
    )
    assert shown == {name: expected for name, (_, _, expected) in SHAPES.items()}
    query = "select r.attributes from resources as r where r.name = %s"
    assert _value(analyst, query, "all") == {"x": MASK, "n": None}
    remote = _value(analyst, query, "r")
    assert remote["config"]["value"]["address"] == "https://h.example/v1/states/secrets"
    assert remote["outputs"] == MASK
    outputs = dict(analyst.execute("select o.name, o.value from outputs as o").fetchall())
    assert outputs == {"secret": MASK, "open": {"sensitive": True}}


@pytest.mark.variant
def test_the_output_of_a_store_block_is_masked(database: Database) -> None:
    def stored(text: str) -> Json:
        # For `input = { dsn = var.secret }`, Terraform marks only the unused sensitive_output.
        output = {"value": {"dsn": text}, "type": ["object", {"dsn": "string"}]}
        store = {"input": None, "output": output, "replace": True}
        paths = [[attribute("store"), attribute("sensitive_output")]]
        return resource("a", instance({"id": "a", "store": store}, sensitive_attributes=paths))

    put(database, "s", *(state(n, stored(f"{SECRET}{n}")) for n in (1, 2)))
    with database.connect("kl_query") as analyst:
        shown = _value(analyst, "select r.attributes -> 'store' from resources as r")
        assert shown == {"input": None, "output": MASK, "replace": True}
        for query in (
            "select v.raw_state from state_versions as v",
            "select * from resource_changes",
            "select * from diff_versions('s')",
            "select * from resources_at('s', 'v1')",
        ):
            assert SECRET not in _texts(analyst, query), query


def test_copies_of_a_secret_are_masked_within_the_object(database: Database) -> None:
    tags = {"owner": SECRET, "empty": "", "size": 90210}
    values = {
        "tags": tags,
        "tags_all": tags | {"team": "net"},
        "copies": [{"n": 90210, "x": SECRET}, [SECRET, "", None]],
        "ports": [80, 443],
    }
    marked = instance(values, sensitive_attributes=[[attribute("tags")]])
    put(database, "s", state(1, resource("a", marked), resource("b", instance({"x": SECRET}))))
    query = "select r.attributes from resources as r where r.name = %s"
    with database.connect("kl_query") as analyst:
        assert _value(analyst, query, "a") == {
            "tags": MASK,
            "tags_all": {"owner": MASK, "empty": "", "size": MASK, "team": "net"},
            "copies": [{"n": MASK, "x": MASK}, [MASK, "", None]],
            "ports": [80, 443],
        }
        assert _value(analyst, query, "b") == {"x": SECRET}  # a coincidence


@pytest.mark.variant
def test_the_output_of_terraform_data_is_masked_like_its_input(database: Database) -> None:
    value = {"value": {"password": "geheim"}, "type": ["object", {"password": "string"}]}
    path = [{"type": "get_attr", "value": "input"}, {"type": "get_attr", "value": "password"}]
    secret = instance({"id": "a", "input": value, "output": value}, sensitive_attributes=[path])
    put(database, "s", state(1, resource("a", secret)))
    with database.connect("kl_query") as conn:
        shown = conn.execute("select r.attributes::text from kl.resources as r").fetchall()
    assert "geheim" not in str(shown)


def test_a_diff_tells_that_a_secret_changed_but_not_what_it_is(analyst: Connection) -> None:
    rows = analyst.execute(
        "select d.address, d.changes from diff_versions('secrets') as d where d.deposed_key is null"
    ).fetchall()
    masked = {"old": MASK, "new": MASK}
    assert dict(rows) == {
        "terraform_data.a": [{"path": "plain"} | masked],
        "data.terraform_remote_state.r": [{"path": "outputs"} | masked],
        "output.secret": [{"path": "value"} | masked],
    }


def test_errors_and_plans_tell_nothing(analyst: Connection) -> None:
    for query in (
        "select 1 from resources as r where (r.attributes ->> 'plain')::integer = 0",
        "select 1 from resource_history as r where r.attributes::text::uuid is null",
        "select jsonb_path_query(r.attributes, 'strict $.plain.double()') from resources as r",
        "select (o.value #>> '{}')::date from outputs as o",
        "select query_to_xml($$ select r.attributes from resources as r $$, true, true, '')",
    ):
        try:
            said = str(analyst.execute(query.encode()).fetchall())
        except psycopg.Error as exc:
            said = f"{exc} {exc.diag.message_detail} {exc.diag.context}"
        assert SECRET not in said


def _marked(serial: int, value: str, *, sensitive: bool, name: str = "a") -> Json:
    marks = [[attribute("pin")]] if sensitive else []
    output: Json = {"value": value, "type": "string"} | ({"sensitive": True} if sensitive else {})
    return state(
        serial,
        resource(name, instance({"pin": value}, sensitive_attributes=marks)),
        outputs={"pin": output},
    )


def test_a_mark_covers_all_versions_before_and_after(database: Database) -> None:
    with database.connect("kl_query") as analyst:
        put(database, "s", _marked(1, f"{SECRET}1", sensitive=False))
        assert SECRET in _texts(analyst, "select * from resources")
        put(
            database,
            "s",
            _marked(2, f"{SECRET}2", sensitive=True),
            _marked(3, f"{SECRET}3", sensitive=False),
        )
        for query in (
            "select * from resources",
            "select * from resource_history",
            "select * from outputs",
            "select * from diff_versions('s', 'v1')",
            "select * from diff_versions('s', 'v2')",
            "select v.raw_state from state_versions as v",
            "select * from resources_at('s', 'v1')",
            "select * from resource_timeline('s', 'terraform_data.a')",
            "select * from resource_timeline('s', 'output.pin')",
        ):
            assert SECRET not in _texts(analyst, query), query


@pytest.mark.variant
@pytest.mark.parametrize("to_state", [None, "other"])
def test_a_moved_resource_stays_masked(database: Database, to_state: str | None) -> None:
    # The mark is only in the history of the old address.
    marked = _marked(1, f"{SECRET}1", sensitive=True)
    put(database, "s", marked, _marked(2, f"{SECRET}2", sensitive=False))
    put(database, "other", state(1, resource("x")))
    moves = json.dumps([{"address": "terraform_data.a", "to": "terraform_data.b"}])
    with database.connect() as server, database.connect("kl_query") as analyst:
        server.execute("select kl.move_resources('s', %s, %s, true)", (moves, to_state))
        query = "select r.attributes from resources as r where r.address = 'terraform_data.b'"
        assert _value(analyst, query) == {"pin": MASK}


@pytest.mark.variant
def test_terraform_before_1_8_lists_no_secrets_of_the_schema(database: Database) -> None:
    values = {"id": "i", "list": [{"x": SECRET, "n": 5}], "on": True, "gone": None}
    put(database, "s", state(1, resource("a", instance(values)), terraform_version="1.7.5"))
    query = "select r.attributes from resources as r"
    with database.connect("kl_query") as analyst:
        assert _value(analyst, query) == {
            "id": "i", "list": [{"x": MASK, "n": 5}], "on": True, "gone": None
        }  # fmt: skip
        _cache_schema(database, {"name": "list", "sensitive": True}, {"name": "id"})
        assert _value(analyst, query) == values | {"list": MASK}


def test_a_cached_schema_masks_what_it_calls_sensitive(database: Database) -> None:
    nested = {
        "name": "rules",
        "nested_type": {"nesting": "LIST", "attributes": [{"name": "key", "sensitive": True}]},
    }
    single = {
        "name": "login",
        "nested_type": {"nesting": "SINGLE", "attributes": [{"name": "key", "sensitive": True}]},
    }
    _cache_schema(database, nested, single, {"name": "id", "sensitive": False})
    values = {"id": "a", "rules": [{"key": SECRET, "n": 1}], "login": {"key": SECRET, "user": "u"}}
    put(database, "s", state(1, resource("a", instance(values))))
    with database.connect("kl_query") as analyst:
        assert _value(analyst, "select r.attributes from resources as r") == {
            "id": "a", "rules": [{"key": MASK, "n": 1}], "login": {"key": MASK, "user": "u"}
        }  # fmt: skip


def _cache_schema(database: Database, *attributes: Json) -> None:
    block = {"block": {"attributes": list(attributes), "block_types": []}}
    with database.connect("kl_server") as server:
        server.execute(
            "select kl.cache_provider_schema('terraform.io/builtin/terraform', '1', '{}', %s)",
            (json.dumps({"terraform_data": block}),),
        )


@pytest.mark.variant
def test_an_encrypted_state_shows_no_objects_and_removes_none(database: Database) -> None:
    put(database, "s", state(1, resource("a")))
    put(database, "s", ENCRYPTED)
    with database.connect("kl_query") as analyst:
        for view in ("resources", "outputs", "resource_dependencies"):
            assert analyst.execute(f"select from {view}".encode()).fetchall() == []
        assert _value(analyst, "select d.change from diff_versions('s') as d") == "encrypted"
        timeline = "select t.status from resource_timeline('s', 'terraform_data.a') as t"
        assert _value(analyst, timeline) == "encrypted"
        assert _value(analyst, "select count(*) from resources_at('s', 'v1')") == 1
        for query in (
            "select * from resources_at('s')",
            "select * from blast_radius('s', 'terraform_data.a')",
            "select v.raw_state from state_versions as v where v.version_no = 2",
        ):
            with pytest.raises(psycopg.Error) as refused:
                analyst.execute(query.encode())
            assert refused.value.sqlstate == "KL002"
