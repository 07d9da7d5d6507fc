"""The views about states: one row for what, and what the columns say."""

from typing import Any

import pytest

from tests.support.servers.clusters import Connection, Database
from tests.support.servers.writing import put
from tests.support.states.documents import BUILTIN, LINEAGE, Json, instance, resource, state


def _rows(conn: Connection, query: str) -> list[tuple[Any, ...]]:
    return conn.execute(query.encode()).fetchall()


def _output(value: Any, **members: Any) -> Json:  # noqa: ANN401 - any JSON
    return {"value": value, "type": "string"} | members


def test_every_view_has_its_rows(database: Database) -> None:
    item = instance(
        {"id": "x"},
        index_key="k",
        status="tainted",
        schema_version=2,
        dependencies=["data.a.b", "terraform_data.kept"],
        create_before_destroy=True,
        provider=BUILTIN + '.al["eu"]',
    )
    put(
        database,
        "a/b",
        state(
            3, resource("gone"), resource("kept"), outputs={"o": _output("x"), "p": _output("y")}
        ),
        state(
            4,
            resource("kept", instance({"id": "kept"}), instance({}, deposed="0badcafe")),
            resource("new", item, module='module.m["q"]'),
            outputs={"o": _output("x"), "p": _output("z")},
        ),
    )
    with database.connect("kl_query") as conn:
        assert _rows(
            conn,
            "select state_name, version_no, serial, lineage, terraform_version, object_count,"
            " output_count, encrypted, source, updated_at >= created_at from states",
        ) == [("a/b", 2, 4, LINEAGE, "1.11.4", 3, 2, False, "import", True)]
        assert _rows(
            conn,
            "select version_no, serial, object_count, is_current from state_versions order by 1",
        ) == [(1, 3, 2, False), (2, 4, 3, True)]
        assert _rows(
            conn,
            "select address, module, mode, type, name, index_key, provider, tainted,"
            " schema_version, attributes, dependencies, create_before_destroy, create_version_no,"
            " create_serial, config_address from resources where name = 'new'",
        ) == [
            (
                'module.m["q"].terraform_data.new["k"]', 'module.m["q"]', "managed",
                "terraform_data", "new", "k", BUILTIN + '.al["eu"]', True, 2, {"id": "x"},
                ["data.a.b", "terraform_data.kept"], True, 2, 4, "module.m.terraform_data.new",
            )
        ]  # fmt: skip
        assert _rows(
            conn, "select address, deposed_key, create_version_no from resources order by path"
        )[1:] == [("terraform_data.kept", None, 1), ("terraform_data.kept", "0badcafe", 2)]
        assert _rows(
            conn,
            "select address, create_version_no, delete_version_no, delete_actor"
            " from resource_history where delete_version_no is not null",
        ) == [("terraform_data.gone", 1, 2, "kl_server")]
        assert _rows(
            conn,
            "select name, value, type, sensitive, create_version_no from outputs order by name",
        ) == [("o", "x", "string", False, 1), ("p", "z", "string", False, 2)]
        assert _rows(
            conn,
            "select address, depends_on, depends_on_address from resource_dependencies order by 2",
        ) == [
            ('module.m["q"].terraform_data.new["k"]', "data.a.b", None),
            ('module.m["q"].terraform_data.new["k"]', "terraform_data.kept", "terraform_data.kept"),
        ]
        ((document,),) = _rows(conn, "select v.raw_state from state_versions as v where is_current")
        assert [block["name"] for block in document["resources"]] == ["new", "kept"]
        assert document["outputs"]["p"]["value"] == "z"


@pytest.mark.parametrize(
    ("address", "covers", "covers_not"),
    [
        ("module.web", ['module.web["a"].x.y', "module.web.x.y[0]"], ["module.web2.x.y", "web.x"]),
        ("x.a", ["x.a", "x.a[0]", 'x.a["k.l"]'], ["x.a2", "x.a-b", "module.m.x.a"]),
        ("x.a[1]", ["x.a[1]"], ["x.a[10]", 'x.a["1"]', "x.a"]),
        ('x.a["]"]', ['x.a["]"]'], ['x.a["]."]', 'x.a["]["]']),
        (
            f'module.m["{"k" * 999}"]',
            [f'module.m["{"k" * 999}"].x.y'],
            [f'module.m["{"k" * 998}"].x.y'],
        ),
    ],
)
def test_paths_contain_each_other_as_addresses_do(
    analyst_conn: Connection, address: str, covers: list[str], covers_not: list[str]
) -> None:
    query = """
        select a, p collate "C" >= q.path and p collate "C" < q.path || E'\\x03'
        from kl.address_path(%s) as q (path)
        cross join unnest(%s::text[]) as a
        cross join lateral kl.address_path(a) as p
    """
    rows = analyst_conn.execute(query, (address, covers + covers_not)).fetchall()
    assert dict(rows) == dict.fromkeys(covers, True) | dict.fromkeys(covers_not, False)
    lengths = analyst_conn.execute("select length(kl.address_path(%s))", (address * 3,)).fetchone()
    assert lengths is not None
    assert lengths[0] < 2700  # an index row has no room for more
