"""A statement is told of the names that its objects lack or mask, and of nothing else."""

import html
import json
from collections.abc import Iterator

import pytest

from tests.support.servers.clusters import Cluster
from tests.support.servers.service import Server, running_server
from tests.support.states.documents import state, without_schema
from tests.support.states.old_states import block

SERVER = {
    "id": "i-1",
    "ami": "ami-1",
    "key_name": None,
    "public_ip": "192.0.2.1",
    "tags": {"team": "shop"},
    "ebs_block_device": [],
    "metadata_options": [{"http_tokens": "optional"}],
}
WIDGET = {"id": "w", "colour": "red", "settings": {"mykey": "a"}, "rule": [{"port": 1}]}
SERVERS = "select address from inventory where type = 'aws_instance' and "
NO_INDEX = (
    "metadata_options is a list, so metadata_options.http_tokens finds nothing; add an index, as in"
    " properties #>> '{metadata_options,0,http_tokens}'"
)
MASKED = (
    "results may be incomplete: ami is masked in 1 object of aws_instance in shop, so the"
    " statement cannot see its value"
)


def marked(resource, name):
    resource["instances"][0]["sensitive_attributes"] = [[{"type": "get_attr", "value": name}]]
    return resource


@pytest.fixture(scope="module")
def server(cluster: Cluster) -> Iterator[Server]:
    shop = (
        block("aws_instance", SERVER),
        marked(block("aws_instance", SERVER | {"id": "i-2", "ami": "ami-secret"}, "b"), "ami"),
        block("aws_iam_policy", {"id": "p", "policy": '{"Statement": []}'}),
        block("azurerm_storage_account", {"id": "new", "https_traffic_only_enabled": True}),
        block("corp_widget", WIDGET),
        marked(block("corp_vault", {"id": "v", "rule": [{"port": 2}]}), "rule"),
    )
    old = (
        block("aws_instance", SERVER | {"id": "i-3"}),
        block("azurerm_storage_account", {"id": "old", "enable_https_traffic_only": False}),
    )
    with cluster.clone() as database, running_server(database) as server:
        server.backend("shop").post(state(1, *shop)).raise_for_status()
        retired = block("corp_retired", {"id": "r", "flavour": "mint"})
        server.backend("old").post(state(1, *old, retired)).raise_for_status()
        server.backend("old").post(state(2, *old)).raise_for_status()
        yield server


def warnings_of(server, sql):
    response = server.client.post("/v1/query", json={"sql": sql})
    assert response.status_code == 200, response.text
    return response.json().get("warnings", [])


def error_of(server, sql):
    response = server.client.post("/v1/query", json={"sql": sql})
    assert response.status_code == 400, response.text
    return response.text


