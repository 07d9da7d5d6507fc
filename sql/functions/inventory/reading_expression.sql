-- Build the SQL expression that reads the attribute path p_steps, such as ["ingress", 0, "to"],
-- from objects of the resource types p_types. Query warnings and kl.type_attributes suggest the
-- expression to users. Comparing it with a value must either give the right result or raise an
-- error:
--
--   - A number is cast to numeric, because as text, 1827 is less than 365. A masked one is null.
--   - A field of a block that may repeat is an SQL array of all its values, for VALUE = any (...).
--     A JSON array would accept = VALUE, and never match.
--
-- p_json_type: the JSON type of the stored values, or null if it is unknown. p_column: the column
-- that the expression reads. p_column_depth: how many leading steps that column already covers: 0
-- for "properties", or 1 for a column that holds only "ingress".
create or replace function kl_internal.reading_expression(
    p_types        text[],
    p_steps        jsonb,
    p_json_type    text,
    p_column       text default 'properties',
    p_column_depth integer default 0
)
returns text
language plpgsql stable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
set enable_nestloop = on  -- the caller may turn it off
as $$
declare
    v_path       constant text[] := kl_internal.strings_of(p_steps);
    v_json_type  text := p_json_type;
    v_expression text;
begin
    if kl_internal.may_repeat(p_types, p_steps, p_column_depth) then
        return kl_internal.all_values_expression(p_steps, p_json_type, p_column, p_column_depth);
    end if;
    -- If the stored values show no type, assume a number if all known schemas declare one.
    if v_json_type is null then
        select 'number' into v_json_type
        from kl_internal.known_types(p_types, v_path[1]) as release
        having every(release #> v_path = '"number"');
    end if;
    v_expression := kl_internal.path_expression(
        p_column, v_path[p_column_depth + 1:], p_as_json => v_json_type in ('array', 'object')
    );
    if v_json_type = 'number' then
        return format('nullif(%s, %L)::numeric', v_expression, '(sensitive value)');
    end if;
    return v_expression;
end;
$$;

-- Whether a path, after its first p_depth steps, indexes a list that may have several elements.
-- Assume that of every list, unless all known schemas declare it as a nested block with at most one
-- element.
create or replace function kl_internal.may_repeat(p_types text[], p_steps jsonb, p_depth integer)
returns boolean
language plpgsql stable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_path constant text[] := kl_internal.strings_of(p_steps);
begin
    return exists (
        select
        from generate_series(p_depth, cardinality(v_path) - 1) as step (no)
        where jsonb_typeof(p_steps -> step.no) = 'number' and (
            select every(release #> v_path[:step.no] @> '[{}]') is not true
            from kl_internal.known_types(p_types, v_path[1]) as release
        )
    );
end;
$$;

-- Build the SQL that reads one path as text, such as properties ->> 'size', or as jsonb.
create or replace function kl_internal.path_expression(
    p_column  text,
    p_path    text[],
    p_as_json boolean default false
)
returns text
language sql stable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select format(
        '%I %s%s %L', p_column,
        case cardinality(p_path) when 1 then '->' else '#>' end,
        case when p_as_json then '' else '>' end,
        case cardinality(p_path) when 1 then p_path[1] else p_path::text end
    );
$$;

-- Build the SQL for an array of a path's values in all elements of its lists. The parameters are as
-- in kl_internal.reading_expression.
create or replace function kl_internal.all_values_expression(
    p_steps        jsonb,
    p_json_type    text,
    p_column       text,
    p_column_depth integer
)
returns text
language sql stable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select format(
        'array(select jsonb_path_query(%I, %L)%s)', p_column,
        kl_internal.json_path(p_steps, p_column_depth) || case p_json_type
            when 'number' then ' ? (@.type() == "number")'
            when 'array' then '[*]'
            else ''
        end,
        case
            when p_json_type = 'number' then '::numeric'
            when p_json_type in ('string', 'boolean', 'array') then ' #>> ''{}'''
        end
    );
$$;

-- The steps after the first p_depth as a JSON path to all elements, such as $.ingress[*].from_port.
create or replace function kl_internal.json_path(p_steps jsonb, p_depth integer default 0)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select '$' || string_agg(
        case
            when jsonb_typeof(step.value) = 'number' then '[*]'
            when step.value #>> '{}' ~ '^[a-z_][a-z0-9_]*$' then '.' || (step.value #>> '{}')
            else '.' || step.value::text
        end,
        '' order by step.no
    )
    from jsonb_array_elements(p_steps) with ordinality as step (value, no)
    where step.no > p_depth;
$$;
