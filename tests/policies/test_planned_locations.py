"""The account, region and tags of planned objects."""

import pytest

from tests.support.states.documents import instance, resource, state
from tests.support.states.policies import change, plan

pytestmark = pytest.mark.slow

AWS, ACCOUNT = "registry.terraform.io/hashicorp/aws", "111111111111"
QUEUE = {"arn": f"arn:aws:sqs:eu-west-1:{ACCOUNT}:jobs"}
LOCATION = """
    select state_name, address, format('%s/%s', account, region) as message from planned_resources
"""
TAGS = """
    select state_name, address, coalesce(tags::text, tags_status) as message from planned_resources
    where unknown_paths is not null  -- so that unknown tags do not stop the policy
"""


def stored(kind, attributes, mode="managed"):
    return resource(
        "old", instance(attributes), type=kind, provider=f'provider["{AWS}"]', mode=mode
    )


def aws_plan(*changes, alias=""):
    blocks = [{"address": each["address"], "provider_config_key": "aws"} for each in changes]
    configuration = {
        "provider_config": {"aws": {"full_name": AWS, "alias": alias}},
        "root_module": {"resources": blocks},
    }
    return plan(*changes, configuration=configuration)


def new_topic(**attributes):
    return change("aws_sns_topic.new", "create", None, attributes, after_unknown={"arn": True})


@pytest.mark.parametrize(
    ("existing", "alias", "expected"),
    [
        pytest.param(
            stored("aws_sqs_queue", QUEUE), "", f"{ACCOUNT}/eu-west-1", marks=pytest.mark.variant
        ),
        (stored("aws_sqs_queue", QUEUE), "other", "/"),
        (stored("aws_sqs_queue", QUEUE, "data"), "", "/"),
        (stored("aws_caller_identity", {"account_id": ACCOUNT}, "data"), "", f"{ACCOUNT}/"),
    ],
)
def test_a_new_object_follows_its_provider_configuration(server, found, existing, alias, expected):
    server.backend("app").post(state(1, existing))
    planned = aws_plan(new_topic(), alias=alias)
    assert found(LOCATION, app=planned) == [("app", "aws_sns_topic.new", expected)]


def test_replacing_the_only_object_keeps_its_location(server, found):
    server.backend("app").post(state(1, stored("aws_sqs_queue", QUEUE)))
    replacing = aws_plan(change("aws_sqs_queue.old", "delete create", QUEUE, {}))
    assert found(f"{LOCATION} where is_planned", app=replacing) == [
        ("app", "aws_sqs_queue.old", f"{ACCOUNT}/eu-west-1")
    ]


def test_a_second_region_ends_the_agreement_of_that_state(server, found):
    for name in ("app", "other"):
        server.backend(name).post(state(1, stored("aws_sqs_queue", QUEUE), stored("aws_route", {})))
    assert found(LOCATION, app=aws_plan(new_topic(region="us-east-1"))) == [
        ("app", "aws_route.old", f"{ACCOUNT}/"),
        ("app", "aws_sns_topic.new", f"{ACCOUNT}/us-east-1"),
    ]


def test_a_planned_grant_takes_no_project_from_other_objects(found):
    disk = change("google_compute_disk.a", "create", None, {"project": "shop"})
    grant = change("google_storage_bucket_iam_member.a", "create", None, {"bucket": "theirs"})
    file = change("google_storage_bucket_object.a", "create", None, {"bucket": "ours"})
    rows = found(LOCATION, app=aws_plan(disk, grant, file))
    assert [location for _, _, location in rows] == ["shop/", "/", "shop/"]


def test_an_import_locates_a_new_state(found):
    importing = change("aws_sqs_queue.a", "no-op", QUEUE, QUEUE, importing={"id": "a"})
    rows = found(LOCATION, app=aws_plan(importing, new_topic()))
    assert ("app", "aws_sns_topic.new", f"{ACCOUNT}/eu-west-1") in rows


def test_unknown_tags_are_not_missing_tags(found):
    cases = {  # the known values, the unknown ones, and the result
        "aws_vpc.known": ({"tags": None, "tags_all": {"a": "b"}}, {"arn": True}, '{"a": "b"}'),
        "aws_vpc.none": ({"tags": None}, {"tags_all": True}, "{}"),
        "aws_vpc.map": ({}, {"tags": True, "tags_all": True}, "unknown"),
        "aws_vpc.value": ({"tags": {}}, {"tags": {"a": True}, "tags_all": True}, "unknown"),
        "aws_vpc.defaults": ({"tags": {"a": ""}}, {"tags_all": True}, "unknown"),
        "aws_route.a": ({}, {"id": True}, "untaggable"),
        "aws_autoscaling_group.a": ({"tag": [{}]}, {"tag": [{"key": True}]}, "unknown"),
        "google_compute_instance.a": ({"effective_labels": {}}, {"tags": True}, "{}"),
        "google_compute_disk.a": ({"labels": None}, {"effective_labels": True}, "{}"),
        "google_sql_database_instance.a": ({}, {"settings": True}, "unknown"),
    }
    changes = [
        change(address, "create", None, known, after_unknown=unknown)
        for address, (known, unknown, _) in cases.items()
    ]
    results = {address: message for _, address, message in found(TAGS, app=plan(*changes))}
    assert results == {address: case[2] for address, case in cases.items()}


@pytest.mark.parametrize("condition", ["account <> '1'", "region <> 'account'"])
def test_a_column_that_the_configuration_does_not_set_gets_no_notice(check, condition):
    policy = f"select state_name, address, '' as message from planned_resources where {condition}"
    new = change("aws_vpc.new", "create", None, {}, after_unknown={"tags": True})
    done = check({"app": plan(new, change("queue.new", "create", None, "a"))}, policy=policy)
    assert done.lines == ["app is checked as a new state", "1 policy, 0 new violations."]
