-- The warnings for a query that compares secrets without naming their attribute. A policy needs
-- neither, because its check lists masked values by itself.
-- p_states and p_types select the objects. Null means all.

-- The warning for a search of all attributes, or no row if no value is masked. Objects with hidden
-- strings have a warning of their own (incomplete_notice.sql).
create or replace function kl_internal.describe_searched_secrets(p_states text[], p_types text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    select format(
        'results may be incomplete: values are masked in %s, so the statement cannot search them;'
            ' name the attributes or types to search',
        kl_internal.describe_objects(
            sum(alike.objects), array_agg(alike.type), jsonb_agg(alike.state_ids)
        )
    )
    from kl_internal.object_groups(p_types, kl_internal.states_in_focus(null, p_states)) as alike
    where alike.hidden_cause is null and strpos(alike.attributes::text, '(sensitive value)') > 0
    having count(*) > 0;
end;
$$;

-- The warning for a comparison of the values of outputs, or no row if none of them is sensitive.
-- p_names: the only outputs that the statement reads, or null for all.
create or replace function kl_internal.describe_sensitive_outputs(p_states text[], p_names text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on the names in p_states
as $$
begin
    return query
    select format(
        'results may be incomplete: the statement cannot see the value of these sensitive outputs:'
            ' %s; to leave them out, add the condition "not sensitive"',
        kl_internal.first_names(array_agg(distinct output.name collate "C"))
    )
    from kl.outputs as output
    where (p_states is null or output.state_name = any (p_states))
        and (p_names is null or output.name = any (p_names)) and output.sensitive
    having count(*) > 0;
end;
$$;
