"""An audit that follows type_attributes or a warning finds the right objects."""

import psycopg
import pytest

from tests.support.servers.service import running_server
from tests.support.states.documents import state
from tests.support.states.masked_readers import rows
from tests.support.states.old_states import block

RULES = [{"from_port": port, "cidr_blocks": [f"net{port}"]} for port in (443, 5432)]


@pytest.fixture(scope="module")
def server(newest_cluster):
    secret = block("aws_cloudwatch_log_group", {"retention_in_days": 1}, "secret")
    mark = [{"type": "get_attr", "value": "retention_in_days"}]
    secret["instances"][0]["sensitive_attributes"] = [mark]
    resources = (
        secret,
        block("aws_cloudwatch_log_group", {"retention_in_days": 7}, "week"),
        block("aws_cloudwatch_log_group", {"retention_in_days": 1827}, "years"),
        block("aws_security_group", {"ingress": RULES}, "web"),
        block("aws_instance", {"root_block_device": [{"volume_size": 8, "iops": None}]}, "small"),
        block("aws_cloudwatch_metric_alarm", {"alarm_actions": None}, "new"),
        block("aws_cloudwatch_metric_alarm", {"alarm_actions": []}, "old"),
    )
    with newest_cluster.clone() as database, running_server(database) as server:
        server.backend("s").post(state(1, *resources)).raise_for_status()
        yield server


def matching(server, condition):
    query = f"select name from inventory where {condition} order by name"
    return [name for (name,) in rows(server.database, query, role="kl_query")]


def expression_of(server, path):
    query = "select expression from type_attributes where path = %s"
    return rows(server.database, query, path, role="kl_query")[0][0]


def warnings_of(server, condition):
    query = {"sql": f"select from inventory where {condition}"}
    return server.client.post("/v1/query", json=query).raise_for_status().json().get("warnings", [])


@pytest.mark.parametrize(
    ("path", "condition", "names"),
    [
        ("ingress[0].from_port", "5432 = any ({})", ["web"]),
        ("ingress[0].cidr_blocks", "'net5432' = any ({})", ["web"]),
        ("retention_in_days", "{} < '365'", ["week"]),
        ("root_block_device[0].volume_size", "{} < '20'", ["small"]),
        ("root_block_device[0].iops", "{} < 20", []),
    ],
)
def test_the_listed_expression(server, path, condition, names):
    assert matching(server, condition.format(expression_of(server, path))) == names


def test_the_values_of_a_list_cannot_pass_for_one_value(server):
    with pytest.raises(psycopg.errors.InvalidTextRepresentation):
        matching(server, f"{expression_of(server, 'ingress[0].from_port')} = '5432'")


def test_the_advice_for_a_block_that_repeats(server):
    (warning,) = warnings_of(server, "properties -> 'ingress' ->> 'from_port' = '5432'")
    advised = "5432" + warning.partition("VALUE")[2]
    assert matching(server, advised) == ["web"]
    assert warnings_of(server, advised) == []


def test_the_advice_for_a_number_in_a_single_block(server):
    (warning,) = warnings_of(server, "properties #>> '{root_block_device,volume_size}' < '20'")
    assert matching(server, warning.partition("as in")[2] + " < '20'") == ["small"]


def test_the_advice_for_an_unset_list(server):
    alarms = "type = 'aws_cloudwatch_metric_alarm' and "
    (warning,) = warnings_of(server, alarms + "properties -> 'alarm_actions' is null")
    advised = f"{alarms}{warning.partition('; test')[2]} is null"
    assert matching(server, advised) == ["new", "old"]
    assert warnings_of(server, advised) == []


def test_a_condition_that_allows_for_the_empty_list_gets_no_warning(server):
    actions = "properties -> 'alarm_actions'"
    assert warnings_of(server, f"{actions} is null or {actions} = '[]'") == []
