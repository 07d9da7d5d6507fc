"""References by name within a state, and the users of default objects."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.references import GROUP, VPC, fill, make, references, rows, users

BUCKET = make("aws_s3_bucket", id="shop", bucket="shop")


@pytest.fixture
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


def links(database):
    """Return the references, which must be the same before and after the cache is filled."""
    with database.connect("postgres") as root, database.connect("kl_query") as conn:
        before = references(conn)
        fill(root)
        assert references(conn) == before
    return [(address, attribute, used) for _, address, attribute, _, used in before]


def test_a_word_of_the_argument_ends_the_type(database):
    objects = (
        BUCKET,
        make("aws_s3_bucket_versioning", id="shop", bucket="shop"),
        make("aws_s3_bucket", "b", id="b", logging=[{"target_bucket": "shop"}]),
        make("aws_s3_bucket", "a", "data", id="shop", bucket="shop"),
        make("aws_iam_user", id="ann", name="ann"),
        make("aws_iam_group_membership", id="team", users=["bob", "ann"]),
        make("aws_lambda_function", id="api", environment=[{"variables": {"BUCKET": "shop"}}]),
        make("aws_lambda_permission", id="allow", function_name="api"),
    )
    put(database, "app", state(1, *objects))
    assert links(database) == [
        ("aws_iam_group_membership.a", "users[1]", "aws_iam_user.a"),
        ("aws_lambda_function.a", "environment[0].variables.BUCKET", "aws_s3_bucket.a"),
        ("aws_lambda_permission.a", "function_name", "aws_lambda_function.a"),
        ("aws_s3_bucket.b", "logging[0].target_bucket", "aws_s3_bucket.a"),
        ("aws_s3_bucket_versioning.a", "bucket", "aws_s3_bucket.a"),
        ("data.aws_s3_bucket.a", "bucket", "aws_s3_bucket.a"),
    ]
    with database.connect("kl_query") as conn:
        assert rows(conn, "select * from kl.object_users('app', null, true)") == []


@pytest.mark.variant
def test_a_constant_id_is_no_name(database):
    password = make("random_password", id="none")
    put(database, "app", state(1, password, make("login", id="a", password_reset="none")))
    assert links(database) == []


def test_an_equal_name_alone_is_no_reference(database):
    policy = instance({"id": "p", "bucket": "shop"})
    mark = [[{"type": "get_attr", "value": "bucket"}]]
    objects = (
        BUCKET,
        make("aws_cloudwatch_log_group", id="shop", name="shop", tags={"bucket": "shop"}),
        make("aws_s3_bucket", "twice", id="shop", bucket="shop"),
        make("aws_s3_object", "a", "managed", {"sensitive_attributes": mark}, bucket="shop"),
        resource("a", policy, type="aws_s3_bucket_policy", provider='provider["a/b/c"].other'),
    )
    put(database, "app", state(1, *objects))
    put(database, "other", state(1, make("aws_s3_bucket_acl", id="acl", bucket="shop")))
    assert links(database) == []


@pytest.mark.variant
def test_the_type_that_fits_best_counts(database):
    kinds = ("aws_db_subnet_group", "aws_db_parameter_group", "aws_iam_group")
    objects = (
        *(make(kind, id="shop") for kind in kinds),
        make("aws_db_instance", id="db", db_subnet_group_name="shop", parameter_group_name="shop"),
        make("aws_iam_group_policy", id="p", group="shop"),
        make("aws_eks_node_group", id="shop", node_group_name="shop"),
    )
    put(database, "app", state(1, *objects))
    assert links(database) == [
        ("aws_db_instance.a", "db_subnet_group_name", "aws_db_subnet_group.a"),
        ("aws_db_instance.a", "parameter_group_name", "aws_db_parameter_group.a"),
        ("aws_iam_group_policy.a", "group", "aws_iam_group.a"),
    ]


@pytest.mark.variant
def test_a_default_object_has_users_but_no_duplicates_and_stops_no_plan(database):
    defaults = (make("aws_default_vpc", id=VPC), make("aws_default_security_group", id=GROUP))
    put(database, "owner", state(1, *defaults, make("aws_subnet", id="a", vpc_id=VPC)))
    put(database, "twin", state(1, defaults[1]))
    put(database, "app", state(1, make("aws_route_table", id="r", vpc_id=VPC)))
    assert links(database) == [
        ("aws_route_table.a", "vpc_id", "aws_default_vpc.a"),
        ("aws_subnet.a", "vpc_id", "aws_default_vpc.a"),
    ]
    with database.connect("kl_query") as conn:
        assert rows(conn, "table kl.duplicate_resources") == []
        assert users(conn) == []


@pytest.mark.variant
def test_a_name_counts_like_an_id_and_capitals_separate_words(database):
    dimensions = {"QueueName": "shop", "DBInstanceIdentifier": "orders"}
    objects = (
        make("aws_sqs_queue", id="https://sqs.example.test/1/shop", name="shop"),
        make("aws_db_instance", id="orders"),
        make("aws_cloudwatch_metric_alarm", id="backlog", dimensions=dimensions),
        make("aws_ecs_cluster", id="cluster/shop", name="shop"),
        make("aws_ecs_cluster_capacity_providers", id="shop", cluster_name="shop"),
        make("aws_rds_cluster", id="shop", cluster_identifier="shop"),
        make("aws_msk_cluster", id="kafka/shop", cluster_name="shop"),
    )
    put(database, "app", state(1, *objects))
    assert links(database) == [
        ("aws_cloudwatch_metric_alarm.a", "dimensions.DBInstanceIdentifier", "aws_db_instance.a"),
        ("aws_cloudwatch_metric_alarm.a", "dimensions.QueueName", "aws_sqs_queue.a"),
        ("aws_ecs_cluster_capacity_providers.a", "cluster_name", "aws_ecs_cluster.a"),
    ]


@pytest.mark.variant
def test_a_name_of_several_objects_is_no_reference(database):
    subnets = [make("azurerm_subnet", net, id=f"{net}/main", name="main") for net in "ab"]
    put(database, "app", state(1, *subnets, make("azurerm_lab", id="l", subnet_name="main")))
    assert links(database) == []


@pytest.mark.variant
def test_the_blast_radius_has_the_users_in_other_states(database):
    group = make("aws_security_group", id=GROUP, vpc_id=VPC)
    server = make(
        "aws_instance", "a", "managed", {"dependencies": ["aws_security_group.a"]}, id="i"
    )
    put(database, "network", state(1, make("aws_vpc", id=VPC), make("aws_eip", id="e")))
    put(database, "billing", state(1, group, server, make("aws_sqs_queue", id="q")))
    query = "select dependent_state, address, hops from kl.blast_radius('network', '{}', true)"
    with database.connect("kl_query") as conn:
        assert sorted(rows(conn, query.format("aws_vpc.a"))) == [
            ("billing", "aws_instance.a", 1),
            ("billing", "aws_security_group.a", 1),
        ]
        assert rows(conn, query.format("aws_eip.a")) == []
