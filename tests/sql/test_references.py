"""References between objects, by the identifiers in their attributes."""

import json

import pytest

from tests.support.documents import ENCRYPTED, instance, remote_state, resource, state
from tests.support.readers import marks
from tests.support.writing import put

VPC, GROUP = "vpc-0a1b2c3d4e5f60718", "sg-0a1b2c3d4e5f60718"
UUID = "5b8e2a1c-7a0e-4c1d-9a55-1d2f3b4c5d6e"
TOPIC = "arn:aws:sns:eu-west-1:111111111111:alerts"
SECRET = "arn:aws:secretsmanager:eu-west-1:111111111111:secret:db-AbCdEf"
ROLE = "arn:aws:iam::111111111111:role/api"
LOGS = "arn:aws:logs:eu-west-1:111111111111:log-group:/app/api"
ALARM = "arn:aws:cloudwatch:eu-west-1:111111111111:alarm:api"
QUEUE = "https://sqs.eu-west-1.amazonaws.com/111111111111/jobs"
SUBNET = f"/subscriptions/{UUID}/resourceGroups/Net/providers/Microsoft.Network/x/v/subnets/a"
VAULT_KEY = "https://acme.vault.azure.net/keys/disk/0123456789abcdef"
NETWORK = "projects/acme-prod/global/networks/main"
REDIS = "projects/acme-prod/locations/europe-west1/instances/main"


def make(kind, name="a", mode="managed", members=None, /, **attributes):
    return resource(name, instance(attributes, **members or {}), type=kind, mode=mode)


def policy(*resources):
    return json.dumps({"Statement": [{"Effect": "Allow", "Resource": resources}]})


