-- The warnings of kl.name_notices for a user's SQL statement that reads a list attribute in the
-- wrong way. p_path is an attribute path that the statement reads, such as {"steps": ["ingress",
-- "from_port"]}. p_objects has one example of each group of objects with the same type, attribute
-- names and positions of masked values. name_notices.sql has the details.

-- The warning for a path that lacks a list index after its first p_depth steps, such as
-- ingress.from_port instead of ingress[0].from_port.
create or replace function kl_internal.describe_missing_index(
    p_path    jsonb,
    p_depth   integer,
    p_types   text[],
    p_objects kl_internal.object_group[]
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_steps        constant jsonb := jsonb_insert(p_path -> 'steps', array[p_depth::text], '0');
    v_column_depth constant integer := coalesce((p_path ->> 'column_depth')::integer, 0);
    v_all_values   constant jsonpath := kl_internal.json_path(v_steps);
    v_json_type    constant text := (
        select min(summary.json_type)
        from unnest(p_objects) as alike
        cross join lateral jsonb_path_query(alike.attributes, v_all_values) as value
        cross join lateral kl_internal.value_summary(value) as summary
    );
begin
    return format(
        case when kl_internal.may_repeat(p_types, v_steps, v_column_depth)
            then '%s is a list, so %s finds nothing; test all its elements with VALUE = any (%s)'
            else '%s is a list, so %s finds nothing; add an index, as in %s'
        end,
        kl_internal.dotted_path(v_steps, p_depth), kl_internal.dotted_path(p_path -> 'steps'),
        kl_internal.reading_expression(
            p_types, v_steps, v_json_type, coalesce(p_path ->> 'column', 'properties'),
            v_column_depth
        )
    );
end;
$$;

-- Return a warning if p_path, which the statement tests with "is null" or "is not null", is a list.
-- The test misleads, because an unset list is null in some objects and [] in others. The schemas
-- are checked as well as the example objects, because the value may be null in every example.
create or replace function kl_internal.describe_null_test(
    p_path      jsonb,
    p_objects   kl_internal.object_group[],
    p_state_ids uuid[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_steps        constant jsonb := p_path -> 'steps';
    v_keys         constant text[] := kl_internal.strings_of(v_steps);
    v_column_depth constant integer := coalesce((p_path ->> 'column_depth')::integer, 0);
    v_types        constant text[] := coalesce(kl_internal.strings_of(p_path -> 'types'), array(
        select alike.type from unnest(p_objects) as alike where alike.attributes #> v_keys = 'null'
    ));
begin
    if exists (
        select
        from unnest(p_objects) as alike
        where jsonb_typeof(alike.attributes #> v_keys) = 'array'
    ) or (
        select every(jsonb_typeof(known.shape #> v_keys) = 'array')
        from kl_internal.known_shapes(v_types, p_state_ids, v_steps || '0') as known
        where known.mode = 'managed'
    ) then
        return next format(
            '%s is a list, and an unset list can be [], which is not null; test nullif(%s, ''[]'')',
            kl_internal.dotted_path(v_steps),
            kl_internal.path_expression(p_path ->> 'column', v_keys[v_column_depth + 1:])
        );
    end if;
end;
$$;
