-- Return the resource types for which the command `kld views` creates or updates a typed view.
-- Without p_pattern, these are the types that the states have, and those that already have a view.
-- A pattern selects among these and all types with a known schema; * stands for any characters.
create or replace function kl_internal.viewed_types(p_pattern text)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_like  constant text := replace(regexp_replace(p_pattern, '[%_\\]', '\\\&', 'g'), '*', '%');
    v_types text[] := array(
        select distinct object.type from kl_internal.secured_inventory as object
    );
begin
    v_types := v_types || array(
        select pair.type from kl_internal.type_synonyms as pair where pair.synonym = any (v_types)
        union
        select view.type from kl_internal.typed_views as view
    );
    if p_pattern is not null then
        v_types := v_types || array(
            select known.type from kl_internal.type_shapes as known where known.mode = 'managed'
            union
            select cached.type from kl_internal.resource_schemas as cached
        );
    end if;
    return query
    select distinct candidate.type
    from unnest(v_types) as candidate (type)
    where p_pattern is null or candidate.type like v_like;
end;
$$;

-- Pairs of resource types that manage the same objects, with the same attributes.
-- kl_internal.object_kind also groups types, but too broadly for typed views: it treats Azure's
-- Linux and Windows types as one.
create or replace view kl_internal.type_synonyms (type, synonym) as
values
    ('aws_lb', 'aws_alb'),
    ('aws_lb_listener', 'aws_alb_listener'),
    ('aws_lb_listener_certificate', 'aws_alb_listener_certificate'),
    ('aws_lb_listener_rule', 'aws_alb_listener_rule'),
    ('aws_lb_target_group', 'aws_alb_target_group'),
    ('aws_lb_target_group_attachment', 'aws_alb_target_group_attachment'),
    ('aws_network_acl', 'aws_default_network_acl'),
    ('aws_route_table', 'aws_default_route_table'),
    ('aws_s3_object', 'aws_s3_bucket_object'),
    ('aws_security_group', 'aws_default_security_group'),
    ('aws_subnet', 'aws_default_subnet'),
    ('aws_vpc', 'aws_default_vpc'),
    ('aws_vpc_dhcp_options', 'aws_default_vpc_dhcp_options'),
    ('kubernetes_daemon_set_v1', 'kubernetes_daemonset')
union all
-- Pairs with different attributes, such as kubernetes_ingress and its _v1, are not listed.
select 'kubernetes_' || kind.name || '_v1', 'kubernetes_' || kind.name
from unnest('{
    api_service, cluster_role, cluster_role_binding, config_map, csi_driver,
    default_service_account, deployment, endpoints, ingress_class, job, limit_range,
    mutating_webhook_configuration, namespace, network_policy, persistent_volume,
    persistent_volume_claim, pod, pod_disruption_budget, priority_class, replication_controller,
    resource_quota, role, role_binding, secret, service, service_account, stateful_set,
    storage_class, validating_webhook_configuration
}'::text[]) as kind (name);

-- The resource types that the typed view of p_type shows: the type and its synonyms. The view
-- aws_vpc includes aws_default_vpc, but the view aws_default_vpc does not include aws_vpc.
create or replace function kl_internal.included_types(p_type text)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_type || array(
        select pair.synonym from kl_internal.type_synonyms as pair where pair.type = p_type
        union all
        select pair.type
        from kl_internal.type_synonyms as pair
        where pair.synonym = p_type and not starts_with(p_type, 'aws_default_')
    );
$$;

create or replace function kl.typed_view(p_type text)
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:view');
    return (
        select relation.oid::regclass::text
        from kl_internal.typed_views as view
        join pg_class as relation on relation.relname = view.name::name
        where view.type = p_type and relation.relnamespace = to_regnamespace('types')
            and relation.relowner = 'kl_owner'::regrole
    );
end;
$$;

comment on function kl.typed_view(text) is
'Return the name of the typed view of a resource type, such as types.aws_instance.

Null until kld views has created it. The name of a type with more than 63 characters is shortened.
Raises: KL101, KL102.
Tags: analysts, direct.';
