"""What a typed view shows, on a direct connection and through kl query."""

from decimal import Decimal

import psycopg
import pytest

from tests.support.estates import real_aws
from tests.support.servers.placing import run_kld
from tests.support.servers.service import running_server
from tests.support.servers.typed_views import (
    ACME,
    attributes,
    columns_of,
    compare_with_documents,
    import_schemas,
    renew,
)
from tests.support.states.documents import state
from tests.support.states.masked_readers import MASK, rows
from tests.support.states.old_states import block, old_state

FIELDS = attributes(mode="string", port="number")
BOX = attributes(
    address="string",
    labels=["map", "string"],
    name="string",
    open="bool",
    size="number",
    type="string",
    zones=["set", "string"],
) | {
    "block_types": {
        "lid": {"nesting_mode": "list", "max_items": 1, "block": FIELDS},
        "rule": {"nesting_mode": "set", "block": FIELDS},
    }
}
LID = {"mode": "shut", "port": 22}
FULL = {"name": "n", "open": True, "size": 0.1, "zones": ["a", 'b"'], "lid": [LID]}
BOXES = {
    "full": FULL | {"address": "here", "type": "A", "rule": [LID, LID | {"port": 443}]},
    "empty": {"name": "", "open": None, "size": "", "zones": [], "lid": [], "labels": {}},
    "odd": {"name": 1, "open": "true", "size": [1], "zones": [["a"]], "lid": [LID, LID]},
    "newer": {"lid": LID},
    "bare": {"lid": [{"mode": ""}]},
    "masked": FULL,
}
SHOWN = ["lid", "name", "open", "size", "zones", "lid__mode", "lid__port"]


@pytest.fixture(scope="module")
def server(cluster):
    with cluster.clone() as database, running_server(database) as server:
        import_schemas(database, {"acme_box": BOX})
        for name, values in BOXES.items():
            box = block("acme_box", values, source=ACME)
            if name == "masked":
                marks = [[{"type": "get_attr", "value": key}] for key in values]
                box["instances"][0]["sensitive_attributes"] = marks
            server.backend(name).post(state(1, box)).raise_for_status()
        kinds = ("aws_alb", "aws_vpc", "aws_default_vpc", "aws_s3_bucket_object", "kubernetes_pod")
        network = [block(kind, {"id": kind}) for kind in kinds]
        network[0]["instances"][0] |= {
            "attributes": {"id": "aws_alb", "tags": {"owner": "hidden"}},
            "sensitive_attributes": [[{"type": "get_attr", "value": "tags"}]],
        }
        lookup = block("aws_vpc", {"id": "looked up"}, mode="data")
        server.backend("network").post(state(1, *network, lookup)).raise_for_status()
        unknown = old_state(58, block("corp_widget", {"id": "w"}))
        server.backend("legacy").post(unknown, source="import").raise_for_status()
        assert "9 created" in renew(database)
        yield server


def select(server, query):
    return rows(server.database, query, role="kl_query")


def ask(server, query):
    return server.client.post("/v1/query", json={"sql": query})


def warnings_of(server, query):
    return ask(server, query).raise_for_status().json().get("warnings", [])


def test_the_columns_come_from_the_schema(server):
    assert columns_of(server.database, "acme_box") == {
        "address_": "text",
        "labels": "jsonb",
        "lid": "jsonb",
        "name": "text",
        "open": "boolean",
        "rule": "jsonb",
        "size": "numeric",
        "type": "text",
        "zones": "text[]",
        "lid__mode": "text",
        "lid__port": "numeric",
    }


@pytest.mark.parametrize(
    ("name", "values", "unreadable"),
    [
        ("full", ([LID], "n", True, Decimal("0.1"), ["a", 'b"'], "shut", 22), []),
        ("empty", (None,) * 7, []),
        ("odd", ([LID, LID], *(None,) * 6), SHOWN[1:]),
        ("newer", (LID, None, None, None, None, "shut", 22), []),
        ("bare", ([{}], *(None,) * 6), []),
        ("masked", (MASK, MASK, None, None, None, MASK, None), SHOWN),
    ],
)
def test_values(server, name, values, unreadable):
    box = f"from types.acme_box where state_name = '{name}'"
    assert select(server, f"select {', '.join(SHOWN)} {box}") == [values]
    assert select(server, f"select _unreadable {box}") == [(unreadable,)]


def test_masked_tags_are_named(server):
    assert select(server, "select _unreadable from types.aws_lb") == [(["tags", "tags_"],)]


def test_postgresql_rejects_a_typo(server):
    with pytest.raises(psycopg.errors.UndefinedColumn):
        select(server, "select from types.aws_lb where not intrnal")


