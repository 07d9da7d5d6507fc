-- A condition on a mistyped output matches nothing, so an audit of that output would pass. Return
-- one warning for each name in p_names that no output has. p_states: the only states that the
-- statement reads, or null for all.
create or replace function kl_internal.describe_unknown_outputs(p_states text[], p_names text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
as $$
declare
    v_existing constant text[] := array(
        select distinct output.name
        from kl.outputs as output
        where p_states is null or output.state_name = any (p_states)
    );
begin
    return query
    select format(
        'no output%s has the name %s; %s', ' of ' || kl_internal.first_names(p_states), named.name,
        coalesce(
            'the nearest name is ' || kl_internal.nearest_name(named.name, v_existing),
            'the view outputs lists those that exist'
        )
    )
    from unnest(p_names) as named (name)
    where named.name <> all (v_existing)
    order by named.name;
end;
$$;
