create or replace function kl.copied_imports()
returns table (state text, copy_of text, is_older boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_imported uuid[];
    v_advanced uuid[];
    v_dates    constant jsonb := kl_internal.dates_of_imports();
begin
    perform kl_internal.require_permission('state:read');
    select
        array_agg(i.state_id),
        array_agg(i.state_id) filter (where i.has_advanced and not i.is_mirrored)
    into v_imported, v_advanced
    from kl.state_sources as i;

    return query
    select
        copy.short_name, original.short_name,
        v_dates -> copy.state_id::text < v_dates -> original.state_id::text
    from kl_internal.overlapping_states(v_imported, v_dates) as overlap
    cross join lateral (
        select s.* from kl_internal.secured_states as s where s.state_id = overlap.state_id offset 0
    ) as copy
    cross join lateral (
        select s.* from kl_internal.secured_states as s where s.state_id = overlap.other_id offset 0
    ) as original
    where case
        when copy.state_id = any (v_advanced) then false  -- it is in use
        when not overlap.is_majority
            and not kl_internal.equals_a_version(copy.state_id, original.state_id) then false
        when copy.lineage = original.lineage and copy.lineage <> '' then true
        -- Without a common lineage, require a shared ID that is globally unique. Terraform may give
        -- a moved state a new lineage, but equal IDs alone prove nothing: two deployment
        -- environments can have the same role names, for example.
        else exists (
            select
            from kl.resource_identifiers as i
            where i.state_id = copy.state_id and i.role = 'own'
                and i.address = any (overlap.addresses)
        )
    end
    order by 1, 2;
end;
$$;

comment on function kl.copied_imports() is
'List the imported states that copy another one, as terraform init -migrate-state leaves behind.

A state is a copy if both of these hold. First, most of its managed objects have the same address
and cloud ID in the other state, or it equals a version of that state. Second, the two share their
lineage or a globally unique identifier. Equal states are listed in both directions; is_older means
that state was last written before copy_of. A state that has changed in Kilolock since its import is
never a copy, but the refreshes of a mirrored state do not count as changes.
Raises: KL101, KL102.
Tags: private.';

-- A JSON map from the ID of each imported state to the time of its last write, in epoch seconds.
-- For a mirrored state, that is the last write in the old backend. Callers use a map because a join
-- could scan kl.state_sources or kl.states again for each row.
create or replace function kl_internal.dates_of_imports()
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- after a first import, the statistics still expect few states
as $$
    select jsonb_object_agg(state.state_id, extract(epoch from case
        when source.is_mirrored then source.written_at
        else state.updated_at
    end))
    from kl.state_sources as source
    join kl_internal.secured_states as state on state.state_id = source.state_id;
$$;

-- The pairs of states that have managed objects with the same address, cloud ID and ARN. Each
-- object is paired only with the most recently written other state, so that N equal states do not
-- give N * N rows.
-- p_dates: the result of dates_of_imports. is_majority: the pair shares more than half of the
-- objects of state_id, not counting the types whose ID is a constant.
create or replace function kl_internal.overlapping_states(p_state_ids uuid[], p_dates jsonb)
returns table (state_id uuid, other_id uuid, addresses text[], is_majority boolean)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan
as $$
begin
    return query
    with objects as (
        select
            r.state_id, r.address, r.resource_id, r.arn,
            kl_internal.has_constant_id(r.type) as is_constant,
            count(*) filter (where not kl_internal.has_constant_id(r.type))
                over (partition by r.state_id) as total
        from kl_internal.secured_resources as r
        where r.state_id = any (p_state_ids) and r.mode = 'managed' and r.deposed_key is null
    ),
    paired as (
        select
            o.state_id, o.address, o.total,
            coalesce(
                nullif(first_value(o.state_id) over newest_first, o.state_id),
                lead(o.state_id) over newest_first
            ) as other_id,
            coalesce(o.resource_id, o.arn) <> '(sensitive value)' and not o.is_constant as has_id
        from objects as o
        window newest_first as (
            partition by o.address, o.resource_id, o.arn
            order by p_dates -> o.state_id::text desc, o.state_id
        )
    )
    select
        p.state_id, p.other_id, array_agg(p.address),
        2 * count(*) filter (where p.has_id) > p.total
    from paired as p
    where p.other_id is not null
    group by p.state_id, p.other_id, p.total;
end;
$$;

-- Whether the last imported version of p_state_id has the same objects as any version of
-- p_other_id. Both states must be in this database.
create or replace function kl_internal.equals_a_version(p_state_id uuid, p_other_id uuid)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.state_versions as v
        where v.state_id = p_other_id
            and v.digest = (
                select imported.digest
                from kl_internal.last_imports as latest
                join kl_internal.state_versions as imported using (state_id, version_no)
                where latest.state_id = p_state_id
            )
    );
$$;