@pytest.mark.parametrize(
    ("view", "ids"),
    [
        ("aws_lb", ["aws_alb"]),
        ("kubernetes_pod_v1", ["kubernetes_pod"]),
        ("aws_vpc", ["aws_default_vpc", "aws_vpc"]),
        ("aws_default_vpc", ["aws_default_vpc"]),
    ],
)
def test_a_view_has_the_managed_objects_of_its_synonyms(server, view, ids):
    assert select(server, f"select array_agg(id order by id) from types.{view}") == [(ids,)]


@pytest.mark.parametrize(
    ("query", "words"),
    [
        ("select from types.acme_box where open", "open is masked in 1 object of acme_box"),
        ("select size from types.acme_box", "size is masked"),
        ("select from types.acme_box as b where b.lid__port = 22", "lid[0].port is masked"),
        ("with b as (select * from types.acme_box) select from b where open", "open is masked"),
        ("select from types.acme_box join types.aws_lb using (name)", "name is masked"),
        ("select from types.acme_box where type = 'A'", "because of another provider release"),
        ("select rule ->> 'port' from types.acme_box", "jsonb_path_query(rule, '$[*].port ?"),
        ("select rule @? '$.prt' from types.acme_box", "has the attribute rule.prt"),
    ],
)
def test_the_warnings_of_inventory_remain(server, query, words):
    assert words in " ".join(warnings_of(server, query))


@pytest.mark.variant
@pytest.mark.parametrize(
    "query",
    [
        "select * from types.aws_vpc",
        "select open or 'open' = any (_unreadable) from types.acme_box where state_name = 'masked'",
        "select name from types.acme_box where state_name = 'masked'",
        "select from types.acme_box where state_name = 'full' and open and type = 'A'",
        "select from types.acme_box where state_name = 'empty' and zones is null",
        "select from types.acme_box, types.aws_lb as lb where lb.name = 'n'",
    ],
)
def test_a_correct_query_gets_no_warning(server, query):
    assert warnings_of(server, query) == []


@pytest.mark.variant
def test_another_view_of_the_schema_counts_as_its_text(server):
    server.superuser.execute(
        "create view types.own as table kl.inventory; grant select on types.own to kl_analyst"
    )
    assert "legacy (no schema" in " ".join(warnings_of(server, "select properties from types.own"))
    assert warnings_of(server, "select address from types.own") == []


@pytest.mark.variant
@pytest.mark.parametrize(
    ("relation", "advice"),
    [
        ("types.aws_subnet", "kld views aws_subnet"),
        ("types.aws_vpc order by vpc_id", "type_attributes lists the columns"),
        ("types.nothing", "kld views"),
        ("aws_vpc", "the view of the type aws_vpc is types.aws_vpc"),
        ("types.aws_vpcs", "is types.aws_vpc"),
    ],
)
def test_a_missing_view_or_column_gets_the_remedy(server, relation, advice):
    assert advice in ask(server, f"table {relation}").text


@pytest.mark.variant
def test_the_list_of_attributes_names_the_columns(server):
    page = server.client.get("/ui/ask?type=acme_box").text
    assert "types.acme_box" in page
    assert "lid__port" in page


@pytest.mark.parametrize(
    ("source", "words"),
    [
        ("types.aws_vpc", "this policy would never see a plan"),
        (
            "planned_resources where resource_id in (select id from types.aws_vpc)",
            "has the old values",
        ),
    ],
)
def test_a_policy_must_read_the_plan(server, tmp_path, source, words):
    file = tmp_path / "policy.sql"
    file.write_text(f"select state_name, address, 'no' as message from {source}")
    url = server.database.conninfo("kl_query")
    assert words in run_kld(server.database, "policy", "add", "p", str(file), "--query-url", url)


@pytest.mark.costly
def test_every_column_of_a_real_state(newest_cluster):
    with newest_cluster.clone() as database, running_server(database) as server:
        server.backend("real").post(real_aws.document(428, "real")).raise_for_status()
        assert "no view" not in renew(database)
        assert compare_with_documents(server) > 3000


def test_the_columns_that_mislead_have_a_description(server):
    query = """
        select attname, description
        from pg_attribute join pg_description on (objoid, objsubid) = (attrelid, attnum)
        where attrelid = 'types.acme_box'::regclass
    """
    comments = dict(select(server, query))
    assert "the column lid__FIELD, or lid -> 0 ->> 'FIELD'" in comments.pop("lid")
    assert "is in the column address_" in comments.pop("address")
    assert "An empty list is null" in comments.pop("zones")
    assert "An empty list or map is null" in comments.pop("rule")
    assert comments.keys() == {"labels", "address_", "_unreadable"}


@pytest.mark.parametrize(
    ("query", "warns"),
    [
        ("select 1 from types.acme_box where address = 'here'", True),
        ("select address from types.acme_box", True),
        ("select address, address_ from types.acme_box", False),
        ("select address from types.acme_box where state_name = 'empty'", False),
        ("select address, region, tags from types.aws_lb", False),
    ],
)
def test_a_column_that_hides_values_gets_a_warning(server, query, warns):
    assert any("own attribute" in line for line in warnings_of(server, query)) is warns
