-- Return the *focus* of a statement: the states and types that its result can depend on, or null
-- for all. p_reads has the names and conditions in the statement (see kl.query_notices).
-- A condition such as type = 'aws_instance' narrows the focus only on the views listed below, where
-- each row depends only on the state and type that it names. Any other view or function of schema
-- kl may read anything.
-- p_has_ages: the statement reads creation or change times. If false, a read of kl.states does not
-- widen the focus.
create or replace function kl_internal.query_focus(
    p_reads    jsonb,
    p_has_ages boolean,
    out states text[],
    out types  text[]
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_by_type  constant text[] := '{
        inventory, inventory_history, inventory_at, resources, resource_history, resource_changes,
        planned_resources, drift, findings, type_attributes
    }';
    -- These views show no attributes, so reading them adds no types to the focus.
    v_by_state constant text[] := '{
        states, state_versions, state_sizes, state_sources, state_locks, freshness, outputs,
        check_results, resource_dependencies, apply_runs, failed_applies, refresh_runs,
        root_modules, module_calls, provider_versions, resource_runs, activity, cache_progress
    }';
    -- A row of these views depends on two states, so the statement must limit both.
    v_of_pairs constant text[] := '{resource_references, duplicate_resources}';
begin
    -- Each element of scans is a FROM item, with the states and types that its conditions allow. If
    -- no item is limited, return null for both.
    if not p_reads @? '$.scans[*] ? (
        @.types.type() == "array" || @.states.type() == "array" || @.state_tests.size() > 0
    )' then
        return;
    end if;
    with scans as (
        select
            source.name,
            -- Ignore a condition on a state or type column that this view does not have.
            case
                when source.name = any (v_by_type || v_by_state)
                    and source.name <> 'type_attributes'
                    then coalesce(scan.states, kl_internal.states_passing(scan.state_tests))
                when source.name = any (v_of_pairs) and scan.states is not null
                    and scan.other_states is not null then scan.states || scan.other_states
            end as states,
            case when source.name = any (v_by_type) then scan.types end as types
        from jsonb_array_elements_text(p_reads -> 'sources') as source (name)
        left join jsonb_to_recordset(p_reads -> 'scans') as scan (
            source text, states text[], types text[], other_states text[], state_tests jsonb
        ) on scan.source = source.name
        where kl_internal.is_own_source(source.name) and (source.name <> 'states' or p_has_ages)
    )
    select
        case when every(scans.states is not null)
            then array(select unnest(narrowed.states) from scans as narrowed)
        end,
        case when every(scans.types is not null) filter (where scans.name <> all (v_by_state))
            then array(select unnest(narrowed.types) from scans as narrowed)
        end
    into states, types
    from scans;

    -- Widen the focus to all types if the statement reads one of these columns. An account or
    -- region may be inferred from objects of other types, and raw_state contains every object.
    if p_reads -> 'columns' ?| '{account, region, account_inferred, region_inferred, raw_state}'
    then
        types := null;
    end if;
end;
$$;

-- The names of the states, also of deleted ones, that pass all of p_tests, such as
-- [["~~", "prod/%"], ["<>", "prod/old"]]. Null, which means all states, if there is no test, if no
-- state passes, or if some states are in other databases.
create or replace function kl_internal.states_passing(p_tests jsonb)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if coalesce(p_tests, '[]') = '[]'
        or exists (select from kl_internal.placed_environments as placed)
    then
        return null;
    end if;
    return (
        select array_agg(state.name)
        from kl_internal.permitted_states as state
        where true = all (
            select case test ->> 0
                when '<>' then state.name <> test ->> 1
                when '~~' then state.name like test ->> 1
                when '!~~' then state.name not like test ->> 1
            end
            from jsonb_array_elements(p_tests) as test
        )
    );
end;
$$;

-- Whether schema kl has a view or a function of this name.
create or replace function kl_internal.is_own_source(p_name text)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if to_regclass(format('kl.%I', p_name)) is not null then
        return true;
    end if;
    return exists (
        select
        from pg_proc as function
        where function.proname = p_name::name and function.pronamespace = 'kl'::regnamespace
    );
end;
$$;