@pytest.mark.parametrize(
    ("condition", "warning"),
    [
        (
            "properties ->> 'public_ip_address' is not null",
            (
                "no object of aws_instance has the attribute public_ip_address; the nearest name"
                " is public_ip"
            ),
        ),
        (
            "properties ? 'InstanceType'",
            (
                "no object of aws_instance has the attribute InstanceType; the nearest name is"
                " instance_type"
            ),
        ),
        (
            "properties #>> '{ebs_block_device,0,encryptd}' = 'false'",
            (
                "no object of aws_instance has the attribute ebs_block_device[0].encryptd; the"
                " nearest name is encrypted"
            ),
        ),
        (
            "properties @? '$.metadata_options[*] ? (@.http_token == \"optional\")'",
            (
                "no object of aws_instance has the attribute metadata_options.http_token; the"
                " nearest name is http_tokens"
            ),
        ),
        (
            "properties ->> 'colour' = 'red'",
            (
                "no object of aws_instance has the attribute colour; the view type_attributes"
                " lists those that exist"
            ),
        ),
        ("properties -> 'metadata_options' ->> 'http_tokens' = 'optional'", NO_INDEX),
        ("properties -> 'metadata_options' ? 'http_tokens'", NO_INDEX),
        ("properties['metadata_options']['http_tokens'] is null", NO_INDEX),
        ("""properties @> '{"metadata_options": {"http_tokens": "optional"}}'""", NO_INDEX),
        ("properties ->> 'ami' = 'ami-secret'", MASKED),
        ("properties ->> 'ami' = 'another'", MASKED),
    ],
)
def test_a_mistake_in_a_condition_is_named(server, condition, warning):
    assert warnings_of(server, SERVERS + condition) == [warning]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("sql", "words"),
    [
        (
            "select from inventory where type = 'aws_ec2_instance' and properties ? 'ami'",
            "has the type aws_ec2_instance; the nearest name is aws_instance",
        ),
        (
            "select from inventory where type = 'aws_iam_roles'",
            "has only managed objects; the nearest name is aws_iam_role",
        ),
        ("select from inventory where type = 'AWS::EC2::Instance'", "name is aws_instance"),
        (
            "select from (select 'a' as type from inventory where type = 'corp_widgte') as i",
            "name is corp_widget",
        ),
        (
            (
                "select from inventory where type in ('corp_widget', 'aws_instance')"
                " and properties ->> 'colour' = 'red'"
            ),
            "no object of aws_instance has the attribute colour",
        ),
        ("select properties::jsonb ->> 'colur' from inventory", "the nearest name is colour"),
        ("select from inventory where type <> all ('{corp_widgte}')", "name is corp_widget"),
        ("select from inventory where type = 'corp_retired'", "has the type corp_retired"),
        ("select properties ->> 'colur' from inventory", "the nearest name is colour"),
        (
            "select properties -> 'policy' -> 'Statement' from inventory",
            "if it holds JSON, read nullif(properties #>> '{policy}', '(sensitive value)')::jsonb",
        ),
        (
            "select from inventory where properties ->> 'https_traffic_only_enabled' = 'false'",
            (
                "is missing from 1 object of azurerm_storage_account in old, perhaps because of"
                " another provider release; there, the nearest name is enable_https_traffic_only"
            ),
        ),
        (
            "select properties #>> '{rule,0,port}' from inventory",
            "masked in 1 object of corp_vault",
        ),
        ("select count(distinct properties ->> 'ami') from inventory", "ami is masked"),
        ("select properties ->> 'ami', count(*) from inventory group by 1", "ami is masked"),
        (
            "with i as (select * from inventory) select from i where properties ->> 'ami' = ''",
            "ami is masked",
        ),
        (
            (
                "select from inventory as a join inventory as b on b.type = 'corp_widget'"
                " and b.properties ->> 'ami' = a.properties ->> 'public_ip'"
                " where a.type = 'aws_instance'"
            ),
            "no object of corp_widget has the attribute ami",
        ),
        (
            (
                "select properties ->> 'public_pi' from (table inventory union all"
                " select * from inventory_at(now())) as both_times"
            ),
            "no object has the attribute public_pi",
        ),
    ],
)
def test_other_statements_are_told(server, sql, words):
    (warning,) = warnings_of(server, sql)
    assert words in warning


@pytest.mark.variant
@pytest.mark.parametrize(
    "sql",
    [
        SERVERS + "properties ->> 'key_name' is null and properties #>> '{tags,owner}' is null",
        SERVERS + "properties #>> '{ebs_block_device,0,encrypted}' = 'false'",
        SERVERS + "properties @? '$.metadata_options.http_tokens ? (@ == \"$.x\")'",
        SERVERS + "properties ->> 'ami' is not null",
        SERVERS + "properties -> 'security_groups' ? 'web' and properties -> 'tags' ? 'owner'",
        SERVERS + "properties ->> 'ami' = 'ami-1' and state_name = 'old'",
        "select properties ->> 'ami' from inventory order by properties ->> 'ami'",
        "select from inventory where properties ->> 'publicly_accessible' = 'true'",
        "select properties ->> 'engine' from inventory where type = 'aws_db_instance'",
        "select properties ? 'colour' from inventory where type in ('corp_widget', 'aws_instance')",
        (
            "select from inventory where type in ('corp_widget', 'aws_instance')"
            " and (properties ->> 'colour' = 'red' or properties ->> 'public_ip' = '')"
        ),
        "select from resources where type <> 'terraform_remote_state'",
        "select properties -> 'settings' ->> 'other' from inventory",
        "select (properties ->> 'policy')::jsonb -> 'Statement' from inventory",
        "select properties ->> 'flavour' from inventory_history where type = 'corp_retired'",
        (
            "select coalesce(properties ->> 'https_traffic_only_enabled',"
            " properties ->> 'enable_https_traffic_only') from inventory"
        ),
        "select from (select name as type from inventory) as i where type = 'a'",
        "select properties -> 'x' from (select tags as properties from inventory) as i",
        (
            "select from (table inventory union all table inventory) as i"
            " where properties ->> 'https_traffic_only_enabled' = 'false'"
        ),
    ],
)
def test_a_correct_statement_gets_no_warning(server, sql):
    assert warnings_of(server, sql) == []


