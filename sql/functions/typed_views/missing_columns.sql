-- Return each type in p_types whose stored objects have attributes that its typed view lacks, with
-- the first few attribute names. Such objects come from a provider release whose schema is unknown.
-- The keys of stored objects may be private. They can be returned here because only the
-- administrator sees the result.
create or replace function kl_internal.missing_columns(p_types text[])
returns table (type text, attributes text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_states   constant uuid[] := kl_internal.states_in_focus(null, null);
    v_included constant text[] := array(
        select distinct unnest(view.included_types)
        from kl_internal.typed_views as view
        where view.type = any (p_types)
    );
begin
    return query
    with blocks as materialized (
        -- The fields that have columns: at the top level (keys = '{}'), and in each nested block
        -- that cannot repeat.
        select
            shown.type, trim_array(shown.keys, 1) as keys,
            array_agg(shown.keys[cardinality(shown.keys)]) as fields
        from kl_internal.typed_columns as shown
        where shown.type = any (p_types)
        group by 1, 2
    ),
    missing as (
        select distinct view.type, array_to_string(block.keys || member.key, '.') as name
        from kl_internal.object_groups(v_included, v_states) as alike
        join kl_internal.typed_views as view on alike.type = any (view.included_types)
        join blocks as block on block.type = view.type
        cross join lateral (
            select case block.keys
                when '{}' then alike.attributes
                else kl_internal.block_field(alike.attributes, block.keys)
            end
        ) as stored (value)
        cross join lateral kl_internal.members(coalesce(stored.value -> 0, stored.value)) as member
        where alike.mode = 'managed' and member.key <> all (block.fields)
    )
    select missing.type, kl_internal.first_names(array_agg(missing.name order by missing.name))
    from missing
    group by missing.type;
end;
$$;
