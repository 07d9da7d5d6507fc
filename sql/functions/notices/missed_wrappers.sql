-- The warning of kl.name_notices for a path that misses the wrapper {"value", "type"}, in which a
-- state stores a dynamically typed attribute. The configuration's manifest.kind is
-- manifest.value.kind in the views, so a policy with the first path would pass every plan.
-- name_notices.sql describes p_path and p_objects.

-- Return the warning, or null. The objects of the plans that are being checked count, too.
-- p_is_found: some object has the path as it is written. The statement may then be meant for that
-- object's type, so it gets the warning only if the path also exists inside a wrapper.
create or replace function kl_internal.describe_missed_wrapper(
    p_path     jsonb,
    p_objects  kl_internal.object_group[],
    p_is_found boolean
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_steps  constant jsonb := p_path -> 'steps';
    v_keys   constant text[] := kl_internal.strings_of(v_steps);
    v_named  constant text[] := kl_internal.strings_of(p_path -> 'types');
    v_unseen constant jsonb := '{"value": null, "type": "dynamic"}';
    v_missed record;
begin
    with examples (type, attributes) as (
        select alike.type, alike.attributes from unnest(p_objects) as alike
        union all
        select planned.type, coalesce(planned.after, planned.before)
        from kl_internal.plan_objects as planned
        where v_named is null or planned.type = any (v_named)
        union all
        -- The attribute may be null in a group's example, although other objects have a value.
        select alike.type, jsonb_build_object(v_keys[1], v_unseen)
        from unnest(p_objects) as alike
        where alike.attributes -> v_keys[1] = 'null'
            and kl_internal.known_dynamic_attributes() -> alike.type ? v_keys[1]
    )
    select
        step.depth, array_agg(distinct example.type) as types,
        min(nullif(jsonb_typeof(meant.inside), 'null')) as kind
    into v_missed
    from examples as example
    cross join generate_series(1, cardinality(v_keys)) as step (depth)
    cross join lateral (select example.attributes #> v_keys[:step.depth]) as reached (wrapper)
    cross join lateral (select reached.wrapper -> 'value' #> v_keys[step.depth + 1:])
        as meant (inside)
    where kl_internal.is_wrapper(reached.wrapper) and case
        -- The path ends at the wrapper, and the statement compares it as if it were the value.
        when step.depth = cardinality(v_keys) then p_path @> '{"is_compared": true}'
            and jsonb_typeof(meant.inside) in ('string', 'number', 'boolean')
        when v_keys[step.depth + 1] = 'value' then false
        -- The wrapper's own field "type" may hide one of the value, as in a Secret's manifest.
        when v_keys[step.depth + 1] = 'type' then meant.inside is not null
        else meant.inside is not null or not p_is_found
    end
    group by step.depth
    order by step.depth
    limit 1;
    if not found then
        return null;
    end if;

    return format(
        '%s of %s is stored inside {value, type}, so %s misses its value; read %s',
        kl_internal.dotted_path(v_steps, v_missed.depth), kl_internal.first_names(v_missed.types),
        kl_internal.dotted_path(v_steps),
        kl_internal.reading_expression(
            v_missed.types, jsonb_insert(v_steps, array[v_missed.depth::text], '"value"'),
            v_missed.kind, coalesce(p_path ->> 'column', 'properties'),
            coalesce((p_path ->> 'column_depth')::integer, 0)
        )
    );
end;
$$;

-- Whether a value is the wrapper of a dynamically typed attribute, and not a nested block with the
-- fields type and value, such as {"type": "HEADER", "value": "x"}. Inlined.
create or replace function kl_internal.is_wrapper(p_value jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select case when jsonb_typeof(p_value) = 'object' then kl_internal.is_dynamic(p_value) and (
        jsonb_typeof(p_value -> 'type') = 'array'
        or p_value ->> 'type' in ('string', 'number', 'bool', 'dynamic')
    ) end;
$$;