@pytest.mark.variant
def test_the_cache_changes_no_warning(server):
    reads = (
        '{"paths": [{"steps": ["ami"], "sources": ["inventory"], "is_clear": true,'
        ' "is_compared": true, "reports_masks": true}]}'
    )
    with server.database.rolled_back("postgres") as conn:
        assert conn.execute("select kl.name_notices(%s)", (reads,)).fetchall() == [(MASKED,)]
        conn.execute("select kl.reset_cache('shop')")
        assert conn.execute("select kl.name_notices(%s)", (reads,)).fetchall() == [(MASKED,)]


@pytest.mark.variant
def test_a_statement_that_is_too_long_to_check_says_so(server):
    (warning,) = warnings_of(server, SERVERS + "true" + " " * 10_000)
    assert warning.startswith("could not check the names")


def test_the_attributes_of_a_type(server):
    rows = server.rows(
        "select path, json_type, objects, objects_set, objects_masked, expression"
        " from type_attributes where type = 'aws_instance' and path !~ '^(id|public)'"
    )
    assert sorted(rows) == [
        ("ami", "string", 3, 3, 1, "properties ->> 'ami'"),
        ("ebs_block_device", "array", 3, 0, 0, "properties -> 'ebs_block_device'"),
        ("key_name", "unknown", 3, 0, 0, "properties ->> 'key_name'"),
        ("metadata_options", "array", 3, 3, 0, "properties -> 'metadata_options'"),
        (
            *("metadata_options[0].http_tokens", "string", 3, 3, 0),
            "properties #>> '{metadata_options,0,http_tokens}'",
        ),
        ("tags", "object", 3, 3, 0, "properties -> 'tags'"),
    ]


@pytest.mark.variant
def test_a_type_without_a_schema_shows_no_keys_of_maps(server):
    rows = server.rows("select path from type_attributes where type = 'corp_widget'")
    assert sorted(path for (path,) in rows) == ["colour", "id", "rule", "rule[0].port", "settings"]


@pytest.mark.variant
def test_the_query_page_lists_attributes_and_warns(server):
    assert "metadata_options[0].http_tokens" in server.client.get("/ui/ask?type=aws_instance").text
    assert server.client.get("/ui/ask", params={"type": "a' or true --"}).status_code == 400
    page = server.client.post("/ui/ask", data={"sql": SERVERS + "properties ->> 'ami' = ''"})
    assert MASKED in html.unescape(page.text)


@pytest.mark.variant
@pytest.mark.parametrize(
    ("relation", "meant"),
    [("corp_widget",) * 2, ("aws_vpc",) * 2, ("aws_ec2_instance", "aws_instance")],
)
def test_a_type_as_a_table_gets_the_right_query(server, relation, meant):
    assert f"from inventory where type = '{meant}'" in error_of(server, f"table {relation}")


@pytest.mark.variant
def test_another_missing_relation_gets_no_advice(server):
    assert "resource types" not in error_of(server, "table inventroy")


@pytest.mark.variant
def test_an_error_at_a_no_break_space_has_its_position(server):
    error = error_of(server, "select '\xa0',\n1\xa0from\xa0inventory")
    assert "line 2, column 1: trailing junk" in error


@pytest.mark.variant
@pytest.mark.parametrize(
    ("sql", "message"),
    [
        ("select 1 where 1 = $1", "line 1, column 20: a query cannot have parameters such as $1;"),
        ("explain select $2", "line 1, column 16: a query cannot have parameters such as $1;"),
        ("select * from", "line 1, column 14: syntax error at end of input"),
        ("select (1\n", "line 1, column 10: syntax error at end of input"),
        ("select 'é", """line 1, column 8: unterminated quoted string at or near "'é\""""),
        ("select 1 /* a", 'line 1, column 10: unterminated /* comment at or near "/* a"'),
        ("select 1) as a, (select 2", 'line 1, column 9: syntax error at or near ")"'),
        ("selec * from states", 'line 1, column 1: syntax error at or near "selec"'),
    ],
)
def test_an_error_is_about_the_users_own_text(server, sql, message):
    assert json.loads(error_of(server, sql))["message"].startswith(message)
    assert message in html.unescape(server.client.post("/ui/ask", data={"sql": sql}).text)


