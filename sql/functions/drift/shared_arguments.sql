-- A shared argument reports what other resources, its owners, manage. For example, a security
-- group's ingress lists the rules of all rule resources. This table is all that Kilolock knows of
-- such pairs. A row has:
--
-- - the resource types and their shared arguments, each separated by spaces;
-- - the pattern of the key that identifies an element (element_keys.sql), or '' for a single value;
-- - the owners, each as {type, link, key}. link is the owner's attribute that refers to the object;
--   ".." means the parent of the owner's Azure ID. With NAME=VALUE after the link, only an owner
--   with that attribute value counts. key is the pattern for the elements that the owner claims, or
--   '' if it claims the whole argument;
-- - options:
--     known_as      the object's attribute that an owner may name, besides id and arn
--     is_name       owners use a name, which is unique only within an account
--     set_by        another argument that sets this one, too
--     has_defaults  the argument may have elements without an owner, so only new ones are findings.
--                   A policy with this option gets a default when its owner is removed.
--     exempt        a JSON path predicate for elements that never count as drift. In it, $object
--                   has the object's attributes.
create or replace view kl_internal.shared_arguments as
select
    type, argument, split_part(shared.types, ' ', 1) || '.' || argument as name,
    nullif(shared.key, '') as key, shared.owners, shared.options
