-- The planner must be able to inline this function, so that the costly masking runs only if the
-- query reads the objects' attributes.
create or replace function kl.inventory_at(p_at timestamptz)
returns setof kl.inventory
language sql stable
as $$
    select
        object.state_id, object.state_name, object.address, object.module, object.mode, object.type,
        object.name, object.index_key, object.deposed_key, object.provider, object.config_address,
        object.path, object.resource_id, object.arn, object.attributes, object.account,
        object.region, object.tags, object.tags_status, object.account_inferred,
        object.region_inferred, object.first_seen_at, object.changed_at, object.properties,
        object.age_known
    from kl.inventory_history as object
    where object.valid_from <= p_at and (object.valid_to is null or object.valid_to > p_at)
        -- This condition is always true. It only calls kl.inventory_gaps, which raises a warning
        -- about the states that the result lacks.
        and (select count(*) >= 0 from kl.inventory_gaps(p_at));
$$;

comment on function kl.inventory_at(timestamptz) is
'List the managed objects of all states as they were at a moment, with the columns of kl.inventory.

A state that did not exist then has no rows. A warning names the states whose version of that time
is pruned, encrypted, or older than any that is stored; kl.inventory_gaps lists them.
Raises: KL101, KL102.
Tags: analysts, report.';

create or replace function kl.inventory_gaps(p_at timestamptz)
returns table (state_id uuid, state_name text, cause text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the IDs in v_midway
as $$
declare
    v_most_named constant integer := 10;
    v_causes     text[] := '{}';
    v_ids        uuid[] := '{}';
    v_gap        record;
    v_names      text[];
    -- The states whose known history begins after p_at. Null if some may be in other databases.
    v_midway     uuid[];
    -- kl query sets this if the statement's conditions exclude all other states.
    v_queried    constant text[] := nullif(current_setting('kl.queried_states', true), '');
begin
    -- Tell kl.query_notices that the gaps at one moment are reported here, so that it need not warn
    -- of the gaps in the whole history.
    perform set_config('kl.periods_checked', 'on', true);
    if not exists (select from kl_internal.placed_environments as placed) then
        v_midway := array(
            select unknown.state_id
            from kl_internal.unknown_histories as unknown
            where unknown.known_from > p_at
        );
    end if;
    for state_id, state_name, cause in
        select gap.* from kl_internal.unreadable_states(p_at) as gap
        union all
        select oldest.state_id, oldest.state_name, 'unknown history'
        from kl.state_versions as oldest
        where oldest.version_no = 1 and oldest.created_at > p_at
            and (v_midway is null or oldest.state_id = any (v_midway))
            -- The CASE prevents a join that would start from the first versions of all states.
            and case when oldest.follows_unknown_history then true end is not null
        order by 2
    loop
        if v_queried is null or state_name = any (v_queried) then
            v_causes := v_causes || cause;
            v_ids := v_ids || state_id;
        end if;
        return next;
    end loop;

    for v_gap in
        select gap.reason, array_agg(gap.id order by gap.no) as ids
        from unnest(v_causes, v_ids) with ordinality as gap (reason, id, no)
        group by gap.reason
        order by gap.reason
    loop
        v_names := array(
            select format('%s (%s)', kl_internal.short_name_anywhere(named.id), v_gap.reason)
            from unnest(v_gap.ids[:v_most_named]) as named (id)
        );
        if cardinality(v_gap.ids) > v_most_named then
            v_names := v_names || format(
                'and %s more; see inventory_gaps(TIME)', cardinality(v_gap.ids) - v_most_named
            );
        end if;
        raise warning using errcode = '01KL1', message = format(
            'the inventory at %s leaves out these states: %s',
            date_trunc('second', p_at), array_to_string(v_names, ', ')
        );
    end loop;
end;
$$;

comment on function kl.inventory_gaps(timestamptz) is
'List the states that kl.inventory_at cannot show for a moment, with a warning for each cause.

cause: pruned, encrypted, or unknown history before the oldest stored version.
Raises: KL101, KL102.
Tags: analysts, report.';

-- The name that commands accept for a state, which may be deleted or in another database.
create or replace function kl_internal.short_name_anywhere(p_state_id uuid)
returns text
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name text := (
        select kl_internal.short_name(state)
        from kl_internal.states as state
        where state.id = p_state_id
    );
begin
    if v_name is null then
        -- Only the views have the other databases. A dynamic statement is planned anew, so it keeps
        -- no old value of kl.local.
        execute 'select coalesce(
            (select state.short_name from kl.states as state where state.state_id = $1),
            (select min(event.short_name) from kl.events as event
                where event.state_id = $1 and event.kind = ''delete'')
        )' into v_name using p_state_id;
    end if;
    return v_name;
end;
$$;

-- The states that existed at p_at, and whose version of that time is pruned or encrypted. Purged
-- states, all of whose versions are pruned, are left out (delete_state.sql).
create or replace function kl_internal.unreadable_states(p_at timestamptz)
returns table (state_id uuid, state_name text, cause text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew. A cached plan would keep an old value of kl.local, the setting that makes
-- views skip other databases.
set plan_cache_mode = force_custom_plan
set enable_nestloop = on  -- the caller may turn it off
as $$
declare
    -- Only kl.state_versions has the versions in other databases, and omits those that a deleted
    -- state shares with a later import. The states v_listed are therefore searched in that view,
    -- which reads all their versions.
    v_listed uuid[];
begin
    if exists (select from kl_internal.placed_environments as placed) then
        v_listed := array(
            select distinct version.state_id
            from kl.state_versions as version
            where (version.pruned or version.encrypted) and version.created_at <= p_at
        );
    else
        v_listed := array(select repeat.deleted_id from kl_internal.repeated_imports() as repeat);
        return query
        select state.id, state.name, case when newest.pruned then 'pruned' else 'encrypted' end
        from (
            select state.id, state.name, kl_internal.version_at(stored, p_at) as version_no
            from kl_internal.permitted_states as state
            join kl_internal.states as stored on stored.id = state.id
            where state.id <> all (v_listed) and (state.deleted_at <= p_at) is not true
                and not kl_internal.is_purged(state.pruned_versions, state.version_no)
                and state.id = any (array(
                    select pruned.id
                    from kl_internal.states as pruned
                    cross join kl_internal.version_of(pruned.id, upper(pruned.pruned_versions))
                        as kept
                    where pruned.pruned_versions <> '{}' and kept.created_at > p_at
                    union
                    select version.state_id
                    from kl_internal.state_versions as version
                    where version.encrypted
                ))
            offset 0  -- looks up the version only for these states
        ) as state
        cross join lateral kl_internal.version_of(state.id, state.version_no) as newest
        where newest.pruned or newest.encrypted;
    end if;
    if v_listed = '{}' then
        return;
    end if;
    return query
    select
        newest.state_id, newest.state_name,
        case when newest.pruned then 'pruned' else 'encrypted' end
    from (
        select distinct on (version.state_id)
            version.state_id, version.state_name, version.pruned, version.encrypted
        from kl.state_versions as version
        where version.state_id = any (v_listed) and version.created_at <= p_at
            and (version.state_deleted_at is null or version.state_deleted_at > p_at)
        order by version.state_id, version.version_no desc
    ) as newest
    where (newest.pruned or newest.encrypted) and exists (
        select
        from kl.state_versions as kept
        where kept.state_id = newest.state_id and not kept.pruned
            and kept.state_id = any (v_listed)  -- unlike the join, this reaches other databases
    );
end;
$$;