# The object, a string in another state, and whether the string refers to the object.
STRINGS = [
    (make("aws_vpc", id=VPC), VPC, True),
    (make("aws_vpc", id=VPC), f"#!/bin/sh\nexport VPC={VPC}\n", True),
    (make("aws_vpc", id=VPC), f"{GROUP},{VPC}", True),
    (make("aws_vpc", id=VPC), f"{VPC}0", False),
    (make("aws_vpc", id=VPC), f"copy-of-{VPC}", False),
    (make("aws_vpc", id="vpc-0a1b2c3d"), "vpc-0a1b2c3d", True),
    (make("aws_vpc", "a", "data", id=VPC), VPC, False),
    (make("aws_vpc", "a", "managed", {"deposed": "0badcafe"}, id=VPC), VPC, False),
    (
        make("aws_route53_zone", id="Z0412345ABCDEF", zone_id="Z0412345ABCDEF"),
        "Z0412345ABCDEF",
        True,
    ),
    (make("aws_iam_role", id="api", name="api", arn=ROLE), policy(ROLE), True),
    (make("aws_iam_role", id="api", name="api", arn=ROLE), "api", False),
    (make("aws_iam_role", id="api", name="api", arn=ROLE), policy(f"{ROLE}*"), False),
    (make("aws_iam_role", id="api", name="api", arn=ROLE), f"{ROLE}é", False),
    (make("aws_iam_role", id="api", name="api", arn=ROLE), ROLE.replace("1", "2"), False),
    (make("aws_iam_role", id="EC2INSTANCEROLE", name="EC2INSTANCEROLE"), "EC2INSTANCEROLE", False),
    (make("aws_elasticache_cluster", id="app-20240101"), "app-20240101", False),
    (make("aws_cloudwatch_log_group", id="/app/api", arn=LOGS), policy(f"{LOGS}:*"), True),
    (make("aws_cloudwatch_metric_alarm", id="api", arn=ALARM), f"{ALARM} errors", False),
    (make("aws_cloudwatch_metric_alarm", id="i x", arn=f"{ALARM} x"), policy(f"{ALARM} x"), True),
    (
        make("aws_s3_bucket", id="logs", arn="arn:aws:s3:::logs"),
        policy("arn:aws:s3:::logs/a/*"),
        True,
    ),
    (make("aws_s3_bucket", id="logs", arn="arn:aws:s3:::logs"), "arn:aws:s3:::logs-2/a", False),
    (make("aws_ssm_parameter", id="p", arn="arn:aws:ssm:eu::p"), "arn:aws:ssm:eu::p", False),
    (make("aws_sqs_queue", id=QUEUE, url=QUEUE), QUEUE, True),
    (make("aws_sqs_queue_policy", id=QUEUE, queue_url=QUEUE), QUEUE, False),
    (make("aws_sns_topic_policy", id=TOPIC, arn=TOPIC), TOPIC, False),
    (make("aws_cloudwatch_event_target", id="alerts", arn=TOPIC), TOPIC, False),
    (make("aws_secretsmanager_secret_version", id=f"{SECRET}|1", arn=SECRET), SECRET, False),
    (make("aws_kms_key", id=UUID, key_id=UUID), UUID, True),
    (make("aws_kms_key_policy", id=UUID, key_id=UUID), UUID, False),
    (make("aws_s3_object", id=NETWORK), NETWORK, False),
    (make("azurerm_subnet", id=SUBNET), SUBNET.lower(), True),
    (make("azurerm_subnet", id=SUBNET), SUBNET.upper(), True),
    (make("azurerm_subnet", id=SUBNET), json.dumps({"scope": SUBNET}), True),
    (make("azurerm_subnet", id=SUBNET), SUBNET.replace("5b8e", "6b8e"), False),
    (make("azurerm_subnet_route_table_association", id=SUBNET, subnet_id=SUBNET), SUBNET, False),
    (make("azurerm_key_vault_key", id=VAULT_KEY), VAULT_KEY, True),
    (
        make("google_compute_network", id=NETWORK),
        f"https://www.googleapis.com/compute/v1/{NETWORK}",
        True,
    ),
    (make("google_compute_network", id=NETWORK), f"//compute.googleapis.com/{NETWORK}", True),
    (make("google_compute_network", id=NETWORK), NETWORK.replace("prod", "test"), False),
    (make("google_redis_instance", id=REDIS, name=REDIS), REDIS, True),
    (make("terraform_data", id=UUID), json.dumps({"uses": UUID}), True),
    (make("restapi_object", id=UUID, data=json.dumps({"id": UUID})), UUID, True),
    (make("grafana_folder", id=UUID, uid=UUID), UUID, False),
    (make("okta_origin", id="https://example.com/a/b"), "https://example.com/a/b", False),
    (make("null_resource", id="5577006791947779410"), "5577006791947779410", False),
]
# Two states have this object. Do they manage the same thing?
TWINS = [
    (make("aws_iam_role", id="api", name="api", arn=ROLE), True),
    (make("aws_iam_role", id="api", name="api"), False),
    (make("aws_vpc", id=VPC, arn=f"arn:aws:ec2:eu-west-1:111111111111:vpc/{VPC}"), True),
    (make("aws_vpc", "a", "data", id=VPC), False),
    (make("aws_sns_topic_policy", id=TOPIC, arn=TOPIC), True),
    (make("aws_cloudwatch_event_target", id="rule-target", arn=TOPIC), False),
    (make("aws_secretsmanager_secret_version", id=f"{SECRET}|1", arn=SECRET), False),
    (make("aws_ram_resource_share_accepter", id=TOPIC, share_arn=TOPIC), False),
    (make("aws_vpc_peering_connection_options", id=VPC, vpc_peering_connection_id=VPC), False),
    (make("aws_api_gateway_account", id="account", arn="arn:aws:apigateway:eu::/account"), False),
    (make("aws_lakeformation_resource", id="arn:aws:s3:::lake", arn="arn:aws:s3:::lake"), False),
    (make("azapi_update_resource", id=SUBNET, resource_id=SUBNET), False),
    (make("terraform_data", id=UUID), True),
    (make("thing", id="00000000-0000-0000-0000-000000000000"), False),
    (make("random_password", id="none"), False),
]