from (
    -- Security groups.
    select
        'aws_security_group aws_default_security_group', direction,
        'protocol:from_port:to_port '
            'cidr_blocks|ipv6_cidr_blocks|prefix_list_ids|security_groups|self',
        array[
            [
                'aws_vpc_security_group_' || direction || '_rule', 'security_group_id',
                'ip_protocol:from_port:to_port '
                    'cidr_ipv4|cidr_ipv6|prefix_list_id|referenced_security_group_id'
            ],
            [
                'aws_security_group_rule', 'security_group_id type=' || direction,
                'protocol:from_port:to_port '
                    'cidr_blocks|ipv6_cidr_blocks|prefix_list_ids|source_security_group_id|self'
            ]
        ],
        '{}'::jsonb
    from unnest('{ingress,egress}'::text[]) as direction

    -- Network ACLs. Rule numbers from 32767 are exempt: they are the default entries, which deny
    -- all other traffic.
    union all
    select
        'aws_network_acl aws_default_network_acl', direction, 'rule_no',
        array[[
            'aws_network_acl_rule', 'network_acl_id egress=' || (direction = 'egress'),
            'rule_number'
        ]],
        '{"exempt": "$.rule_no >= 32767"}'
    from unnest('{ingress,egress}'::text[]) as direction

    -- A bucket's settings that a separate resource type can manage, each as a single value.
    union all
    select
        'aws_s3_bucket', bucket.arguments, '',
        array[['aws_s3_bucket_' || bucket.owner, 'bucket', '']], '{}'
    from (values
        ('acceleration_status', 'accelerate_configuration'),
        ('logging', 'logging'),
        ('object_lock_configuration object_lock_enabled', 'object_lock_configuration'),
        ('policy', 'policy'),
        ('replication_configuration', 'replication_configuration'),
        ('request_payer', 'request_payment_configuration'),
        ('server_side_encryption_configuration', 'server_side_encryption_configuration'),
        ('versioning', 'versioning'),
        ('website', 'website_configuration')
    ) as bucket (arguments, owner)

    -- The settings of queues and storage accounts that a separate resource type can manage, each as
    -- a single value. The owner's type is named TYPE_ARGUMENT, such as aws_sqs_queue_policy.
    union all
    select object.type, argument, '', array[[object.type || '_' || argument, object.link, '']], '{}'
    from (values
        ('aws_sqs_queue', 'queue_url', '{policy,redrive_policy,redrive_allow_policy}'::text[]),
        (
            'azurerm_storage_account', 'storage_account_id',
            '{customer_managed_key,network_rules,queue_properties,static_website}'
        )
    ) as object (type, link, arguments)
    cross join unnest(object.arguments) as argument

    union all
    values
    -- Route tables. Local and VPC endpoint routes are exempt. Propagated routes need no exemption,
    -- because the provider omits them.
    ('aws_route_table aws_default_route_table', 'route',
        'cidr_block|ipv6_cidr_block|destination_prefix_list_id',
        array[[
            'aws_route', 'route_table_id',
            'destination_cidr_block|destination_ipv6_cidr_block|destination_prefix_list_id'
        ]],
        jsonb_build_object('exempt', '
            $.gateway_id == "local" || $.gateway_id starts with "vpce-"
            || $.vpc_endpoint_id > "" && $.destination_prefix_list_id > ""
        ')),
    ('aws_route_table aws_default_route_table', 'propagating_vgws', '.',
        '{{aws_vpn_gateway_route_propagation, route_table_id, vpn_gateway_id}}', '{}'),

    -- Other VPC resources.
    ('aws_network_acl', 'subnet_ids', '.',
        '{{aws_network_acl_association, network_acl_id, subnet_id}}', '{}'),
    ('aws_default_network_acl', 'subnet_ids', '.', '{{aws_subnet, vpc_id, id}}',
        '{"known_as": "vpc_id", "has_defaults": true}'),
    ('aws_vpc', 'ipv6_cidr_block ipv6_cidr_block_network_border_group '
        'assign_generated_ipv6_cidr_block ipv6_ipam_pool_id', '',
        '{{aws_vpc_ipv6_cidr_block_association, vpc_id, ""}}', '{}'),
    ('aws_route53_zone', 'vpc', 'vpc_id', '{{aws_route53_zone_association, zone_id, vpc_id}}',
        '{"has_defaults": true}'),
    ('aws_ec2_managed_prefix_list', 'entry', 'cidr',
        '{{aws_ec2_managed_prefix_list_entry, prefix_list_id, cidr}}', '{}'),
    ('aws_vpc_endpoint', 'route_table_ids', '.',
        '{{aws_vpc_endpoint_route_table_association, vpc_endpoint_id, route_table_id}}', '{}'),
    ('aws_vpc_endpoint', 'subnet_ids', '.',
        '{{aws_vpc_endpoint_subnet_association, vpc_endpoint_id, subnet_id}}',
        '{"set_by": "subnet_configuration"}'),
    ('aws_vpc_endpoint', 'subnet_configuration', '',
        '{{aws_vpc_endpoint_subnet_association, vpc_endpoint_id, ""}}', '{}'),
    ('aws_vpc_endpoint', 'security_group_ids', '.',
        '{{aws_vpc_endpoint_security_group_association, vpc_endpoint_id, security_group_id}}',
        '{"has_defaults": true}'),
    ('aws_vpc_endpoint', 'private_dns_enabled', '',
        '{{aws_vpc_endpoint_private_dns, vpc_endpoint_id, ""}}', '{}'),
    ('aws_vpc_endpoint_service', 'allowed_principals', '.',
        '{{aws_vpc_endpoint_service_allowed_principal, vpc_endpoint_service_id, principal_arn}}',
        '{}'),
    ('aws_internet_gateway', 'vpc_id', '',
        '{{aws_internet_gateway_attachment, internet_gateway_id, ""}}', '{}'),
    ('aws_vpn_gateway', 'vpc_id', '', '{{aws_vpn_gateway_attachment, vpn_gateway_id, ""}}', '{}'),
    ('aws_vpc_peering_connection', 'accepter requester', '', '{
        {aws_vpc_peering_connection_options, vpc_peering_connection_id, ""},
        {aws_vpc_peering_connection_accepter, vpc_peering_connection_id, ""}
    }', '{}'),
    ('aws_vpc_peering_connection_accepter', 'accepter requester', '',
        '{{aws_vpc_peering_connection_options, vpc_peering_connection_id, ""}}', '{}'),
    ('aws_eip', 'instance network_interface', '', '{
        {aws_eip_association, allocation_id, ""},
        {aws_nat_gateway, allocation_id, ""},
        {aws_nat_gateway, secondary_allocation_ids, ""},
        {aws_lb, subnet_mapping.allocation_id, ""}
    }', '{}'),
    ('aws_network_interface', 'attachment', '', '{
        {aws_network_interface_attachment, network_interface_id, ""},
        {aws_instance, primary_network_interface_id, ""}
    }', '{}'),
    ('aws_network_interface', 'security_groups', '.',
        '{{aws_network_interface_sg_attachment, network_interface_id, security_group_id}}',
        '{"has_defaults": true}'),

    -- Roles.
    ('aws_iam_role', 'managed_policy_arns', '.', '{
        {aws_iam_role_policy_attachment, role, policy_arn},
        {aws_iam_policy_attachment, roles, policy_arn},
        {aws_iam_role_policy_attachments_exclusive, role_name, policy_arns}
    }', '{"is_name": true}'),
    ('aws_iam_role', 'inline_policy', 'name', '{
        {aws_iam_role_policy, role, name},
        {aws_iam_role_policies_exclusive, role_name, policy_names}
    }', '{"is_name": true}'),

    -- The collections of a bucket. If only one account has full control, the bucket belongs to that
    -- account, so its grant is exempt.
    ('aws_s3_bucket', 'grant', 'id|uri', '{{aws_s3_bucket_acl, bucket, ""}}',
        jsonb_build_object('set_by', 'acl', 'exempt', '
            $.id > "" && $.permissions[*] == "FULL_CONTROL" && !exists(
                $object.grant[*]
                    ? (@.id > "" && @.id != $.id && @.permissions[*] == "FULL_CONTROL")
            )
        ')),
    ('aws_s3_bucket', 'lifecycle_rule', 'id',
        '{{aws_s3_bucket_lifecycle_configuration, bucket, ""}}', '{}'),
    ('aws_s3_bucket', 'cors_rule', 'allowed_methods allowed_origins',
        '{{aws_s3_bucket_cors_configuration, bucket, ""}}', '{}'),

    -- Other resource policies.
    ('aws_api_gateway_rest_api', 'policy', '',
        '{{aws_api_gateway_rest_api_policy, rest_api_id, ""}}', '{"set_by": "body"}'),
    ('aws_kms_key aws_kms_external_key aws_kms_replica_key aws_kms_replica_external_key', 'policy',
        '', '{{aws_kms_key_policy, key_id, ""}}', '{"has_defaults": true}'),
    ('aws_opensearch_domain aws_elasticsearch_domain', 'access_policies', '', '{
        {aws_opensearch_domain_policy, domain_name, ""},
        {aws_elasticsearch_domain_policy, domain_name, ""}
    }', '{"known_as": "domain_name", "is_name": true}'),
    ('aws_s3_access_point', 'policy', '',
        '{{aws_s3control_access_point_policy, access_point_arn, ""}}', '{}'),
    ('aws_secretsmanager_secret', 'policy', '',
        '{{aws_secretsmanager_secret_policy, secret_arn, ""}}', '{}'),
    ('aws_sns_topic', 'policy', '', '{{aws_sns_topic_policy, arn, ""}}', '{"has_defaults": true}'),
    ('aws_vpc_endpoint', 'policy', '', '{{aws_vpc_endpoint_policy, vpc_endpoint_id, ""}}',
        '{"has_defaults": true}'),

    -- Servers and databases.
    ('aws_instance', 'ebs_block_device', 'device_name',
        '{{aws_volume_attachment, instance_id, device_name}}', jsonb_build_object(
            -- Exempt the root device, which the provider lists here once the last volume is gone.
            'has_defaults', true, 'exempt', '$.volume_id == $object.root_block_device[*].volume_id'
        )),
    ('aws_instance', 'vpc_security_group_ids', '.',
        '{{aws_network_interface_sg_attachment, network_interface_id, security_group_id}}',
        '{"known_as": "primary_network_interface_id", "has_defaults": true}'),
    ('aws_instance', 'security_groups', '',
        '{{aws_network_interface_sg_attachment, network_interface_id, ""}}',
        '{"known_as": "primary_network_interface_id"}'),
    ('aws_instance', 'associate_public_ip_address', '',
        '{{aws_eip, instance, ""}, {aws_eip_association, instance_id, ""}}', '{}'),
    ('aws_autoscaling_group', 'target_group_arns load_balancers', '.', '{
        {
            aws_autoscaling_attachment, autoscaling_group_name,
            lb_target_group_arn|alb_target_group_arn|elb
        },
        {
            aws_autoscaling_traffic_source_attachment, autoscaling_group_name,
            traffic_source.identifier
        }
    }', '{"set_by": "traffic_source", "is_name": true}'),
    ('aws_autoscaling_group', 'traffic_source', 'identifier', '{
        {
            aws_autoscaling_attachment, autoscaling_group_name,
            lb_target_group_arn|alb_target_group_arn|elb
        },
        {
            aws_autoscaling_traffic_source_attachment, autoscaling_group_name,
            traffic_source.identifier
        }
    }', '{"has_defaults": true, "is_name": true}'),
    ('aws_autoscaling_group', 'tag', 'key',
        '{{aws_autoscaling_group_tag, autoscaling_group_name, tag.key}}',
        '{"has_defaults": true, "is_name": true}'),
    ('aws_dynamodb_table', 'replica', '', '{{aws_dynamodb_table_replica, global_table_arn, ""}}',
        '{}'),
    ('aws_wafv2_web_acl', 'rule', 'name', '{{aws_wafv2_web_acl_rule, web_acl_arn, name}}',
        '{"has_defaults": true}'),
    ('aws_elb', 'instances', '.',
        '{{aws_elb_attachment, elb, instance}, {aws_autoscaling_group, load_balancers, ""}}',
        '{"is_name": true}'),
    ('aws_rds_cluster aws_docdb_cluster', 'cluster_members', '.', '{
        {aws_rds_cluster_instance, cluster_identifier, identifier},
        {aws_docdb_cluster_instance, cluster_identifier, identifier}
    }', '{"is_name": true}'),
    ('aws_rds_cluster', 'iam_roles', '.',
        '{{aws_rds_cluster_role_association, db_cluster_identifier, role_arn}}',
        '{"is_name": true}'),
    ('aws_redshift_cluster', 'iam_roles default_iam_role_arn', '',
        '{{aws_redshift_cluster_iam_roles, cluster_identifier, ""}}', '{"is_name": true}'),

    -- Azure.
    ('azurerm_network_security_group', 'security_rule', 'name',
        '{{azurerm_network_security_rule, .., name}}', '{}'),
    ('azurerm_route_table', 'route', 'name', '{{azurerm_route, .., name}}', '{}'),
    ('azurerm_virtual_hub_route_table', 'route', 'name',
        '{{azurerm_virtual_hub_route_table_route, route_table_id, name}}', '{}'),
    ('azurerm_virtual_network', 'subnet', 'name', '{{azurerm_subnet, .., name}}', '{}'),
    ('azurerm_virtual_network', 'dns_servers', '',
        '{{azurerm_virtual_network_dns_servers, virtual_network_id, ""}}', '{}'),
    ('azurerm_key_vault', 'access_policy', 'object_id application_id',
        '{{azurerm_key_vault_access_policy, key_vault_id, object_id application_id}}', '{}'),
    ('azurerm_management_group', 'subscription_ids', '.',
        array[[
            'azurerm_management_group_subscription_association', 'management_group_id',
            'subscription_id'
        ]], '{}'),
    ('azurerm_linux_web_app azurerm_windows_web_app', 'virtual_network_subnet_id', '',
        '{{azurerm_app_service_virtual_network_swift_connection, app_service_id, ""}}', '{}'),
    ('azurerm_mssql_server', 'transparent_data_encryption_key_vault_key_id', '',
        '{{azurerm_mssql_server_transparent_data_encryption, server_id, ""}}', '{}'),
    ('azurerm_linux_virtual_machine_scale_set azurerm_windows_virtual_machine_scale_set',
        'extension', 'name',
        '{{azurerm_virtual_machine_scale_set_extension, virtual_machine_scale_set_id, name}}',
        '{"has_defaults": true}'),

    -- Google. Priority 2147483647 is exempt, because it is every security policy's default rule.
    ('google_compute_security_policy', 'rule', 'priority',
        '{{google_compute_security_policy_rule, security_policy, priority}}',
        '{"known_as": "name", "is_name": true, "exempt": "$.priority == 2147483647"}'),
    ('google_compute_region_security_policy', 'rules', 'priority',
        '{{google_compute_region_security_policy_rule, security_policy, priority}}',
        '{"known_as": "name", "is_name": true, "exempt": "$.priority == 2147483647"}'),
    ('google_container_cluster', 'node_pool', 'name',
        '{{google_container_node_pool, cluster, name}}',
        '{"known_as": "name", "is_name": true, "has_defaults": true}'),
    ('google_container_cluster', 'node_config', '', '{{google_container_node_pool, cluster, ""}}',
        '{"known_as": "name", "is_name": true}'),
    ('google_compute_instance', 'attached_disk', 'device_name',
        '{{google_compute_attached_disk, instance, device_name}}',
        '{"known_as": "name", "is_name": true, "has_defaults": true}'),
    ('google_bigquery_dataset', 'access', '', '{
        {google_bigquery_dataset_access, dataset_id, ""},
        {google_bigquery_dataset_iam_member, dataset_id, ""},
        {google_bigquery_dataset_iam_binding, dataset_id, ""},
        {google_bigquery_dataset_iam_policy, dataset_id, ""}
    }', '{"known_as": "dataset_id", "is_name": true}')
) as shared (types, arguments, key, owners, options)
-- The planner would expect 1,000 rows from each string_to_table, and so start parallel workers.
cross join unnest(string_to_array(shared.types, ' ')) as type
cross join unnest(string_to_array(shared.arguments, ' ')) as argument;

-- One row for each shared argument and resource type that can own it or its elements.
-- name identifies the argument, such as aws_security_group.ingress.
create or replace view kl_internal.shared_owners as
select distinct
    shared.name, owner.type, split_part(shared.owners[no][2], ' ', 1) as link,
    nullif(split_part(shared.owners[no][2], ' ', 2), '') as condition,
    nullif(shared.owners[no][3], '') as key
from kl_internal.shared_arguments as shared
-- Here, too, the planner would expect 1,000 rows from generate_subscripts.
cross join unnest(shared.owners[:][1:1]) with ordinality as owner (type, no);

-- The shared arguments of a resource type, as {argument: {"name", "key", options...}}, or null if
-- it has none. Only a collection has "key", the pattern of its elements' keys.
create or replace function kl_internal.shared_arguments_of(p_type text)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return kl_internal.shared_arguments_by_type() -> p_type;
end;
$$;

-- The results of kl_internal.shared_arguments_of for all types. The view has only constants, so
-- this is immutable, and a session computes it once instead of for each object.
create or replace function kl_internal.shared_arguments_by_type()
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_object_agg(listed.type, listed.arguments)
    from (
        select shared.type, jsonb_object_agg(shared.argument, shared.options || jsonb_strip_nulls(
            jsonb_build_object('name', shared.name, 'key', shared.key)
        )) as arguments
        from kl_internal.shared_arguments as shared
        group by shared.type
    ) as listed;
$$;

create or replace function kl.list_shared_arguments()
returns table (type text, argument text, is_collection boolean, owner_types text[])
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read');
    return query
    select
        shared.type, shared.argument, shared.key is not null,
        array_agg(distinct owner.type order by owner.type)
    from kl_internal.shared_arguments as shared
    join kl_internal.shared_owners as owner on owner.name = shared.name
    group by shared.type, shared.argument, shared.key
    order by shared.type collate "C", shared.argument collate "C";
end;
$$;

comment on function kl.list_shared_arguments() is
'List the arguments that report what other resources manage, such as a security group''s ingress.

An element that an object of one of the owner_types manages does not count as drift of the object
that reports the element.
is_collection: each element is compared separately, and can have its own finding.
Raises: KL101, KL102.
Tags: public.';
