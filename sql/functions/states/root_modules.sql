create or replace view kl.root_modules
with (security_barrier)
as
select
    i.state_id, i.state_name, i.slice, i.repository,
    coalesce(i.directory, m.directory) as directory, i.git_commit,
    case when i.recorded_by = 'apply' then i.recorded_at end as recorded_at,
    m.repository as repository_id
from kl_internal.visible_inventories as i
left join kl_internal.root_modules as m
    on m.state_id = i.state_id and nullif(nullif(m.slice, ''), 'rest') is not distinct from i.slice;

comment on view kl.root_modules is
'The repository and directory of each state, and of each slice other than "rest".

A successful kl apply records them, and so does an empty kl plan with a token that may write.
recorded_at is null until then. repository: the git remote "origin", as HOST/PATH. directory:
relative to the git checkout, if there is one. repository_id: shared by the root modules that
kl found together with the option -recursive.';

create or replace view kl.module_calls
with (security_barrier)
as
select
    i.state_id, i.state_name, i.slice, m.key as address, call.module ->> 'source' as source,
    call.module ->> 'version' as version, call.module ->> 'source' is not null as known,
    case when gap.is_filled then seen.recorded_at else i.recorded_at end as recorded_at,
    case when gap.is_filled then 'refresh' else i.recorded_by end as recorded_by
from kl_internal.visible_inventories as i
left join lateral jsonb_each(i.modules) as m on true
-- If a module call is recorded as null, use what a refresh has recorded for it in the table
-- checkouts. A scoped apply records null for the calls outside its scope.
left join kl_internal.checkouts as seen
    on seen.state_id = i.state_id and seen.slice = coalesce(i.slice, '')
cross join lateral (select m.value = 'null' and seen.modules ? m.key) as gap (is_filled)
cross join lateral (
    select case when gap.is_filled then seen.modules -> m.key else m.value end
) as call (module)
where i.modules is distinct from '{}';

comment on view kl.module_calls is
'The source and version of each module call, as of the last kl apply, empty kl plan or refresh.

source has no credentials. version: the installed version of a registry module, or else the ref in
the source. known is false for a call that was outside the scope of every run so far. A state or
slice for which kl has recorded nothing has a single row, in which known is false, too. recorded_by:
apply, or refresh if only kl refresh has seen the root module. A refresh may have seen configuration
that is not applied yet.';

create or replace view kl.provider_versions
with (security_barrier)
as
select
    root.state_id, root.state_name, root.slice, listed.provider, listed.version,
    listed.version is not null as known,
    case when listed.recorded_by <> 'state' then root.recorded_at end as recorded_at,
    listed.recorded_by
from kl_internal.visible_inventories as root
left join lateral (
    select locked.key, locked.value, root.recorded_by
    from jsonb_each_text(root.providers) as locked
    union all
    select named.source, null, 'state'
    from kl_internal.unrecorded_providers(root.state_id) as named (source)
    where root.slice is null
) as listed (provider, version, recorded_by) on true
where listed.provider is not null or root.providers is null and exists (
    select
    from kl_internal.states as state
    join kl_internal.state_versions as version
        on version.state_id = state.id and version.version_no = state.version_no
    where state.id = root.state_id and (version.object_count > 0 or version.encrypted)
);

comment on view kl.provider_versions is
'The providers of each state, with the version in the lock file as of the last kl apply, empty kl
plan or refresh.

recorded_by says where the row comes from: apply, refresh or state. A refresh may have seen a lock
file that is not applied yet. A row from the state has no version, because states do not store
provider versions. known is false if version is null. A state or slice that has no record and names
no provider has one row with a null provider, unless the state is empty.';

-- The providers that a state's current objects name, but that no apply or refresh has recorded.
create or replace function kl_internal.unrecorded_providers(p_state_id uuid)
returns setof text
language plpgsql stable rows 2
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_recorded constant text[] := array(
        select kl_internal.common_name(jsonb_object_keys(root.providers))
        from kl_internal.recorded_roots as root
        where root.state_id = p_state_id
    );
begin
    return query
    select distinct named.source
    from (
        select stored.provider
        from (
            select distinct block.provider
            from kl_internal.blocks as block
            where block.state_id = p_state_id and block.mode <> 'output'
        ) as stored
        cross join lateral (
            select
            from kl_internal.blocks as block
            cross join lateral (
                select
                from kl_internal.objects as object
                where object.state_id = p_state_id and object.block = block.digest
                    and object.closed_no is null
                limit 1
            ) as object
            where block.state_id = p_state_id and block.provider = stored.provider
            limit 1
        ) as still_used
        union
        select object.provider
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.closed_no is null
            and object.provider is not null
        offset 0  -- keeps the regular expressions from running for every block
    ) as used (address)
    cross join lateral (
        select coalesce(
            substring(used.address from 'provider\["([^"]+)"'),
            -- Before Terraform 0.13, an address such as provider.aws had no namespace. Use "-" as
            -- the namespace, as later releases of Terraform do.
            'registry.terraform.io/-/' || substring(used.address from 'provider\.([\w-]+)')
        )
        offset 0  -- keeps the regular expressions from running for each use of named.source
    ) as named (source)
    where named.source !~ '^(terraform\.io/builtin|registry\.terraform\.io/-)/terraform$'
        and kl_internal.common_name(named.source) <> all (v_recorded);
end;
$$;

-- The recorded repository, modules and providers of each root module that the caller may read, or
-- nulls if nothing is recorded. There is one row for each state, and one for each slice other than
-- "rest" and the temporary slices of plans.
create or replace view kl_internal.visible_inventories as
select
    s.id as state_id, s.name as state_name, nullif(c.name, '') as slice, i.repository, i.directory,
    i.git_commit, i.modules, i.providers, i.recorded_at, i.recorded_by
from kl_internal.visible_states as s
cross join lateral (
    select ''
    union all
    select c.name
    from kl_internal.slices as c
    where c.state_id = s.id and c.permanent and c.name <> 'rest'
) as c (name)
left join kl_internal.recorded_roots as i on i.state_id = s.id and i.slice = c.name
where s.version_no > 0;

-- The modules and providers of each root module, as an apply recorded them. If no apply has, they
-- come from a refresh (refresh/record_checkout.sql).
create or replace view kl_internal.recorded_roots as
select
    applied.state_id, applied.slice, applied.repository, applied.directory, applied.git_commit,
    applied.modules, applied.providers, applied.recorded_at, 'apply' as recorded_by
from kl_internal.inventories as applied
union all
select
    seen.state_id, seen.slice, null, null, null, seen.modules, seen.providers, seen.recorded_at,
    'refresh'
from kl_internal.checkouts as seen
where not exists (
    select
    from kl_internal.inventories as applied
    where applied.state_id = seen.state_id and applied.slice = seen.slice
);