@pytest.fixture
def root(database):
    with database.connect("postgres") as conn:
        yield conn


def rows(conn, query, *values):
    return conn.execute(query, values or None).fetchall()


def fill(conn):
    while rows(conn, "select kl.fill_cache()") != [(0,)]:
        pass


def users(conn, name="owner", addresses=None):
    return rows(conn, "select * from kl.object_users(%s, %s)", name, addresses)


def references(conn):
    query = "select state_name, address, attribute, used_state_name, used_address from %s"
    return sorted(rows(conn, query % "kl.resource_references"))


def test_which_strings_refer_to_an_object(database, root):
    wrong = []
    for serial, (owner, text, refers) in enumerate(STRINGS, 1):
        put(database, "owner", state(serial, owner))
        put(database, "user", state(serial, make("thing", setting=text)))
        address = f"{owner['type']}.a"
        expected = [(address, "uses", "user", "thing.a", "setting")] if refers else []
        if users(root) != expected:
            wrong.append((owner["type"], text))
    assert wrong == []


def test_which_objects_are_managed_twice(database, root):
    wrong = []
    for serial, (twin, same) in enumerate(TWINS, 1):
        put(database, "owner", state(serial, twin))
        put(database, "twin", state(serial, twin))
        address = f"{twin['type']}.a"
        expected = [(address, "manages", "twin", address, None)] if same else []
        pairs = rows(
            root, "select state_name, other_state_name from duplicate_resources order by 1"
        )
        if users(root) != expected or pairs != (
            [("owner", "twin"), ("twin", "owner")] if same else []
        ):
            wrong.append(twin["type"])
    assert wrong == []


def test_an_attachment_uses_its_owner(database, root):
    put(database, "owner", state(1, make("aws_sns_topic", id=TOPIC, arn=TOPIC, name="alerts")))
    known, unknown = "aws_sns_topic_policy", "aws_sns_topic_novelty"
    put(database, "more", state(1, *(make(t, id=TOPIC, arn=TOPIC) for t in (known, unknown))))
    assert references(root) == [
        ("more", f"{kind}.a", "arn", "owner", "aws_sns_topic.a") for kind in (unknown, known)
    ]
    assert users(root, "more") == []


def test_a_path_that_two_google_services_share_has_no_users(database, root):
    owners = (make(f"google_{kind}_instance", id=REDIS) for kind in ("redis", "filestore"))
    put(database, "s", state(1, *owners, make("thing", instance=REDIS)))
    assert references(root) == []


def test_references_within_a_state_have_paths_and_one_direction(database, root):
    nested = {"rules": [{"on": True}, {"tags": {"a b": VPC}, "vpcs": ["none", VPC]}]}
    vpc = make("aws_vpc", id=VPC, default_security_group_id=GROUP, tags={"self": VPC})
    put(database, "owner", state(1, vpc, make("aws_default_security_group", id=GROUP, **nested)))
    assert [row[2:] for row in references(root)] == [
        ('rules[1].tags["a b"]', "owner", "aws_vpc.a"),
        ("rules[1].vpcs[1]", "owner", "aws_vpc.a"),
    ]
    assert users(root) == []
    assert len(rows(root, "select * from kl.object_users('owner', p_same_state => true)")) == 2


def test_data_sources_are_users_but_remote_states_are_not(database, root):
    reader = remote_state("owner")
    reader["instances"][0]["attributes"]["workspace"] = VPC
    put(database, "owner", state(1, make("aws_vpc", id=VPC), make("aws_vpc", "b", id=GROUP)))
    put(database, "user", state(1, reader, make("aws_vpc", "a", "data", id=VPC)))
    assert users(root, "owner", ["aws_vpc.a"]) == [
        ("aws_vpc.a", "uses", "user", "data.aws_vpc.a", "id")
    ]
    assert users(root, "owner", ["aws_vpc.b", "aws_vpc.none"]) == []


