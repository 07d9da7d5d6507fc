"""The lists behind turns agree with the schemas of the real providers."""

import json
from fnmatch import filter as matching

import pytest

from tests.support.modules.scoped_plans import install_providers, skip_checksums
from tests.support.modules.terraform import Terraform, programs

pytestmark = pytest.mark.costly

PROVIDERS = (
    *("hashicorp/aws", "hashicorp/azurerm", "hashicorp/consul", "hashicorp/google"),
    *("hashicorp/helm", "hashicorp/restapi", "hashicorp/vault", "cyrilgdn/postgresql"),
)
# These providers are not among the test tools.
UNCHECKED = ("github_", "grafana_")

# Types that rewrite a parent, each with the argument that names it. They rely on the rule for
# entries, and have no row for that argument in kl.shared_parents. The list is model-labelled.
ENTRIES = {
    "aws_bedrockagent_agent_collaborator": "agent_id",
    "aws_guardduty_member_detector_feature": "detector_id",
    "aws_guardduty_organization_configuration_feature": "detector_id",
    "aws_lambda_permission": "function_name",
    "aws_load_balancer_backend_server_policy": "load_balancer_name",
    "aws_load_balancer_policy": "load_balancer_name",
    "aws_network_interface_sg_attachment": "network_interface_id",
    "aws_proxy_protocol_policy": "load_balancer",
    "aws_wafv2_web_acl_rule": "web_acl_arn",
    "aws_wafv2_web_acl_rule_group_association": "web_acl_arn",
    "azurerm_active_directory_domain_service_replica_set": "domain_service_id",
    "azurerm_active_directory_domain_service_trust": "domain_service_id",
    "azurerm_api_management_custom_domain": "api_management_id",
    "azurerm_app_service_certificate_binding": "hostname_binding_id",
    "azurerm_communication_service_email_domain_association": "communication_service_id",
    "azurerm_container_app_custom_domain": "container_app_id",
    "azurerm_container_app_environment_custom_domain": "container_app_environment_id",
    "azurerm_data_factory_customer_managed_key": "data_factory_id",
    "azurerm_data_protection_backup_vault_customer_managed_key": "data_protection_backup_vault_id",
    "azurerm_databricks_workspace_customer_managed_key": "workspace_id",
    "azurerm_databricks_workspace_root_dbfs_customer_managed_key": "workspace_id",
    "azurerm_eventhub_namespace_customer_managed_key": "eventhub_namespace_id",
    "azurerm_firewall_application_rule_collection": "azure_firewall_name",
    "azurerm_firewall_nat_rule_collection": "azure_firewall_name",
    "azurerm_firewall_network_rule_collection": "azure_firewall_name",
    "azurerm_hpc_cache_access_policy": "hpc_cache_id",
    "azurerm_iotcentral_application_network_rule_set": "iotcentral_application_id",
    "azurerm_iothub_dps_shared_access_policy": "iothub_dps_name",
    "azurerm_iothub_endpoint_cosmosdb_account": "iothub_id",
    "azurerm_iothub_endpoint_eventhub": "iothub_id",
    "azurerm_iothub_endpoint_servicebus_queue": "iothub_id",
    "azurerm_iothub_endpoint_servicebus_topic": "iothub_id",
    "azurerm_iothub_endpoint_storage_container": "iothub_id",
    "azurerm_iothub_enrichment": "iothub_name",
    "azurerm_iothub_fallback_route": "iothub_name",
    "azurerm_iothub_file_upload": "iothub_id",
    "azurerm_iothub_route": "iothub_name",
    "azurerm_iothub_shared_access_policy": "iothub_name",
    "azurerm_ip_group_cidr": "ip_group_id",
    "azurerm_lb_backend_address_pool_address": "backend_address_pool_id",
    "azurerm_log_analytics_cluster_customer_managed_key": "log_analytics_cluster_id",
    "azurerm_logic_app_action_custom": "logic_app_id",
    "azurerm_logic_app_action_http": "logic_app_id",
    "azurerm_logic_app_trigger_custom": "logic_app_id",
    "azurerm_logic_app_trigger_http_request": "logic_app_id",
    "azurerm_logic_app_trigger_recurrence": "logic_app_id",
    "azurerm_mssql_job_schedule": "job_id",
    "azurerm_nat_gateway_public_ip_association": "nat_gateway_id",
    "azurerm_nat_gateway_public_ip_prefix_association": "nat_gateway_id",
    "azurerm_network_interface_application_gateway_backend_address_pool_association": (
        "network_interface_id"
    ),
    "azurerm_network_interface_application_security_group_association": "network_interface_id",
    "azurerm_network_interface_backend_address_pool_association": "network_interface_id",
    "azurerm_network_interface_nat_rule_association": "network_interface_id",
    "azurerm_network_interface_security_group_association": "network_interface_id",
    "azurerm_private_endpoint_application_security_group_association": "private_endpoint_id",
    "azurerm_servicebus_namespace_customer_managed_key": "namespace_id",
    "azurerm_signalr_service_network_acl": "signalr_service_id",
    "azurerm_stream_analytics_job_storage_account": "stream_analytics_job_id",
    "azurerm_subnet_nat_gateway_association": "subnet_id",
    "azurerm_subnet_network_security_group_association": "subnet_id",
    "azurerm_subnet_route_table_association": "subnet_id",
    "azurerm_virtual_desktop_scaling_plan_host_pool_association": "scaling_plan_id",
    "azurerm_virtual_desktop_workspace_application_group_association": "workspace_id",
    "azurerm_virtual_hub_route_table_route": "route_table_id",
    "azurerm_web_pubsub_network_acl": "web_pubsub_id",
    "consul_acl_role_policy_attachment": "role_id",
    "consul_acl_token_policy_attachment": "token_id",
    "consul_acl_token_role_attachment": "token_id",
    "consul_namespace_policy_attachment": "namespace",
    "consul_namespace_role_attachment": "namespace",
    "google_access_context_manager_access_level_condition": "access_level",
    "google_access_context_manager_egress_policy": "egress_policy_name",
    "google_access_context_manager_ingress_policy": "ingress_policy_name",
    "google_bigquery_dataset_access": "dataset_id",
    "google_bigquery_dataset_iam_binding": "dataset_id",
    "google_compute_instance_group_named_port": "group",
    "google_compute_router_interface": "router",
    "google_compute_router_nat": "router",
    "google_compute_router_nat_address": "router",
    "google_compute_router_peer": "router",
    "google_storage_bucket_acl": "bucket",
    "google_storage_object_acl": "object",
    "postgresql_grant_role": "role",
    "vault_identity_entity_policies": "entity_id",
    "vault_identity_group_member_entity_ids": "group_id",
    "vault_identity_group_member_group_ids": "group_id",
    "vault_identity_group_policies": "group_id",
    "vault_identity_oidc_key_allowed_client_id": "key_name",
}


