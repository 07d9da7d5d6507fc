"""Only an edit is an update. Any other difference is bookkeeping."""

import pytest

from tests.support.states.findings import aws, port
from tests.support.states.histories import day, queue

pytestmark = pytest.mark.slow

_EDITS = {
    "a value": ({"days": 7}, {"days": 14}),
    "a value that is unset": ({"days": 7}, {"days": 0}),
    "a first value": ({"key": None}, {"key": "k"}),
    "a tag": ({"tags": {"a": "1"}}, {"tags": {"a": "1", "b": "2"}}),
    "an empty tag": ({"tags": None}, {"tags": {"a": ""}}),
    "a value beside a new attribute": ({"days": 7}, {"days": 14, "region": "eu-west-1"}),
    "a block": ({"rule": [{"a": 1}]}, {"rule": [{"a": 1}, {"a": 2}]}),
    "a nested value": ({"rule": [{"to": [{"a": 1}]}]}, {"rule": [{"to": [{"a": 2, "b": 3}]}]}),
    "a nested tag": ({"disk": [{"tags": {}}]}, {"disk": [{"tags": {"a": "1"}}]}),
    "a tag of the second block": tuple(
        {"disk": [{"size": 1}, {"tags": {"a": value}, "tags_all": {}}]} for value in "12"
    ),
    "a later map of a list": ({"rule": [{"a": 1}, {"b": 1}]}, {"rule": [{"a": 1}, {"b": 2}]}),
    "a document too deep to compare": tuple(
        {"policy": '{"Statement":' + '{"a":' * 2000 + value + "}" * 2001} for value in "12"
    ),
    "a field of a dynamic value": (
        {"input": {"value": [{"a": 1}]}},
        {"input": {"value": [{"a": 1, "b": 2}]}},
    ),
}
_BOOKKEEPING = {
    "null against empty": ({"a": None, "b": None, "c": None}, {"a": {}, "b": "", "c": False}),
    "a new attribute": ({}, {"region": "eu-west-1"}),
    "a dropped attribute": ({"vpc": True}, {}),
    "a new nested attribute": (
        {"rule": [{"to": []}, {"to": [{"a": 1}]}]},
        {"rule": [{"to": [], "days": 35}, {"to": [{"a": 1, "b": 2}], "days": 35}]},
    ),
    "the spelling of a policy": ({"policy": '{"a":1,"b":2}'}, {"policy": '{"b": 2, "a": 1}'}),
}


@pytest.mark.parametrize("situation", _EDITS | _BOOKKEEPING)
def test_what_differs(history, situation):
    for attributes in (_EDITS | _BOOKKEEPING)[situation]:
        history.apply([queue("a", "1", **attributes)])
    is_edit = situation in _EDITS
    assert history.actions("action") == ([("updated",)] if is_edit else [])
    assert history.select("changed_at > first_seen_at", "inventory") == [(is_edit,)]


@pytest.mark.variant
def test_an_upgrade_keeps_the_time_of_the_last_edit_and_shows_its_changes(history):
    history.import_version(1, day(1), [queue("a", "1", days=7)])
    history.import_version(2, day(2), [queue("a", "1", days=14)])
    history.import_version(3, day(3), [queue("a", "1", days=14, region="eu-west-1")])
    assert history.select("changed_at", "inventory") == [(day(2),)]
    ((action, change, paths),) = history.select(
        "action, change, jsonb_path_query_array(changes, '$.path')",
        "resource_changes",
        "version_no = 3",
    )
    assert (action, change, paths) == (None, "changed", ["region"])


def test_a_cached_schema_tells_computed_values_and_sets(history):
    attributes = [
        {"name": "count", "type": "number", "computed": True},
        {"name": "zones", "type": ["set", "string"], "optional": True},
    ]
    history.apply([queue("a", "1", count=1, zones=["a", "b"])])
    history.server.call(
        "cache_provider_schema",
        source="registry.terraform.io/hashicorp/aws",
        hash="1",
        provider={},
        resources={"aws_sqs_queue": {"block": {"attributes": attributes}}},
        state=history.name,
    )
    history.apply([queue("a", "1", count=2, zones=["b", "a"])])
    history.apply([queue("a", "1", count=2, zones=["a"])])
    assert history.actions("version_no, action") == [(3, "updated")]


def _group(*ports):
    return aws("aws_security_group.web", ingress=list(map(port, ports)))


def _rule(number, group="web"):
    fields = port(number) | {"type": "ingress", "security_group_id": group}
    return aws(f"aws_security_group_rule.port{number}", **fields)


def _updates(history):
    return history.select("version_no, type", "resource_changes", "action = 'updated'")


@pytest.mark.variant
def test_a_collection_that_follows_its_owners_is_not_updated(history):
    history.apply([_group(), _rule(80)])
    history.apply([_group(80), _rule(80), _rule(443)])
    history.apply([_group(443, 80), _rule(443)])
    history.apply([_group(443, 80), _rule(443), queue("targeted", "1")])
    history.apply([_group(443), _rule(443)])
    assert _updates(history) == []
    history.apply([_group(443, 22), _rule(443)])
    assert _updates(history) == [(6, "aws_security_group")]


def test_only_an_owner_of_that_object_and_time_counts(history):
    history.apply([_group(80), _rule(80), _rule(22, group="other")])
    history.apply([_group(80), _rule(22, group="other")])
    history.apply([_group(), _rule(22, group="other")])
    history.apply([_group(80), _rule(22, group="other")])
    history.apply([_group(80, 22), _rule(22, group="other")])
    assert _updates(history) == [(4, "aws_security_group"), (5, "aws_security_group")]


def test_an_owner_explains_only_its_argument(history):
    owner = aws("aws_s3_bucket_policy.logs", bucket="logs")
    for policy, tags in (("", {}), ("{}", {}), ('{"a": 1}', {"team": "shop"})):
        history.apply([aws("aws_s3_bucket.logs", policy=policy, tags=tags), owner])
    assert _updates(history) == [(3, "aws_s3_bucket")]


def test_an_element_that_is_no_drift_can_be_edited(history):
    for action in ("allow", "deny(403)"):
        default = {"priority": 2147483647, "action": action}
        history.apply([aws("google_compute_security_policy.edge", rule=[default])])
    assert _updates(history) == [(2, "google_compute_security_policy")]


@pytest.mark.parametrize(
    ("address", "before", "after", "is_edit"),
    [
        ("aws_iam_policy.a", {"attachment_count": 0}, {"attachment_count": 1}, False),
        ("aws_iam_policy.a", {"description": "a"}, {"description": "b"}, True),
        (
            "aws_instance.a",
            {"root_block_device": [{"volume_id": "a", "volume_size": 8}]},
            {"root_block_device": [{"volume_id": "b", "volume_size": 8}]},
            False,
        ),
        (
            "aws_vpc_security_group_egress_rule.a",
            {"tags_all": {"team": "a"}},
            {"tags_all": {"team": "b"}},
            True,
        ),
    ],
)
def test_the_catalog_knows_what_only_a_provider_sets(history, address, before, after, is_edit):
    for attributes in (before, after):
        history.apply([aws(address, **attributes)])
    assert history.actions("action") == ([("updated",)] if is_edit else [])
