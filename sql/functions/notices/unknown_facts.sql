-- The warnings of kl.query_notices about facts that are not in a state file, such as drift, runs
-- and provider versions. These are known only if a kl command has recorded them.
-- p_states, p_types: the state names and resource types that the query's result can depend on, or
-- null for all (kl_internal.query_focus).

-- One line for each reason why the drift of states is unknown.
create or replace function kl_internal.describe_uncovered(
    p_environment text,
    p_states      text[],
    p_types       text[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
set enable_nestloop = on  -- the user's query may have run with nested loops off
as $$
declare
    v_names text[];
begin
    if num_nonnulls(p_environment, p_states, p_types) > 0 then
        v_names := kl_internal.names_in_focus(p_environment, p_states, p_types);
    end if;
    return query
    select format(
        'results may be incomplete: no refresh covers %s (%s); see last_refreshes()',
        kl_internal.first_names(array_agg(state.short_name order by state.short_name collate "C")),
        state.coverage
    )
    from kl.refresh_coverage as state
    where (p_states is null or state.state_name = any (p_states)) and state.coverage <> 'covered'
        and (v_names is null or state.short_name = any (v_names))
    group by state.coverage
    order by state.coverage;
end;
$$;

-- The warning that the runs of mirrored states are unknown: their source backend records none.
create or replace function kl_internal.describe_unknown_runs(p_environment text, p_states text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
set enable_nestloop = on  -- the user's query may have run with nested loops off
as $$
begin
    return query
    select format(
        'results may be incomplete: the runs of %s are unknown, because a mirror sees only the'
            ' saved versions',
        names
    )
    from kl_internal.name_states(p_environment, p_states, array(
        select source.state_id
        from kl.state_sources as source
        where (p_states is null or source.state_name = any (p_states)) and source.is_mirrored
    )) as names;
end;
$$;

-- The warning that kl.outputs lacks the value of a slice (slices/clashing_outputs.sql).
-- p_outputs: the only names that the query allows, or null for all.
create or replace function kl_internal.describe_clashes(
    p_environment text,
    p_states      text[],
    p_outputs     text[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
as $$
begin
    return query
    select format(
        'results may be incomplete: outputs lacks a value of a slice of %s, because another slice'
            ' has used the same name; rename the outputs that the view output_clashes lists',
        names
    )
    from kl_internal.name_states(p_environment, p_states, array(
        select clash.state_id
        from kl.output_clashes as clash
        where (p_states is null or clash.state_name = any (p_states))
            and (p_outputs is null or clash.name = any (p_outputs))
    )) as names;
end;
$$;

-- The warning for check blocks that the last apply has not evaluated. A destruction evaluates none,
-- so a state without objects does not count.
create or replace function kl_internal.describe_unevaluated(p_environment text, p_states text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
set enable_nestloop = on  -- the user's query may have run with nested loops off
as $$
declare
    v_state_ids constant uuid[] := array(
        select result.state_id
        from kl.check_results as result
        where (p_states is null or result.state_name = any (p_states))
            and result.kind = 'check' and result.status = 'unknown'
    );
begin
    if v_state_ids = '{}' then
        return;
    end if;
    return query
    select format(
        'results may be incomplete: the last apply of %s has not evaluated every check block; run'
            ' kl apply without -changed, -f or -target',
        names
    )
    from kl_internal.name_states(
        p_environment, p_states, kl_internal.states_with_types(v_state_ids, null)
    ) as names;
end;
$$;

-- The warnings for mirrored states that are gone from their source (the old backend), or whose
-- mirror has stopped.
create or replace function kl_internal.describe_outdated(
    p_environment text,
    p_states      text[],
    p_types       text[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the indexes on name and type
set enable_nestloop = on  -- the user's query may have run with nested loops off
as $$
declare
    v_missing uuid[];
    v_stopped uuid[];
begin
    -- Return early if no state is missing from its source, no mirror is overdue, and no other
    -- database is connected. This function runs after every query of objects, and kl.state_sources
    -- is slow to plan.
    if not exists (
        select
        from kl_internal.source_comparisons as comparison
        where comparison.revision is null
            or comparison.mirror is not null and kl_internal.is_overdue(comparison.compared_at)
    ) and not exists (select from kl_internal.placed_environments as placed) then
        return;
    end if;
    select
        array_agg(source.state_id) filter (where source.is_missing and source.is_mirrored),
        array_agg(source.state_id) filter (where source.has_stopped)
    into v_missing, v_stopped
    from kl.state_sources as source
    where p_states is null or source.state_name = any (p_states);
    -- Filter only the missing states by type. If a mirror has stopped, its source may since have
    -- gained objects of any type.
    if v_missing is not null and p_types is not null then
        v_missing := kl_internal.states_with_types(v_missing, p_types);
    end if;
    return query
    select format(
        'results may be outdated: they include %s, which left the source; see the view'
            ' state_sources, and kl mirror -delete-missing',
        names
    )
    from kl_internal.name_states(p_environment, p_states, v_missing) as names
    union all
    select format(
        'results may be outdated: the mirror of %s has stopped; see the view state_sources', names
    )
    from kl_internal.name_states(p_environment, p_states, v_stopped) as names;
end;
$$;

-- One warning for each view in p_read that is incomplete because kl has not recorded the root
-- module of some states. p_read: the relations that the query has read. p_uses_outputs: it may have
-- read the column outputs of kl.remote_state_sources.
create or replace function kl_internal.describe_unrecorded(
    p_read         text[],
    p_environment  text,
    p_states       text[],
    p_uses_outputs boolean
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
set enable_nestloop = on  -- the user's query may have run with nested loops off
as $$
declare
    v_either constant text := 'kl refresh or kl apply';
begin
    if 'kl.provider_versions' = any (p_read) then
        return query
        select kl_internal.name_unrecorded(
            'provider versions', v_either, p_environment, p_states, array(
                select listed.state_id
                from kl.provider_versions as listed
                where (p_states is null or listed.state_name = any (p_states)) and not listed.known
            )
        );
    end if;
    if 'kl.module_calls' = any (p_read) then
        return query
        select kl_internal.name_unrecorded(
            'module calls', v_either, p_environment, p_states, array(
                select listed.state_id
                from kl.module_calls as listed
                where (p_states is null or listed.state_name = any (p_states)) and not listed.known
            )
        );
    end if;
    if 'kl.root_modules' = any (p_read) then
        return query
        select kl_internal.name_unrecorded(
            'repository', 'kl apply', p_environment, p_states, array(
                select listed.state_id
                from kl.root_modules as listed
                where (p_states is null or listed.state_name = any (p_states))
                    and listed.recorded_at is null
            )
        );
    end if;
    if 'kl.remote_state_sources' = any (p_read) and p_uses_outputs then
        return query
        select kl_internal.name_unrecorded(
            'read outputs', v_either, p_environment, p_states, array(
                select listed.state_id
                from kl.remote_state_sources as listed
                where (p_states is null or listed.state_name = any (p_states))
                    and listed.recorded_by is null
            )
        );
    end if;
end;
$$;

-- The warning that kl has not recorded p_fact for some states. No row if name_states returns none.
create or replace function kl_internal.name_unrecorded(
    p_fact        text,
    p_command     text,
    p_environment text,
    p_states      text[],
    p_state_ids   uuid[]
)
returns setof text
language sql stable
as $$
    select format(
        'results may be incomplete: kl has no record of the %s of %s; run %s in each root module',
        p_fact, names, p_command
    )
    from kl_internal.name_states(p_environment, p_states, p_state_ids) as names;
$$;

-- A short list of names for a warning: the first few states of p_state_ids that match p_environment
-- and p_states. No row if none matches.
create or replace function kl_internal.name_states(
    p_environment text,
    p_states      text[],
    p_state_ids   uuid[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
as $$
declare
    v_environment constant text := (kl_internal.named_environment(p_environment)).public_id;
begin
    if coalesce(p_state_ids, '{}') = '{}' then
        return;
    end if;
    return query
    select kl_internal.first_names(
        array_agg(state.short_name order by state.short_name collate "C")
    )
    from kl_internal.secured_states as state
    where state.state_id in (select unnest(p_state_ids))
        and (v_environment is null or state.env_public_id = v_environment)
        and (p_states is null or state.state_name = any (p_states))
    having count(*) > 0;
end;
$$;

-- The names, as kl commands accept them, of the states that match all three filters. An encrypted
-- state may contain any type, so it always matches p_types.
create or replace function kl_internal.names_in_focus(
    p_environment text,
    p_states      text[],
    p_types       text[]
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
as $$
declare
    v_environment constant text := (kl_internal.named_environment(p_environment)).public_id;
    v_state_ids   uuid[] := kl_internal.states_in_focus(p_environment, p_states);
begin
    if p_types is not null then
        v_state_ids := kl_internal.states_with_types(v_state_ids, p_types);
    end if;
    return array(
        select state.short_name
        from kl_internal.secured_states as state
        where (state.state_id in (select unnest(v_state_ids)) or state.encrypted)
            and (v_environment is null or state.env_public_id = v_environment)
            and (p_states is null or state.state_name = any (p_states))
    );
end;
$$;

-- The states among p_state_ids that have a current object of one of p_types, or of any type if
-- that is null.
create or replace function kl_internal.states_with_types(p_state_ids uuid[], p_types text[])
returns uuid[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select distinct unnest(alike.state_ids)
        from kl_internal.object_groups(p_types, p_state_ids) as alike
    );
$$;
