-- A condition on a mistyped state matches nothing, so an audit of that state would pass. Return one
-- warning for each name in p_reads (see kl.query_notices) that no state has, not even a deleted
-- one. Views of locks and runs are left out, because they show a state before its first version.
create or replace function kl_internal.describe_unknown_states(p_reads jsonb)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names
as $$
declare
    v_of_contents constant text[] := '{
        inventory, inventory_history, inventory_at, resources, resource_history, resource_changes,
        resource_references, duplicate_resources, drift, findings, outputs, check_results,
        resource_dependencies, freshness, module_calls, provider_versions, activity,
        current_resource_drift, drift_history, state_versions
    }';
    v_names       text[];
    v_existing    text[];
begin
    v_names := array(
        select distinct unnest(scan.states || scan.other_states)
        from jsonb_to_recordset(p_reads -> 'scans')
            as scan (source text, states text[], other_states text[])
        where scan.source = any (v_of_contents)
            -- A query of kl.states alone may be a test whether the state exists.
            or scan.source = 'states' and p_reads -> 'sources' ?| v_of_contents
    );
    if v_names <> '{}' then
        v_names := array(
            select unnest(v_names)
            except
            select state.state_name
            from kl_internal.secured_states as state
            where state.state_name = any (v_names)
        );
    end if;
    if v_names <> '{}' then
        v_names := array(
            select unnest(v_names)
            except
            select version.state_name
            from kl.state_versions as version
            where version.state_name = any (v_names)
        );
    end if;
    if v_names = '{}' then
        return;
    end if;
    v_existing := array(select state.state_name from kl_internal.secured_states as state);
    return query
    select format(
        'no state has the state_name %s; %s', named.name,
        coalesce(
            'the nearest name is ' || kl_internal.nearest_name(named.name, v_existing),
            'the view states lists those that exist'
        )
    )
    from unnest(v_names) as named (name)
    order by named.name;
end;
$$;
