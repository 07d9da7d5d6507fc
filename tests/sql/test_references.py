"""References between objects, by the identifiers in their attributes."""

import json

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import remote_state, state
from tests.support.states.references import GROUP, UUID, VPC, make, references, rows, users

pytestmark = pytest.mark.slow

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
JOB = "projects/acme-prod/locations/europe-west1/jobs/nightly"
CLUSTER = "projects/acme-prod/locations/europe-west1/clusters/main"
TASKS = "projects/acme-prod/locations/europe-west1/queues/main"
DATASET = "projects/acme-prod/datasets/sales"
BACKEND = "projects/acme-prod/global/backendServices/web"
SITE = f"/subscriptions/{UUID}/resourceGroups/web/providers/Microsoft.Web/sites/shop"
FUNCTION = "arn:aws:lambda:eu-west-1:111111111111:function:api"
INVOKE = f"arn:aws:apigateway:eu-west-1:lambda:path/2015-03-31/functions/{FUNCTION}/invocations"
BALANCER = "arn:aws:elasticloadbalancing:eu-west-1:111111111111:loadbalancer/app/web/50dc6c49"
ACCOUNT = "eu-west-1:111111111111"
INSTANCE, LIFECYCLE = "i-0a1b2c3d4e5f60718", "policy-0a1b2c3d4e5f60718"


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
    (make("google_cloud_tasks_queue", id=TASKS, name=TASKS), TASKS, True),
    (make("google_redis_instance", id=REDIS, name=REDIS), REDIS, False),
    (make("google_cloud_scheduler_job", id=JOB), JOB, False),
    (make("azuread_group", id=f"/groups/{UUID}", object_id=UUID), UUID, True),
    (make("azurerm_key_vault_access_policy", id=f"{SITE}/id/{UUID}", object_id=UUID), UUID, False),
    (make("aws_secretsmanager_secret", id=SECRET, arn=SECRET), f"{SECRET}:password::", True),
    (make("aws_secretsmanager_secret", id=SECRET, arn=SECRET), f"{SECRET}2:password::", False),
    (make("aws_lambda_function", id="api", arn=FUNCTION), f"{FUNCTION}:3", True),
    (make("aws_lambda_function", id="api", arn=FUNCTION), f"{FUNCTION}-2:3", False),
    (make("aws_lambda_function", id="api", arn=FUNCTION), INVOKE, True),
    (make("aws_lambda_function", id="api", arn=FUNCTION), INVOKE.replace("api/", "api2/"), False),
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
    (make("aws_default_vpc", id=VPC, force_destroy=True), True),
    (make("azapi_resource", id=SITE), True),
    (make("azuread_group", id=f"/groups/{UUID}", object_id=UUID), True),
    (make("aws_eks_node_group", id="c:a", arn=f"arn:aws:eks:{ACCOUNT}:nodegroup/c/a/{UUID}"), True),
    (make("aws_eks_addon", id="c:a", arn=f"arn:aws:eks:{ACCOUNT}:addon/c/a/{UUID}"), True),
    (make("aws_dlm_lifecycle_policy", id=LIFECYCLE), True),
    (make("aws_lambda_function", id="api", arn=FUNCTION, invoke_arn=INVOKE), True),
]
# The object is not the owner of the identifier in its attribute id.
NO_OWNERS = [
    ("aws_default_vpc", {"id": VPC, "force_destroy": False}),
    ("aws_default_subnet", {"id": "subnet-0a1b2c3d"}),
    ("aws_default_security_group", {"id": GROUP}),
    ("aws_lambda_invocation", {"id": f"{FUNCTION}_$LATEST_0a1b"}),
    ("aws_service_discovery_instance", {"id": INSTANCE, "instance_id": INSTANCE}),
    ("aws_servicequotas_service_quota", {"id": f"arn:aws:servicequotas:{ACCOUNT}:vpc/L-F678F1CE"}),
    ("azapi_resource_action", {"id": f"{SITE}/restart"}),
    ("azuread_directory_role", {"id": UUID, "object_id": UUID}),
    ("azuread_service_principal", {"id": UUID, "use_existing": True}),
    ("azurerm_function_app_active_slot", {"id": SITE}),
    ("azurerm_web_app_active_slot", {"id": SITE}),
    ("google_bigquery_dataset_access", {"id": DATASET}),
    ("google_compute_backend_bucket_signed_url_key", {"id": BACKEND}),
    ("google_compute_backend_service_signed_url_key", {"id": BACKEND}),
    ("google_project_service_identity", {"id": "projects/acme-prod/services/run.googleapis.com"}),
]
BACKWARD = {
    "aws_appautoscaling_policy": "alarm_arns",
    "azurerm_cdn_frontdoor_firewall_policy": "frontend_endpoint_ids",
    "azurerm_ip_group": "firewall_ids firewall_policy_ids",
    "azurerm_lb_backend_address_pool": "load_balancing_rules outbound_rules",
    "azurerm_lb_probe": "load_balancer_rules",
    "azurerm_network_ddos_protection_plan": "virtual_network_ids",
    "azurerm_web_application_firewall_policy": "http_listener_ids path_based_rule_ids",
    "google_network_connectivity_internal_range": "users",
}


