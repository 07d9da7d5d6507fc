-- Some resource types read a parent object, edit it and write it back, so one of two concurrent
-- writes can be lost. Most name that parent in an argument that request_turns.sql finds by itself.
-- This table has the others. A row has:
--
-- - the family, which is the parent's resource type;
-- - the top-level argument that names the parent. Two values name one parent if they agree, in
--   lower case, after their last "/" or ":". It is null if no argument names the parent that
--   reliably, and the type then takes the turn of the whole family;
-- - the resource types. A type that rewrites two parents is in two rows.
--
-- A row without an argument waits only for the rows of its family. So such a family lists all
-- types that write the parent, including those that name it, and the parent's own type.
--
-- A type is also listed if the source code leaves it open whether a write can be lost. It is not
-- listed if the service adds and removes single entries, or refuses a write that is out of date.
-- The list is model-labelled; examined_providers.sql says what was read, and what was only scanned.
create or replace view kl.shared_parents as
select member.type, parent.family, parent.argument
from (values
    -- AWS is reported or suspected to drop one of two such calls that overlap. A permission may
    -- leave out the name of its bus. All of Lake Formation's locations share the policy of one
    -- service-linked role.
    ('aws_cloudwatch_event_bus', 'event_bus_name', array['aws_cloudwatch_event_permission']),
    ('aws_iam_service_linked_role', null, array['aws_lakeformation_resource']),

    -- Azure's types send back what they have read, without If-Match. The body may hold an ETag, but
    -- the source code does not tell whether Azure checks that.
    --
    -- A removed association takes its domain out of each route in a list.
    ('azurerm_cdn_frontdoor_route', null, array['azurerm_cdn_frontdoor_custom_domain_association']),
    ('azurerm_cdn_frontdoor_route', 'name', array['azurerm_cdn_frontdoor_route']),

    -- An address names only its pool, which is a part of the load balancer that the others send.
    ('azurerm_lb', null, array['azurerm_lb_backend_address_pool_address']),
    ('azurerm_lb', 'name', array['azurerm_lb']),
    ('azurerm_lb', 'loadbalancer_id', array[
        'azurerm_lb_backend_address_pool',
        'azurerm_lb_nat_pool',
        'azurerm_lb_nat_rule',
        'azurerm_lb_outbound_rule',
        'azurerm_lb_probe',
        'azurerm_lb_rule'
    ]),

    -- An association names only a certificate of the rulestack.
    ('azurerm_palo_alto_local_rulestack', null, array[
        'azurerm_palo_alto_local_rulestack_outbound_trust_certificate_association',
        'azurerm_palo_alto_local_rulestack_outbound_untrust_certificate_association'
    ]),
    ('azurerm_palo_alto_local_rulestack', 'name', array['azurerm_palo_alto_local_rulestack']),

    -- Some resizes detach a disk and attach it again. No argument of the disk names its machine.
    ('azurerm_virtual_machine', null, array['azurerm_managed_disk']),
    ('azurerm_virtual_machine', 'name', array[
        'azurerm_linux_virtual_machine',
        'azurerm_virtual_machine',
        'azurerm_windows_virtual_machine'
    ]),
    ('azurerm_virtual_machine', 'virtual_machine_id', array[
        'azurerm_virtual_machine_data_disk_attachment',
        'azurerm_virtual_machine_gallery_application_assignment',
        'azurerm_virtual_machine_implicit_data_disk_from_source'
    ]),

    -- An association names only its subnet, which is a part of the network that the others send.
    ('azurerm_virtual_network', null, array[
        'azurerm_subnet_nat_gateway_association',
        'azurerm_subnet_network_security_group_association',
        'azurerm_subnet_route_table_association'
    ]),
    ('azurerm_virtual_network', 'name', array['azurerm_virtual_network']),
    ('azurerm_virtual_network', 'virtual_network_id', array['azurerm_virtual_network_dns_servers']),

    -- Unlike Google's other IAM members (independent_types.sql), this one sends no ETag.
    ('google_bigquery_dataset', 'dataset_id', array['google_bigquery_dataset_iam_member']),

    -- A site's ID is a URL, which may be escaped or not.
    ('google_site_verification_web_resource', null, array['google_site_verification_owner']),

    -- This sends back the whole data source, and its argument is optional.
    ('grafana_data_source', 'uid', array['grafana_data_source_config']),

    -- An organization's alerting is one document, so the provider has one mutex for these types.
    ('grafana_notification_policy', null, array[
        'grafana_contact_point',
        'grafana_message_template',
        'grafana_mute_timing',
        'grafana_notification_policy'
    ]),

    -- A removed mute timing or probe takes itself out of the rules or checks that use it.
    ('grafana_rule_group', null, array['grafana_mute_timing']),
    ('grafana_rule_group', 'name', array['grafana_rule_group']),
    ('grafana_synthetic_monitoring_check', null, array['grafana_synthetic_monitoring_probe']),
    ('grafana_synthetic_monitoring_check', 'job', array['grafana_synthetic_monitoring_check'])
) as parent (family, argument, types)
cross join unnest(parent.types) as member (type);

comment on view kl.shared_parents is
'The resource types that rewrite a parent object which their arguments do not reliably name.

Two applies at once could lose one of those writes, so applies that name the same parent take turns.
There is one row for each type and parent. family is the parent''s resource type. argument names the
parent; if it is null, the type takes the turn of the whole family, whose other types are listed
too. The list is model-labelled from the providers'' source code. It includes doubtful types, and
may lack others.';
