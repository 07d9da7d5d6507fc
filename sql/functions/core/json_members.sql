-- Read the members of JSON objects.

-- One row for each field of a JSON object, or for each element of a JSON array. key is null for
-- array elements. A scalar gives no rows. Inlined.
create or replace function kl_internal.members(p_value jsonb)
returns table (key text, value jsonb)
language sql immutable
as $$
    select field.key, field.value
    from jsonb_each(p_value) as field
    where jsonb_typeof(p_value) = 'object'
    union all
    select null, element.value
    from jsonb_array_elements(p_value) as element
    where jsonb_typeof(p_value) = 'array';
$$;

-- The union of the keys of two JSON objects. An argument that is not an object adds no keys.
create or replace function kl_internal.member_names(p_one jsonb, p_other jsonb)
returns setof text
-- This is PL/pgSQL because a SQL function would be planned again for each calling statement.
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan
as $$
begin
    return query
    select jsonb_object_keys(case when jsonb_typeof(p_one) = 'object' then p_one end)
    union
    select jsonb_object_keys(case when jsonb_typeof(p_other) = 'object' then p_other end);
end;
$$;