@pytest.mark.variant
def test_a_dollar_sign_in_a_string_is_no_parameter(server):
    assert warnings_of(server, "select '$1', $a$ $2 $a$ -- $3") == []


@pytest.fixture(scope="module")
def with_gaps(newest_cluster: Cluster) -> Iterator[Server]:
    with newest_cluster.clone() as database, running_server(database) as server:
        role = block("aws_iam_role", {"id": "a", "name": "a"})
        server.backend("shop").post(state(1, role)).raise_for_status()
        server.backend("legacy").post(without_schema("a", serial=58), source="import")
        yield server


@pytest.mark.variant
@pytest.mark.parametrize(
    ("sql", "is_named"),
    [
        ("select changes from resource_changes where state_name = 'shop'", False),
        ("select * from resource_changes where state_name = 'shop' or action = 'added'", True),
        ("select properties from inventory where type in ('aws_iam_role', 'aws_vpc')", False),
        ("select properties from inventory where type in ('aws_iam_role', name)", True),
        ("select properties from inventory where not type = 'aws_iam_role'", True),
        ("select changes from resource_changes where type = 'aws_iam_role'", True),
        ("select * from resource_references where state_name = 'shop'", True),
        ("select from drift where state_name = 'shop'", False),
        ("select from drift where type = 'aws_iam_role'", False),
        ("select from drift where type = 'acme_widget'", True),
        ("select from provider_versions where state_name = any (array['shop'])", False),
        (
            "select properties from inventory join states using (state_id) where type = 'aws_vpc'",
            False,
        ),
        (
            "select b.properties from inventory as a, inventory as b where a.type = 'aws_vpc'",
            True,
        ),
        (
            "select i.properties from inventory as i left join states on i.type = 'aws_vpc'",
            True,
        ),
        (
            "select i.properties from states left join inventory as i on i.type = 'aws_vpc'",
            False,
        ),
    ],
)
def test_constant_conditions_narrow_the_other_warnings(with_gaps, sql, is_named):
    assert ("legacy" in " ".join(warnings_of(with_gaps, sql))) is is_named


@pytest.mark.parametrize(
    ("elements", "element"),
    [
        ("jsonb_array_elements(properties -> 'metadata_options') as o", "o"),
        ("jsonb_array_elements(coalesce(properties -> 'metadata_options', '[]')) o", "o.value"),
        ("jsonb_array_elements(properties -> 'metadata_options') as o (item)", "item"),
        ("jsonb_path_query(properties, '$.metadata_options[*]') as o", "o"),
    ],
)
def test_the_keys_of_a_lists_elements_are_checked(server, elements, element):
    def audit(key):
        condition = f"type = 'aws_instance' and {element} ->> '{key}' = 'optional'"
        sql = f"select address from inventory, {elements} where {condition}"
        return server.client.post("/v1/query", json={"sql": sql}).json()

    assert "warnings" not in audit("http_tokens")
    assert audit("http_token")["incomplete"]
    assert audit("http_token")["warnings"][0].endswith("the nearest name is http_tokens")


def test_a_search_in_an_elements_list_is_no_mistake(server):
    rules = "jsonb_path_query(properties, '$.ingress[*]') as rule"
    condition = "type = 'aws_security_group' and rule -> 'cidr_blocks' ? '0.0.0.0/0'"
    assert warnings_of(server, f"select address from inventory, {rules} where {condition}") == []


def test_a_mistyped_state_is_named_but_no_deleted_one(server):
    server.backend("gone").post(state(1)).raise_for_status()
    server.backend("gone").delete().raise_for_status()
    sql = "select from inventory_history where state_name in ('gone', 'old', 'shopp')"
    assert warnings_of(server, sql) == [
        "no state has the state_name shopp; the nearest name is shop"
    ]