@pytest.fixture
def root(database):
    with database.connect("postgres") as conn:
        yield conn


@pytest.mark.costly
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


@pytest.mark.costly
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


def test_some_types_own_nothing(database, root):
    objects = [make(kind, **attributes) for kind, attributes in NO_OWNERS]
    user = make("thing", uses=[attributes["id"] for _, attributes in NO_OWNERS])
    put(database, "owner", state(1, *objects))
    put(database, "twin", state(1, *objects, user))
    assert users(root) == []


def test_a_part_with_the_id_of_its_parent_hides_no_link(database, root):
    dataset = make("google_bigquery_dataset", id=DATASET)
    put(database, "owner", state(1, dataset, make("google_bigquery_dataset_access", id=DATASET)))
    put(database, "twin", state(1, dataset, make("thing", dataset=DATASET)))
    address = "google_bigquery_dataset.a"
    assert users(root) == [
        (address, "manages", "twin", address, None),
        (address, "uses", "twin", "thing.a", "dataset"),
    ]


def test_a_list_of_users_is_no_reference(database, root):
    lists = [
        make(kind, **dict.fromkeys(names.split(), (UUID,))) for kind, names in BACKWARD.items()
    ]
    put(database, "s", state(1, make("terraform_data", id=UUID), *lists))
    assert references(root) == []


@pytest.mark.parametrize(
    ("first", "second", "attribute", "identifier"),
    [
        ("aws_lb", "aws_alb", "id", BALANCER),
        ("aws_s3_object", "aws_s3_bucket_object", "arn", "arn:aws:s3:::logs/key"),
        ("azurerm_app_service", "azurerm_linux_web_app", "id", SITE),
        ("azapi_resource", "azurerm_windows_web_app", "id", SITE),
    ],
)
def test_one_object_under_two_type_names(database, root, first, second, attribute, identifier):
    for kind in (first, second):
        put(database, kind, state(1, make(kind, key="key", **{attribute: identifier})))
    put(database, "user", state(1, make("thing", uses=identifier)))
    for kind, other in ((first, second), (second, first)):
        assert users(root, kind) == [
            (f"{kind}.a", "manages", other, f"{other}.a", None),
            (f"{kind}.a", "uses", "user", "thing.a", "uses"),
        ]


@pytest.mark.parametrize(
    ("kind", "other", "path"),
    [
        ("google_cloud_run_v2_job", "google_cloud_scheduler_job", JOB),
        ("google_container_cluster", "google_alloydb_cluster", CLUSTER),
    ],
)
def test_a_path_that_google_services_share_links_equal_types(database, root, kind, other, path):
    put(database, "owner", state(1, make(kind, id=path), make(other, id=path)))
    readers = make(kind, "a", "data", id=path), make("thing", uses=path)
    put(database, "twin", state(1, make(kind, id=path), *readers))
    assert users(root) == [
        (f"{kind}.a", "manages", "twin", f"{kind}.a", None),
        (f"{kind}.a", "uses", "twin", f"data.{kind}.a", "id"),
    ]


@pytest.mark.variant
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


@pytest.mark.variant
def test_data_sources_are_users_but_remote_states_are_not(database, root):
    reader = remote_state("owner")
    reader["instances"][0]["attributes"]["workspace"] = VPC
    put(database, "owner", state(1, make("aws_vpc", id=VPC), make("aws_vpc", "b", id=GROUP)))
    put(database, "user", state(1, reader, make("aws_vpc", "a", "data", id=VPC)))
    assert users(root, "owner", ["aws_vpc.a"]) == [
        ("aws_vpc.a", "uses", "user", "data.aws_vpc.a", "id")
    ]
    assert users(root, "owner", ["aws_vpc.b", "aws_vpc.none"]) == []