@pytest.fixture
def linked(database):
    put(database, "owner", state(1, make("aws_vpc", id=VPC)))
    put(database, "user", state(1, make("thing", vpc=VPC)))
    return [("aws_vpc.a", "uses", "user", "thing.a", "vpc")]


@pytest.mark.thorough
def test_the_cache_never_changes_the_result(database, root, linked):
    indexed = "select from kl_internal.identifier_cache where identifier is not null"
    assert not rows(root, indexed)
    assert users(root) == linked
    fill(root)
    assert len(rows(root, indexed)) == 2
    assert users(root) == linked
    root.execute("select kl.reset_cache('owner'), kl.reset_cache('user')")
    assert users(root) == linked
    fill(root)
    put(database, "user", state(2, make("thing", vpc="none")))
    assert users(root) == []


@pytest.mark.parametrize("side", ["owner", "user"])
def test_a_later_mark_hides_an_indexed_identifier(database, root, side):
    def document(serial, name, *sensitive):
        attribute = {"owner": "id", "user": "vpc"}[name]
        second = instance(
            {}, index_key=1, sensitive_attributes=marks(attribute) if sensitive else []
        )
        return state(serial, resource("a", instance({attribute: UUID}, index_key=0), second))

    for name in ("owner", "user"):
        put(database, name, document(1, name))
    fill(root)
    assert references(root)
    put(database, side, document(2, side, "marked"))
    for _ in range(2):
        assert references(root) == []
        assert rows(root, "select from resource_identifiers where state_name = %s", side) == []
        fill(root)


def test_deleted_states_are_no_users(root, linked):
    fill(root)
    root.execute("select kl.delete_state('user')")
    assert users(root) == []
    root.execute("select kl.undelete_state('user')")
    assert users(root) == linked


@pytest.mark.parametrize(
    "removal", [f"scrub_state('user', '{VPC}', true)", "prune_state('user', '0s', p_apply => true)"]
)
@pytest.mark.usefixtures("linked")
def test_scrub_and_prune_leave_no_copy(root, removal):
    fill(root)
    root.execute("select kl.delete_state('user')")
    root.execute(f"select kl.{removal}")
    assert rows(root, "select attribute from kl_internal.identifier_cache") == [("id",)]


@pytest.mark.usefixtures("linked")
def test_verify_finds_a_wrong_index(root):
    verify = "select address from kl.verify_state('user')"
    assert rows(root, verify) == []
    fill(root)
    assert rows(root, verify) == []
    root.execute("delete from kl_internal.identifier_cache where attribute = 'vpc'")
    assert rows(root, verify) == [("thing.a",)]


def test_a_caller_learns_only_that_some_states_are_hidden(database, root, linked):
    put(database, "user-vault", ENCRYPTED)
    unsearched = "select * from kl.unsearched_states('owner')"
    with database.connect("kl_query") as analyst:
        assert users(analyst) == linked
        assert len(references(analyst)) == 1
        assert rows(analyst, unsearched) == [("user-vault", "encrypted")]
    ((token,),) = rows(
        root, "select token from kl.create_token('t', '{state:read}', p_state_prefix => 'owner')"
    )
    with database.connect() as conn:
        conn.execute("select set_config('kl.token', %s, false)", (token,))
        assert users(conn) == []
        assert references(conn) == []
        assert rows(conn, "select state_name from resource_identifiers") == [("owner",)]
        assert rows(conn, unsearched) == [(None, "not visible to this caller")]


def test_a_state_whose_strings_are_all_masked_is_unsearched(database, root, linked):
    marked = make("thing", "a", "managed", {"sensitive_attributes": marks("id")}, id="x", vpc="y")
    put(database, "marked", state(1, marked))
    put(database, "old", state(1, make("thing", id="x", vpc=VPC), terraform_version="1.5.7"))
    assert users(root) == linked
    assert rows(root, "select * from kl.unsearched_states('owner')") == [("old", "masked")]
