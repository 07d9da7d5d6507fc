create or replace view kl.resource_references
with (security_barrier)
as
select
    l.state_id, s.state_name, l.address, l.attribute, l.used_state_id,
    u.state_name as used_state_name, l.used_address, l.used_type, l.identifier
from kl_internal.object_links(null) as l
join kl.states as s on s.state_id = l.state_id
join kl.states as u on u.state_id = l.used_state_id
where l.relation = 'uses';

comment on view kl.resource_references is
'One row for each attribute that contains the identifier of another managed object, in any state.

Bare names and masked values are not matched. For a few objects, kl.object_users is faster.';

create or replace view kl.duplicate_resources
with (security_barrier)
as
select
    l.state_id, s.state_name, l.address, l.used_type as type, l.identifier,
    l.used_state_id as other_state_id, u.state_name as other_state_name,
    l.used_address as other_address
from kl_internal.object_links(null) as l
join kl.states as s on s.state_id = l.state_id
join kl.states as u on u.state_id = l.used_state_id
where l.relation = 'manages';

comment on view kl.duplicate_resources is
'The objects that several states manage, with the same type and identifier.

Each pair has two rows, one for each direction. Synonyms such as aws_alb and aws_lb are one type.';

-- The links through some identifiers; null: through all. It reads only a view of kl, which includes
-- the environments in other databases.
create or replace function kl_internal.object_links(p_identifiers text[])
returns table (
    relation text, state_id uuid, address text, attribute text, used_state_id uuid,
    used_address text, used_type text, identifier text
)
language plpgsql stable rows 10000 security definer
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan
set jit = off
as $$
begin
    perform set_config(
        'kl.searched', coalesce(kl_internal.searched_forms(p_identifiers)::text, ''), true
    );
    return query
    with found as materialized (
        select i.*, case  -- one name for the types that manage the same objects
            when i.type = 'azapi_resource' then null  -- any kind
            when i.type = 'aws_s3_bucket_object' then 'aws_s3_object'
            when starts_with(i.type, 'azurerm_')
            then regexp_replace(replace(i.type, 'web_app', 'app_service'), 'linux_|windows_', '')
            else replace(replace(i.type, 'aws_alb', 'aws_lb'), 'aws_default_', 'aws_')
        end as kind
        from kl.resource_identifiers as i
        where p_identifiers is null or i.identifier = any (p_identifiers)
    ),
    -- If several kinds claim an identifier, the longer ones are attachments. But Google services
    -- share paths, so there each kind is an owner, and a mention could mean any of them.
    owner_kinds as (
        select f.identifier, (array_agg(f.kind order by length(f.kind), f.kind))[1] as kind,
            starts_with(f.identifier, 'projects/') and min(f.kind) <> max(f.kind)
            or f.identifier ~ '^projects/[^/]+/(?:locations/[^/]+/)?(?:instances|jobs)/[^/]+$'
            as is_ambiguous
        from found as f
        where f.role = 'own'
        group by f.identifier
    ),
    owners as (
        select distinct f.identifier, f.state_id, f.address, f.type, f.role, k.is_ambiguous,
            coalesce(f.kind, k.kind, f.type) as kind
        from found as f
        left join owner_kinds as k on k.identifier = f.identifier
        where f.role = 'policy'
            or f.role = 'own' and (f.kind is null or f.kind = k.kind or k.is_ambiguous)
    )
    select
        'uses', f.state_id, f.address, f.attribute, o.state_id, o.address, o.type, min(o.identifier)
    from found as f
    join owners as o on o.identifier = f.identifier and o.role = 'own'
        and (not o.is_ambiguous or f.mode = 'data' and f.type = o.type)
    -- The ID of an attachment only repeats one of its arguments.
    where (f.attribute <> 'id' or f.mode = 'data') and not exists (
        select
        from owners as s
        where s.identifier = f.identifier and s.state_id = f.state_id and s.address = f.address
            and s.role = 'own'
    )
    group by f.state_id, f.address, f.attribute, o.state_id, o.address, o.type
    union all
    select 'manages', f.state_id, f.address, null, o.state_id, o.address, o.type, min(o.identifier)
    from owners as f
    join owners as o on o.identifier = f.identifier and o.kind = f.kind and o.state_id <> f.state_id
    group by f.state_id, f.address, o.state_id, o.address, o.type;
    perform set_config('kl.searched', '', true);
end;
$$;
