-- Some resource types read a parent object, edit it and write it back, so one of two concurrent
-- writes can be lost. This table is all that Kilolock knows of them; turns.sql makes their applies
-- take turns. A row has:
--
-- - the family, which is the parent's resource type;
-- - the top-level argument that names the parent. Two values name one parent if they agree, in
--   lower case, after their last "/" or ":". It is null if no argument names the parent that
--   reliably, and the type then takes the turn of the whole family;
-- - the resource types. A type that rewrites two parents is in two rows.
--
-- A type is also listed if the source code leaves it open whether a write can be lost. It is not
-- listed if the service adds and removes single entries, or refuses a write that is out of date.
-- The PostgreSQL, Kubernetes and GitHub providers were read too, and have no row.
create or replace view kl.shared_parents as
select member.type, parent.family, parent.argument
from (values
    -- Vault. These replace a whole list of the parent, and send no version.
    ('vault_identity_entity', 'entity_id', array['vault_identity_entity_policies']),
    ('vault_identity_group', 'group_id', array[
        'vault_identity_group_member_entity_ids',
        'vault_identity_group_member_group_ids',
        'vault_identity_group_policies'
    ]),
    ('vault_identity_oidc_key', 'key_name', array['vault_identity_oidc_key_allowed_client_id']),

    -- Consul. An attachment replaces its whole parent, without even a mutex.
    ('consul_acl_role', 'role_id', array['consul_acl_role_policy_attachment']),
    ('consul_acl_token', 'token_id', array[
        'consul_acl_token_policy_attachment',
        'consul_acl_token_role_attachment'
    ]),
    ('consul_namespace', 'namespace', array[
        'consul_namespace_policy_attachment',
        'consul_namespace_role_attachment'
    ]),

    -- Grafana. These send back a document that they have read. A mute timing does so when it is
    -- deleted, to take its name out of the policies and rules that use it.
    ('grafana_data_source', 'uid', array['grafana_data_source_config']),
    ('grafana_notification_policy', null, array[
        'grafana_contact_point',
        'grafana_message_template',
        'grafana_mute_timing',
        'grafana_notification_policy'
    ]),
    ('grafana_role', 'role_uid', array['grafana_role_assignment_item']),
    ('grafana_rule_group', null, array['grafana_mute_timing']),
    ('grafana_rule_group', 'name', array['grafana_rule_group']),
    ('grafana_synthetic_monitoring_check', null, array['grafana_synthetic_monitoring_probe']),
    ('grafana_synthetic_monitoring_check', 'job', array['grafana_synthetic_monitoring_check']),

    -- AWS. These describe the parent, and then set a list or the settings that they found there.
    ('aws_bedrockagent_agent', 'agent_id', array['aws_bedrockagent_agent_collaborator']),
    ('aws_elb', 'load_balancer', array['aws_proxy_protocol_policy']),
    ('aws_elb', 'load_balancer_name', array['aws_load_balancer_policy']),
    ('aws_guardduty_detector', 'detector_id', array[
        'aws_guardduty_organization_configuration_feature'
    ]),
    ('aws_network_interface', 'network_interface_id', array['aws_network_interface_sg_attachment']),

    -- These have a call of their own, but AWS is reported or suspected to drop one of two that
    -- overlap. All of Lake Formation's locations share the policy of one service-linked role.
    ('aws_cloudwatch_event_bus', 'event_bus_name', array['aws_cloudwatch_event_permission']),
    ('aws_guardduty_detector', 'detector_id', array['aws_guardduty_member_detector_feature']),
    ('aws_iam_service_linked_role', null, array['aws_lakeformation_resource']),
    ('aws_lambda_function', 'function_name', array['aws_lambda_permission']),

    -- Google. These write back a list or the whole parent, with no precondition. IAM types send
    -- an ETag and retry, so only those of BigQuery's datasets, which send none, are here.
    ('google_access_context_manager_access_level', 'access_level', array[
        'google_access_context_manager_access_level_condition'
    ]),
    ('google_access_context_manager_service_perimeter', 'egress_policy_name', array[
        'google_access_context_manager_egress_policy'
    ]),
    ('google_access_context_manager_service_perimeter', 'ingress_policy_name', array[
        'google_access_context_manager_ingress_policy'
    ]),
    ('google_bigquery_dataset', 'dataset_id', array[
        'google_bigquery_dataset_access',
        'google_bigquery_dataset_iam_binding',
        'google_bigquery_dataset_iam_member'
    ]),
    ('google_compute_instance_group', 'group', array['google_compute_instance_group_named_port']),
    ('google_compute_router', 'router', array[
        'google_compute_router_interface',
        'google_compute_router_nat',
        'google_compute_router_nat_address',
        'google_compute_router_peer'
    ]),
    -- A site's ID is a URL, which may be escaped or not.
    ('google_site_verification_web_resource', null, array['google_site_verification_owner']),
    ('google_storage_bucket', 'bucket', array['google_storage_bucket_acl']),
    ('google_storage_bucket_object', 'object', array['google_storage_object_acl']),

    -- Azure's networks. These send back the whole parent without If-Match. Its body may hold an
    -- ETag, but the source code does not tell whether Azure checks that. Subnets, routes, security
    -- rules and peerings are absent, because each has a request of its own.
    ('azurerm_firewall', 'azure_firewall_name', array[
        'azurerm_firewall_application_rule_collection',
        'azurerm_firewall_nat_rule_collection',
        'azurerm_firewall_network_rule_collection'
    ]),
    ('azurerm_ip_group', 'ip_group_id', array['azurerm_ip_group_cidr']),
    ('azurerm_lb', 'loadbalancer_id', array[
        'azurerm_lb_backend_address_pool',
        'azurerm_lb_nat_pool',
        'azurerm_lb_nat_rule',
        'azurerm_lb_outbound_rule',
        'azurerm_lb_probe',
        'azurerm_lb_rule'
    ]),
    ('azurerm_lb', 'name', array['azurerm_lb']),
    ('azurerm_lb', null, array['azurerm_lb_backend_address_pool_address']),
    ('azurerm_lb_backend_address_pool', 'backend_address_pool_id', array[
        'azurerm_lb_backend_address_pool_address'
    ]),
    ('azurerm_nat_gateway', 'nat_gateway_id', array[
        'azurerm_nat_gateway_public_ip_association',
        'azurerm_nat_gateway_public_ip_prefix_association'
    ]),
    ('azurerm_network_interface', 'network_interface_id', array[
        'azurerm_network_interface_application_gateway_backend_address_pool_association',
        'azurerm_network_interface_application_security_group_association',
        'azurerm_network_interface_backend_address_pool_association',
        'azurerm_network_interface_nat_rule_association',
        'azurerm_network_interface_security_group_association'
    ]),
    -- These name only a certificate of the rulestack.
    ('azurerm_palo_alto_local_rulestack', null, array[
        'azurerm_palo_alto_local_rulestack_outbound_trust_certificate_association',
        'azurerm_palo_alto_local_rulestack_outbound_untrust_certificate_association'
    ]),
    ('azurerm_palo_alto_local_rulestack', 'name', array['azurerm_palo_alto_local_rulestack']),
    ('azurerm_private_endpoint', 'private_endpoint_id', array[
        'azurerm_private_endpoint_application_security_group_association'
    ]),
    ('azurerm_subnet', 'subnet_id', array[
        'azurerm_subnet_nat_gateway_association',
        'azurerm_subnet_network_security_group_association',
        'azurerm_subnet_route_table_association'
    ]),
    ('azurerm_virtual_hub_route_table', 'route_table_id', array[
        'azurerm_virtual_hub_route_table_route'
    ]),
    ('azurerm_virtual_network', 'virtual_network_id', array['azurerm_virtual_network_dns_servers']),
    ('azurerm_virtual_network', 'name', array['azurerm_virtual_network']),
    ('azurerm_virtual_network', null, array[
        'azurerm_subnet_nat_gateway_association',
        'azurerm_subnet_network_security_group_association',
        'azurerm_subnet_route_table_association'
    ]),

    -- Azure's other services. Each of these edits one entry in a list of the parent, and sends
    -- back that list or the whole parent.
    ('azurerm_active_directory_domain_service', 'domain_service_id', array[
        'azurerm_active_directory_domain_service_replica_set',
        'azurerm_active_directory_domain_service_trust'
    ]),
    ('azurerm_cdn_frontdoor_route', null, array['azurerm_cdn_frontdoor_custom_domain_association']),
    ('azurerm_cdn_frontdoor_route', 'name', array['azurerm_cdn_frontdoor_route']),
    ('azurerm_communication_service', 'communication_service_id', array[
        'azurerm_communication_service_email_domain_association'
    ]),
    ('azurerm_container_app', 'container_app_id', array['azurerm_container_app_custom_domain']),
    ('azurerm_iothub', 'iothub_id', array[
        'azurerm_iothub_endpoint_cosmosdb_account',
        'azurerm_iothub_endpoint_eventhub',
        'azurerm_iothub_endpoint_servicebus_queue',
        'azurerm_iothub_endpoint_servicebus_topic',
        'azurerm_iothub_endpoint_storage_container',
        'azurerm_iothub_file_upload'
    ]),
    ('azurerm_iothub', 'iothub_name', array[
        'azurerm_iothub_enrichment',
        'azurerm_iothub_fallback_route',
        'azurerm_iothub_route',
        'azurerm_iothub_shared_access_policy'
    ]),
    ('azurerm_iothub_dps', 'iothub_dps_name', array['azurerm_iothub_dps_shared_access_policy']),
    ('azurerm_logic_app_workflow', 'logic_app_id', array[
        'azurerm_logic_app_action_custom',
        'azurerm_logic_app_action_http',
        'azurerm_logic_app_trigger_custom',
        'azurerm_logic_app_trigger_http_request',
        'azurerm_logic_app_trigger_recurrence'
    ]),
    ('azurerm_virtual_desktop_scaling_plan', 'scaling_plan_id', array[
        'azurerm_virtual_desktop_scaling_plan_host_pool_association'
    ]),
    ('azurerm_virtual_desktop_workspace', 'workspace_id', array[
        'azurerm_virtual_desktop_workspace_application_group_association'
    ]),
    ('azurerm_virtual_machine', 'virtual_machine_id', array[
        'azurerm_virtual_machine_data_disk_attachment',
        'azurerm_virtual_machine_gallery_application_assignment',
        'azurerm_virtual_machine_implicit_data_disk_from_source'
    ]),
    -- Some resizes detach a disk and attach it again. No argument of the disk names its machine.
    ('azurerm_virtual_machine', null, array['azurerm_managed_disk']),
    ('azurerm_virtual_machine', 'name', array[
        'azurerm_linux_virtual_machine',
        'azurerm_virtual_machine',
        'azurerm_windows_virtual_machine'
    ]),

    -- Azure's single settings. These also send back the rest of the parent. A type that patches
    -- only its own setting, such as a storage account's key, is absent.
    ('azurerm_api_management', 'api_management_id', array['azurerm_api_management_custom_domain']),
    ('azurerm_app_service_custom_hostname_binding', 'hostname_binding_id', array[
        'azurerm_app_service_certificate_binding'
    ]),
    ('azurerm_container_app_environment', 'container_app_environment_id', array[
        'azurerm_container_app_environment_custom_domain'
    ]),
    ('azurerm_data_factory', 'data_factory_id', array['azurerm_data_factory_customer_managed_key']),
    ('azurerm_data_protection_backup_vault', 'data_protection_backup_vault_id', array[
        'azurerm_data_protection_backup_vault_customer_managed_key'
    ]),
    ('azurerm_databricks_workspace', 'workspace_id', array[
        'azurerm_databricks_workspace_root_dbfs_customer_managed_key'
    ]),
    ('azurerm_eventhub_namespace', 'eventhub_namespace_id', array[
        'azurerm_eventhub_namespace_customer_managed_key'
    ]),
    ('azurerm_iotcentral_application', 'iotcentral_application_id', array[
        'azurerm_iotcentral_application_network_rule_set'
    ]),
    ('azurerm_log_analytics_cluster', 'log_analytics_cluster_id', array[
        'azurerm_log_analytics_cluster_customer_managed_key'
    ]),
    ('azurerm_mssql_job', 'job_id', array['azurerm_mssql_job_schedule']),
    ('azurerm_servicebus_namespace', 'namespace_id', array[
        'azurerm_servicebus_namespace_customer_managed_key'
    ]),
    ('azurerm_signalr_service', 'signalr_service_id', array['azurerm_signalr_service_network_acl']),
    ('azurerm_stream_analytics_job', 'stream_analytics_job_id', array[
        'azurerm_stream_analytics_job_storage_account'
    ]),
    ('azurerm_web_pubsub', 'web_pubsub_id', array['azurerm_web_pubsub_network_acl'])
) as parent (family, argument, types)
cross join unnest(parent.types) as member (type);

comment on view kl.shared_parents is
'The resource types that change a parent object, such as a group, by reading it and writing it back.

Two applies at once could lose one of those writes, so applies that name the same parent take turns.
There is one row for each type and parent. family is the parent''s resource type. argument names the
parent; if it is null, the type takes the turn of the whole family. The list is model-labelled from
the providers'' source code. It includes doubtful types, and may lack others.';