@pytest.fixture(scope="module")
def schemas(tmp_path_factory):
    """The provider and the schema's block of each resource type. No provider is configured."""
    terraform = Terraform(tmp_path_factory.mktemp("schemas"), programs()["terraform"])
    install_providers(terraform, *PROVIDERS)
    required = "".join(f'{each.split("/")[1]} = {{ source = "{each}" }}\n' for each in PROVIDERS)
    terraform.write(f"terraform {{\nrequired_providers {{\n{required}}}\n}}\n")
    terraform("init")
    skip_checksums(terraform)
    providers = json.loads(terraform("providers", "schema", "-json"))["provider_schemas"]
    return {
        kind: (address, schema["block"])
        for address, provider in providers.items()
        for kind, schema in provider["resource_schemas"].items()
    }


def naming_arguments(service, schemas, kind):
    """Return the arguments for whose values an object of a type takes a turn."""
    provider, block = schemas[kind]
    arguments = [*block["attributes"], *block.get("block_types", {})]
    [found] = service.call(
        "turn_arguments", types=[{"provider": provider, "type": kind, "arguments": arguments}]
    )
    required = {name for name, flags in block["attributes"].items() if flags.get("required")}
    return {*found["names"], *required.intersection(found["if_required"])}


def test_the_shared_parents_are_real_types_and_arguments(service, schemas):
    rows = service.rows("select type, family, argument from kl.shared_parents")
    checked = [row for row in rows if not row[0].startswith(UNCHECKED)]
    assert checked
    for kind, family, argument in checked:
        assert family in schemas
        _, block = schemas[kind]
        if argument:
            assert block["attributes"][argument]["type"] == "string", kind


def test_each_independent_pattern_matches_a_real_type(service, schemas):
    patterns = [row[0] for row in service.rows("select type from kl.independent_types")]
    checked = [pattern for pattern in patterns if not pattern.startswith(UNCHECKED)]
    assert checked
    assert [pattern for pattern in checked if not matching(schemas, pattern)] == []


def test_unlisted_entries_take_the_turn_of_their_parent(service, schemas):
    for kind, argument in ENTRIES.items():
        flags = schemas[kind][1]["attributes"][argument]
        assert argument in naming_arguments(service, schemas, kind), kind
        # Otherwise kl could lack the value: a default or a secret may name the parent.
        assert flags.get("required"), kind
        assert not flags.get("sensitive"), kind


def test_only_the_iam_members_without_an_etag_take_a_turn(service, schemas):
    assert naming_arguments(service, schemas, "google_storage_bucket_iam_member") == set()
    assert naming_arguments(service, schemas, "google_bigquery_dataset_iam_member") == {
        "dataset_id"
    }
