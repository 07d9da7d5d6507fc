-- Whether two contents belong to the same real object. This compares unmasked values, so a new
-- mask changes no result. None of the values is stored or shown.

-- How a content relates to the one before it at its address (see predecessors.sql). Null if it is
-- another object. Inlined.
create or replace function kl_internal.relation_in_place(
    p_old     kl_internal.identities,
    p_new     kl_internal.identities,
    p_version kl_internal.state_versions
)
returns text
language sql immutable
as $$
    select case
        when case
            -- Reading an object, or editing its record, never replaces it.
            when p_new.mode = 'data' or p_version.source in ('refresh', 'edit') then false
            when p_old.unique_id is not null and p_new.unique_id is not null
                then p_old.unique_id <> p_new.unique_id
            when p_version.source = 'apply' and p_old.is_tainted and not p_new.is_tainted then true
            -- A provider's upgrade of the schema may change the format of the ID.
            when p_old.document -> 'schema_version' <> p_new.document -> 'schema_version'
                then p_old.object_id <> p_new.object_id and p_old.arn <> p_new.arn
            else p_old.object_id <> p_new.object_id
        end then null
        when p_old.is_tainted <> p_new.is_tainted
            or p_old.document -> 'attributes' is distinct from p_new.document -> 'attributes'
            then 'updated'
        when (p_old.document, p_old.provider, p_old.dependencies)
            is distinct from (p_new.document, p_new.provider, p_new.dependencies)
            then 'bookkeeping'
        else 'identical'
    end;
$$;

create or replace function kl_internal.identities_of(p_state_id uuid, p_ids bigint[])
returns setof kl_internal.identities
language plpgsql stable rows 100
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- a cached plan may date from when the table was small
set enable_mergejoin = off  -- it would read the whole state for each object
set enable_hashjoin = off  -- likewise
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    return query
    select identity.*
    from unnest(p_ids) as given (id)
    cross join lateral (
        select identity.*
        from kl_internal.identities as identity
        where identity.state_id = p_state_id and identity.id = given.id
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as identity;
end;
$$;

-- Each content with the values that identify its object.
create or replace view kl_internal.identities as
select
    object.state_id, object.id, object.path, object.address, block.mode,
    coalesce(object.provider, block.provider) as provider, object.dependencies, parsed.document,
    parsed.document @> '{"status": "tainted"}' as is_tainted,
    -- The types between which an object can move have the same kind.
    block.mode || '.' || case
        when block.type = 'null_resource' then 'terraform_data'
        when starts_with(block.type, 'kubernetes_') then regexp_replace(block.type, '_v\d+$', '')
        else coalesce(kl_internal.object_kind(block.type), block.type)
    end as kind,
    case
        when strpos(named.id, '(scrubbed)') > 0 then null
        when starts_with(named.id, '/') then lower(named.id)  -- Azure ignores case
        else named.id
    end as object_id,
    nullif(parsed.document #>> '{attributes,arn}', '') as arn,
    -- If the ID is a name, it survives a replacement, and a rename changes it. These values do not.
    nullif(parsed.document #>> case
        when block.type = 'aws_iam_policy' then '{attributes,policy_id}'
        when block.type = 'aws_db_instance' then '{attributes,resource_id}'
        when block.type = 'aws_rds_cluster' then '{attributes,cluster_resource_id}'
        when block.type = 'aws_ecs_task_definition' then '{attributes,arn}'
        when block.type = 'google_compute_instance' then '{attributes,instance_id}'
        when block.type = 'random_password' then '{attributes,result}'
        when block.type in ('azurerm_linux_virtual_machine', 'azurerm_windows_virtual_machine')
            then '{attributes,virtual_machine_id}'
        when starts_with(block.type, 'google_compute_') then '{attributes,creation_timestamp}'
        when starts_with(block.type, 'kubernetes_') then '{attributes,metadata,0,uid}'
        else '{attributes,unique_id}'
    end::text[], '') as unique_id,
    coalesce(link.first_seen_at, version.created_at) as first_seen_at,
    coalesce(link.changed_at, version.created_at) as changed_at
from kl_internal.objects as object
cross join lateral kl_internal.block_of(object.state_id, object.block) as block
cross join lateral kl_internal.version_of(object.state_id, object.opened_no) as version
left join kl_internal.predecessors as link
    on link.state_id = object.state_id and link.id = object.id
cross join lateral (
    select coalesce(object.abbreviated, kl_internal.projected(object.body))
    offset 0  -- parsed once for all columns
) as parsed (document)
cross join lateral (
    select coalesce(
        -- An update of a Key Vault secret changes its ID.
        nullif(parsed.document #>> '{attributes,versionless_id}', ''),
        nullif(parsed.document #>> '{attributes,id}', ''),
        nullif(parsed.document #>> '{attributes,arn}', '')
    )
    offset 0
) as named (id);
