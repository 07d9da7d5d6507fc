-- The rule: a plan shows whether Terraform will undo a change, but not whether the change is
-- harmless. So a finding is tolerated only if the plan leaves the change in place, and the change
-- is expected. "Expected" means that this view and the ignore rules together cover every
-- difference.
--
-- A field belongs here if its service changes it by design, or if it only repeats another argument.
-- Do not add a field such as an etag, which can be the only sign that something else has changed.
create or replace view kl.tolerated_fields as
select string_to_array(known.types, ' ') as types, known.field, known.reason
from (values
    ('aws_autoscaling_group', 'desired_capacity', 'scaling policies set it'),
    ('aws_batch_compute_environment', 'compute_resources[*].desired_vcpus', 'it follows the jobs'),
    ('aws_dynamodb_table', 'read_capacity', 'an autoscaler sets it'),
    ('aws_dynamodb_table', 'write_capacity', 'an autoscaler sets it'),
    ('aws_ecs_service', 'desired_count', 'a daemon has one task on each server'),
    ('aws_db_instance', 'allocated_storage', 'the disk grows up to max_allocated_storage'),
    ('aws_db_instance', 'availability_zone', 'a failover changes it'),
    ('aws_db_instance aws_rds_cluster aws_rds_cluster_instance aws_elasticache_cluster '
        'aws_elasticache_replication_group',
        'engine_version', 'minor versions are upgraded automatically'),
    ('aws_secretsmanager_secret_version', 'version_stages',
        'each new version moves them, as in a rotation'),
    ('aws_autoscaling_group', 'availability_zones', 'it repeats vpc_zone_identifier'),
    ('aws_cloudwatch_event_rule', 'is_enabled', 'it repeats state'),

    ('azurerm_kubernetes_cluster', 'default_node_pool[*].node_count', 'the autoscaler sets it'),
    ('azurerm_kubernetes_cluster_node_pool', 'node_count', 'the autoscaler sets it'),
    ('azurerm_kubernetes_cluster', 'kubernetes_version', 'an upgrade channel raises it'),
    ('azurerm_kubernetes_cluster', 'default_node_pool[*].orchestrator_version',
        'an upgrade channel raises it'),
    ('azurerm_kubernetes_cluster_node_pool', 'orchestrator_version',
        'an upgrade channel raises it'),
    ('azurerm_orchestrated_virtual_machine_scale_set', 'instances',
        'an autoscale setting changes it'),
    ('azurerm_service_plan', 'worker_count', 'an autoscale setting changes it'),
    ('azurerm_postgresql_flexible_server', 'storage_mb', 'the disk grows with auto_grow_enabled'),
    ('azurerm_postgresql_flexible_server', 'storage_tier', 'it rises with a growing disk'),
    ('azurerm_mysql_flexible_server', 'storage[*].size_gb',
        'the disk grows with auto_grow_enabled'),

    ('google_compute_instance_group_manager google_compute_region_instance_group_manager',
        'target_size', 'an autoscaler sets it'),
    ('google_container_node_pool', 'node_count', 'the autoscaler sets it'),
    ('google_container_node_pool', 'version', 'nodes are upgraded automatically'),
    ('google_container_cluster', 'node_version', 'nodes are upgraded automatically'),
    ('google_sql_database_instance', 'settings[*].disk_size',
        'the disk grows with disk_autoresize'),
    ('google_sql_database_instance', 'maintenance_version', 'maintenance updates raise it'),
    ('google_bigtable_instance', 'cluster[*].num_nodes', 'the autoscaler sets it'),
    ('google_spanner_instance', 'num_nodes', 'the autoscaler sets it'),
    ('google_spanner_instance', 'processing_units', 'the autoscaler sets it'),

    ('kubernetes_deployment kubernetes_deployment_v1 '
        'kubernetes_stateful_set kubernetes_stateful_set_v1',
        'spec[*].replicas', 'an autoscaler sets it'),
    ('kubernetes_manifest', 'object.value.spec.replicas', 'an autoscaler sets it'),
    ('kubernetes_manifest',
        'object.value.spec.template.metadata.annotations["kubectl.kubernetes.io/restartedAt"]',
        'kubectl rollout restart sets it'),
    ('kubernetes_manifest',
        'object.value.metadata.annotations["deployment.kubernetes.io/revision"]',
        'it counts the rollouts'),
    ('kubernetes_manifest', 'object.type', 'it repeats the shape of the value')
) as known (types, field, reason);

comment on view kl.tolerated_fields is
'One row for each field whose change does not count as drift if a plan would not undo it.

field is written as in an ignore rule. To ignore changes of other fields, run kl drift ignore.';

-- Whether two values, each given as {argument: value}, differ, but only in tolerated fields of the
-- resource type p_type and in paths that match p_ignored (kl_internal.ignored_pattern). Always
-- false for a type without tolerated fields.
create or replace function kl_internal.is_expected(
    p_type    text,
    p_old     jsonb,
    p_new     jsonb,
    p_schema  jsonb,
    p_ignored text
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_tolerated constant text := (
        select '^(' || string_agg(kl_internal.attribute_pattern(known.field, true), '|') || ')$'
        from kl.tolerated_fields as known
        where p_type = any (known.types)
    );
begin
    return v_tolerated is not null and kl_internal.part_change(
        p_old, p_new, p_schema, concat_ws('|', v_tolerated, p_ignored)
    ) is not distinct from 'ignored';
end;
$$;
