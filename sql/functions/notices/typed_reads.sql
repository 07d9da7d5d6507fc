-- Return p_reads (the names in a statement, see kl.query_notices) with each read of a typed view
-- rewritten as a read of kl.inventory, so that both get the same warnings.
-- The parser, pyengine/queries/user_sql/names.py, puts a typed view into the field "sources" as
-- types.NAME. It does not know the view's columns, so the field "typed_paths" has every column that
-- may belong to the view. This function adds each column that really shows an attribute to the
-- field "paths", the attribute paths that kl.name_notices checks.
create or replace function kl_internal.as_inventory_reads(p_reads jsonb)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the user's query may have run with nested loops off
as $$
declare
    v_paths jsonb;
begin
    if (p_reads @? '$.sources[*] ? (@ starts with "types.")') is not true then
        return p_reads;
    end if;
    select coalesce(jsonb_agg(path || jsonb_build_object(
        'sources', array['inventory'],
        'types', view.included_types,
        'steps', start.steps || ((path -> 'steps') - 0),
        'column_depth', jsonb_array_length(start.steps),
        -- A column other than text or jsonb shows a masked value as null. That misleads even if the
        -- value is only selected, so warn as for a comparison.
        'is_compared', path @> '{"is_compared": true}' or shown.sql_type not in ('text', 'jsonb'),
        -- Check "is null" only on a value inside a column. On the column itself the test is
        -- correct, because a typed view shows an empty list as null.
        'is_null_test', path @> '{"is_null_test": true}' and path #> '{steps,1}' is not null
    )), '[]')
    into v_paths
    from jsonb_array_elements(p_reads -> 'typed_paths') as path
    join kl_internal.typed_views as view on 'types.' || view.name = path #>> '{sources,0}'
    join kl_internal.typed_columns as shown
        on shown.type = view.type and shown.name = path ->> 'column'
    cross join lateral (
        select case when path @> '{"is_lax": true}' then to_jsonb(shown.keys) else shown.steps end
    ) as start (steps);

    return p_reads || jsonb_build_object(
        'paths', (p_reads -> 'paths') || v_paths,
        'attributes', (p_reads -> 'attributes') || jsonb_path_query_array(v_paths, '$[*].steps[0]'),
        'sources', array(
            -- A view in schema types that is not in typed_views is a user's own, so keep its name.
            select case
                when view.type is null then regexp_replace(source.name, '^types\.', '')
                else 'inventory'
            end
            from jsonb_array_elements_text(p_reads -> 'sources') as source (name)
            left join kl_internal.typed_views as view on 'types.' || view.name = source.name
        ),
        'scans', array(
            select case
                when view.type is null then scan
                else scan || jsonb_build_object('source', 'inventory', 'types', view.included_types)
            end
            from jsonb_array_elements(p_reads -> 'scans') as scan
            left join kl_internal.typed_views as view on 'types.' || view.name = scan ->> 'source'
        )
    );
end;
$$;
