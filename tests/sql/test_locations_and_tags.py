"""The account, region and tags of objects, in the shapes that the providers write."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.readers import marks

pytestmark = pytest.mark.slow

OURS, THEIRS, IRELAND = "111111111111", "222222222222", "eu-west-1"
QUEUE = f"arn:aws:sqs:{IRELAND}:{OURS}:jobs"
THEIR_TOPIC = f"arn:aws:sns:us-east-1:{THEIRS}:alerts"
AZURE = "5b8e2a1c-7a0e-4c1d-9a55-1d2f3b4c5d6e"
GROUP = f"/subscriptions/{AZURE.upper()}/resourceGroups/web"
ZONE, BELGIUM = "europe-west1-b", "europe-west1"
LINK = "https://www.googleapis.com/compute/v1/projects/shop"

# For each type: its attributes, its account and its region.
LOCATIONS = {
    "aws_sqs_queue": ({"arn": QUEUE}, OURS, IRELAND),
    "aws_sns_topic": ({"arn": f"arn:aws-cn:sns:cn-north-1:{OURS}:a"}, OURS, "cn-north-1"),
    "aws_s3_bucket": ({"arn": "arn:aws:s3:::logs", "region": IRELAND}, None, IRELAND),
    "aws_ami": ({"arn": f"arn:aws:ec2:{IRELAND}::image/a", "owner_id": OURS}, OURS, IRELAND),
    "aws_ecs_service": ({"id": f"arn:aws:ecs:{IRELAND}:{OURS}:service/a/b"}, OURS, IRELAND),
    "aws_iam_role": ({"arn": f"arn:aws:iam::{OURS}:role/api"}, OURS, "global"),
    "aws_iam_policy": ({"arn": "arn:aws:iam::aws:policy/ReadOnlyAccess"}, None, "global"),
    "aws_route53_record": ({"name": "www"}, None, "global"),
    "aws_route53_resolver_rule": ({"owner_id": OURS, "region": IRELAND}, OURS, IRELAND),
    "aws_wafv2_web_acl": ({"scope": "CLOUDFRONT", "region": "us-east-1"}, None, "global"),
    "aws_wafv2_ip_set": ({"scope": "REGIONAL", "region": IRELAND}, None, IRELAND),
    "aws_subnet": ({"availability_zone": "us-west-2-lax-1a"}, None, "us-west-2"),
    "aws_ebs_volume": ({"availability_zone": "us-gov-west-1a"}, None, "us-gov-west-1"),
    "aws_lb_target_group_attachment": ({"availability_zone": "all"}, None, None),
    "aws_cloudwatch_event_target": ({"arn": THEIR_TOPIC}, None, None),
    "aws_sns_topic_subscription": ({"arn": THEIR_TOPIC, "owner_id": OURS}, OURS, "us-east-1"),
    "aws_cloudformation_stack": (
        {"id": f"arn:aws:cloudformation:{IRELAND}:{OURS}:stack/a/1"},
        OURS,
        IRELAND,
    ),
    "aws_apigatewayv2_api": (
        {
            "arn": f"arn:aws:apigateway:{IRELAND}::/apis/a1",
            "execution_arn": f"arn:aws:execute-api:{IRELAND}:{OURS}:a1",
        },
        OURS,
        IRELAND,
    ),
    "aws_guardduty_member": ({"account_id": THEIRS}, None, None),
    "aws_cloudformation_stack_set_instance": ({"region": "us-east-1"}, None, None),
    "aws_ssmincidents_replication_set": ({"region": [{"name": IRELAND}]}, None, None),
    "aws_dx_connection": ({"location": "EqDC2"}, None, None),
    "azurerm_resource_group": ({"id": GROUP, "location": "West Europe"}, AZURE, "westeurope"),
    "azurerm_dns_zone": ({"id": f"{GROUP}/providers/Microsoft.Network/z/a"}, AZURE, "global"),
    "azurerm_private_dns_resolver": ({"location": "eastus2"}, None, "eastus2"),
    "azurerm_key_vault_key": ({"id": "https://a.test/keys/b", "key_vault_id": GROUP}, AZURE, None),
    "azurerm_api_management_subscription": ({"id": GROUP, "subscription_id": "a"}, AZURE, None),
    "azurerm_subscription": ({"subscription_id": AZURE}, AZURE, "global"),
    "azurerm_managed_disk": ({"location": "uksouth", "zone": "1"}, None, "uksouth"),
    "google_compute_instance": ({"project": "shop", "zone": ZONE}, "shop", BELGIUM),
    "google_container_cluster": ({"project": "shop", "location": ZONE}, "shop", BELGIUM),
    "google_compute_subnetwork": ({"region": f"{LINK}/regions/{BELGIUM}"}, None, BELGIUM),
    "google_compute_network": ({"id": "projects/shop/global/networks/a"}, "shop", "global"),
    "google_compute_snapshot": ({"project": "shop", "zone": ZONE}, "shop", "global"),
    "google_storage_bucket": ({"project": "shop", "location": "EU"}, "shop", "eu"),
    "google_kms_crypto_key": ({"id": "projects/shop/locations/us/keyRings/a"}, "shop", "us"),
    "google_spanner_instance": ({"config": f"regional-{BELGIUM}"}, None, BELGIUM),
    "google_app_engine_application": ({"location_id": "europe-west"}, None, BELGIUM),
    "google_service_account": ({"project": "shop", "account_id": "api"}, "shop", "global"),
    "google_project": ({"project_id": "shop", "number": "123456"}, "shop", "global"),
    "google_secret_manager_secret_version": ({"id": "projects/123456/secrets/a"}, None, "global"),
    "gitlab_branch": ({"project": "shop"}, None, None),
}

OWN, EFFECTIVE = {"name": "api"}, {"name": "api", "team": "shop"}
BLOCKS = [{"key": "name", "value": "api", "propagate_at_launch": True}]
TAGS = [
    ("aws_vpc", {"tags": OWN, "tags_all": EFFECTIVE}, EFFECTIVE),
    ("aws_vpc", {"tags": OWN, "tags_all": None}, OWN),
    ("aws_vpc", {"tags": None, "tags_all": {}}, {}),
    ("aws_route", {"id": "a"}, None),
    ("aws_eks_node_group", {"labels": OWN, "tags": None, "tags_all": {}}, {}),
    ("aws_autoscaling_group", {"tag": BLOCKS}, OWN),
    ("aws_autoscaling_group", {"tag": [], "tags": BLOCKS}, OWN),  # provider 4
    ("aws_autoscaling_group", {"tag": []}, {}),
    ("aws_autoscaling_group_tag", {"tag": BLOCKS}, None),
    ("azurerm_resource_group", {"tags": OWN}, OWN),
    ("azurerm_resource_group", {"tags": None}, {}),
    ("azurerm_api_management_named_value", {"tags": None}, None),
    ("google_compute_instance", {"labels": OWN, "effective_labels": EFFECTIVE}, EFFECTIVE),
    ("google_compute_instance", {"tags": ["web"], "labels": None}, {}),
    ("google_compute_route", {"tags": None}, None),
    ("google_container_cluster", {"resource_labels": OWN}, OWN),
    ("google_container_node_pool", {"node_config": [{"resource_labels": OWN}]}, OWN),
    ("google_sql_database_instance", {"settings": [{"user_labels": OWN}]}, OWN),
    ("google_cloud_run_service", {"metadata": [{"effective_labels": OWN}]}, OWN),
    ("google_monitoring_notification_channel", {"labels": OWN, "user_labels": None}, {}),
    ("kubernetes_namespace_v1", {"metadata": [{"labels": OWN}]}, OWN),
    ("kubernetes_manifest", {"manifest": {"value": {"metadata": {"labels": OWN}}}}, OWN),
    ("kubernetes_manifest", {"manifest": {"value": {"metadata": {"name": "a"}}}}, {}),
    ("oci_core_vcn", {"freeform_tags": OWN, "defined_tags": {"a.b": "c"}}, OWN),
    ("oci_core_vcn", {"freeform_tags": {}, "defined_tags": {}}, {}),
    ("terraform_data", {"input": {"value": {"tags": OWN}}}, None),
    ("datadog_monitor", {"tags": ["team:shop"]}, None),
]


def block(kind, name, attributes, *sensitive, alias=None, mode="managed"):
    """Return a resource. Without an alias, no other resource has its provider configuration."""
    provider = f'provider["registry.terraform.io/hashicorp/{kind.split("_")[0]}"].{alias or name}'
    only = instance(attributes, sensitive_attributes=marks(*sensitive))
    return resource(name, only, type=kind, provider=provider, mode=mode)


def inventory(database, columns, *blocks):
    put(database, "app", state(1, *blocks))
    with database.connect("kl_query") as conn:
        return {row[0]: row[1:] for row in conn.execute(f"select name, {columns} from inventory")}


@pytest.mark.quick
def test_what_an_object_names(database):
    blocks = [block(kind, kind, case[0]) for kind, case in LOCATIONS.items()]
    expected = {kind: case[1:] for kind, case in LOCATIONS.items()}
    assert inventory(database, "account, region", *blocks) == expected


@pytest.mark.quick
def test_effective_tags(database):
    blocks, expected = [], {}
    for no, (kind, attributes, tags) in enumerate(TAGS):
        blocks.append(block(kind, f"{kind}{no}", attributes))
        expected[f"{kind}{no}"] = (tags, "untaggable" if tags is None else "known")
    assert inventory(database, "tags, tags_status", *blocks) == expected


def test_tags_in_a_place_that_is_not_read_are_unknown(database):
    found = inventory(
        database,
        "tags, tags_status",
        block("databricks_cluster", "set", {"custom_tags": OWN}),
        block("databricks_cluster", "empty", {"custom_tags": {}}),
        block("databricks_cluster", "masked", {"custom_tags": OWN}, "custom_tags"),
        block("argocd_application", "nested", {"metadata": [{"labels": OWN}]}),
    )
    assert found == dict.fromkeys(("set", "empty", "masked", "nested"), (None, "unknown"))


@pytest.mark.parametrize("relation", ["inventory", "inventory_at(now())", "planned_resources"])
def test_googles_grants_and_folders_take_no_place_from_other_objects(database, relation):
    objects = {
        "google_compute_disk": ({"project": "shop", "zone": ZONE}, "shop", BELGIUM),
        "google_storage_bucket_object": ({"id": "logs-a"}, "shop", BELGIUM),
        "google_storage_bucket_iam_member": ({"id": "b/theirs/roles/a"}, None, None),
        "google_storage_bucket_acl": ({"id": "theirs-acl"}, None, None),
        "google_pubsub_topic_iam_binding": ({"project": "shop"}, "shop", "global"),
        "google_folder": ({"id": "folders/1"}, None, "global"),
        "google_billing_budget": ({}, None, "global"),
        "google_essential_contacts_contact": ({"id": "organizations/1/contacts/2"}, None, None),
    }
    blocks = [block(kind, kind, case[0], alias="one") for kind, case in objects.items()]
    put(database, "app", state(1, *blocks))
    with database.connect("kl_query") as conn:
        found = conn.execute(f"select type, account, region from {relation}").fetchall()
    assert sorted(found) == sorted((kind, *case[1:]) for kind, case in objects.items())


def test_each_provider_configuration_has_its_own_agreement(database):
    found = inventory(
        database,
        "account, region",
        block("aws_route", "ours", {}, alias="ours"),
        block("aws_sqs_queue", "queue", {"arn": QUEUE}, alias="ours"),
        block("aws_iam_role", "role", {}, alias="ours"),
        block("aws_sns_topic", "lookup", {"arn": THEIR_TOPIC}, alias="ours", mode="data"),
        block("aws_route", "theirs", {}, alias="theirs"),
        block("aws_sns_topic", "topic", {"arn": THEIR_TOPIC}, alias="theirs"),
        block("aws_route", "mixed", {}, alias="mixed"),
        block("aws_sqs_queue", "first", {"arn": QUEUE}, alias="mixed"),
        block("aws_sns_topic", "second", {"arn": THEIR_TOPIC}, alias="mixed"),
    )
    assert found["ours"] == (OURS, IRELAND)
    assert found["theirs"] == (THEIRS, "us-east-1")
    assert found["mixed"] == (None, None)


def test_an_inferred_value_says_so(database):
    assert inventory(
        database,
        "account_inferred, region_inferred",
        block("aws_sqs_queue", "queue", {"arn": QUEUE}, alias="ours"),
        block("aws_route", "route", {}, alias="ours"),
        block("aws_iam_role", "role", {}, alias="ours"),
    ) == {"queue": (False, False), "route": (True, True), "role": (True, False)}


def test_the_identity_of_the_caller_counts(database):
    google = {"id": 'projects/"shop"/regions/<null>/zones/"b"', "project": "shop", "zone": ZONE}
    assert inventory(
        database,
        "account, region",
        block("aws_caller_identity", "aws", {"account_id": OURS}, mode="data"),
        block("aws_route", "aws", {}),
        block("azurerm_client_config", "azure", {"subscription_id": AZURE}, mode="data"),
        block("azurerm_storage_blob", "azure", {}),
        block("google_client_config", "google", google, mode="data"),
        block("google_storage_bucket_object", "google", {}),
    ) == {"aws": (OURS, None), "azure": (AZURE, None), "google": ("shop", BELGIUM)}


def test_nothing_is_derived_from_a_masked_value(database):
    hidden = {
        "aws_sqs_queue": {"arn": QUEUE, "region": IRELAND, "tags_all": OWN},
        "aws_autoscaling_group": {"tag": BLOCKS},
        "azurerm_resource_group": {"id": GROUP, "location": "uksouth", "tags": OWN},
        "google_sql_database_instance": {"project": "shop", "region": BELGIUM, "settings": [{}]},
    }
    blocks = [block(kind, kind, attributes, *attributes) for kind, attributes in hidden.items()]
    found = inventory(database, "account, region, tags, tags_status", *blocks)
    assert found == dict.fromkeys(hidden, (None, None, None, "masked"))


def test_unexpected_values_fail_nothing(database):
    names = ("id", "arn", "region", "location", "project", "tag", "tags", "labels", "settings")
    values = (None, "", "x" * 3000, [None, 1, {"key": None}], {"a": {}})
    kinds = ("aws_autoscaling_group", "azurerm_subnet", "google_sql_database_instance")
    blocks = [
        block(kind, f"{kind}{no}", dict.fromkeys(names, value))
        for kind in kinds
        for no, value in enumerate(values)
    ]
    found = inventory(database, "account, region, tags_status is not null", *blocks)
    assert list(found.values()) == [(None, None, True)] * len(blocks)
