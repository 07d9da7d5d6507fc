create or replace view kl.type_attributes
with (security_barrier)
as
select
    counted.type, kl_internal.dotted_path(counted.steps) as path,
    coalesce(counted.json_type, 'unknown') as json_type, counted.objects, counted.objects_set,
    counted.objects_masked,
    kl_internal.reading_expression(array[counted.type], counted.steps, counted.json_type)
        as expression,
    'types.' || quote_ident(view.name) as typed_view, quote_ident(shown.name) as typed_column,
    shown.sql_type
from (
    select
        object.type, jsonb_build_array(field.key) || field.below as steps,
        min(field.json_type collate "C") collate "default" as json_type, count(*) as objects,
        count(*) filter (where field.is_set) as objects_set,
        count(*) filter (where field.is_masked) as objects_masked
    from kl_internal.secured_inventory as object
    cross join lateral jsonb_each(
        case jsonb_typeof(object.attributes) when 'object' then object.attributes end
    ) as top
    cross join lateral (
        select top.key, '[]'::jsonb as below, own.* from kl_internal.value_summary(top.value) as own
        union all
        select top.key, nested.*
        from kl_internal.nested_fields(top.value) as nested
        -- To save time, skip values without nested keys, and the most common maps.
        where top.value @? '$[*].*'
            and (jsonb_typeof(top.value) = 'array' or top.key not in ('tags', 'tags_all', 'labels'))
    ) as field
    group by object.type, field.key, field.below
    -- Omit the nested paths that are keys of maps. count(*) > 0 is always true, but without an
    -- aggregate, the planner would move this condition to WHERE, and test the path for each object
    -- instead of each group.
    having case when count(*) > 0 and field.below <> '[]'
        then kl_internal.is_attribute(object.type, jsonb_build_array(field.key) || field.below)
        else true
    end
) as counted
left join kl_internal.typed_views as view on view.type = counted.type
left join kl_internal.typed_columns as shown
    on shown.type = counted.type
    and to_jsonb(shown.keys)
        = jsonb_path_query_array(counted.steps, '$[*] ? (@.type() == "string")');

comment on view kl.type_attributes is
'One row for each type and attribute path in kl.inventory, with the expression that reads it.

It shows no attribute values, and has no rows for map keys, such as tags.Name. It reads every
object, so filter by type if there are many.';
comment on column kl.type_attributes.type is 'The resource type, such as aws_instance.';
comment on column kl.type_attributes.path is
'The attribute, such as metadata_options[0].http_tokens. The index 0 stands for any element.';
comment on column kl.type_attributes.json_type is
'string, number, boolean, array or object. unknown if every value is null or masked.';
comment on column kl.type_attributes.objects is
'The number of objects that have the attribute, even if it is unset.';
comment on column kl.type_attributes.objects_set is
'The number of objects in which the attribute is neither null nor empty.';
comment on column kl.type_attributes.objects_masked is
'The number of objects in which the attribute is masked, as a whole or in part.';
comment on column kl.type_attributes.expression is
'The SQL that reads the attribute from a row of kl.inventory. A number is numeric, or null if it is
masked. A field of a block that can repeat is an array of all its values: compare it with VALUE =
any (...).';
comment on column kl.type_attributes.typed_view is
'The typed view of the type, such as types.aws_instance. Null until kld views has created it.';
comment on column kl.type_attributes.typed_column is
'The attribute''s column in that view. Null if it has none, as in a nested block that can repeat.';
comment on column kl.type_attributes.sql_type is 'The SQL type of typed_column.';

-- The JSON type of a value, whether it is non-empty, and whether any part is masked. Inlined.
create or replace function kl_internal.value_summary(p_value jsonb)
returns table (json_type text, is_set boolean, is_masked boolean)
language sql immutable parallel safe
as $$
    select
        case when p_value not in ('null', '"(sensitive value)"') then jsonb_typeof(p_value) end,
        p_value not in ('null', '""', '[]', '{}'),
        strpos(p_value::text, '(sensitive value)') > 0;
$$;

-- One row for each key at any depth of a value. Every list index in a path becomes 0.
create or replace function kl_internal.nested_fields(p_value jsonb)
returns table (steps jsonb, json_type text, is_set boolean, is_masked boolean)
language plpgsql immutable parallel safe rows 5
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
set enable_nestloop = on  -- the caller may turn it off
as $$
begin
    return query
    with recursive parts (path, value) as (
        select '[]'::jsonb, p_value
        union all
        select part.path || coalesce(to_jsonb(member.key), '0'), member.value
        from parts as part
        cross join lateral kl_internal.members(part.value) as member
        where part.value @? '$[*].*'
    )
    select part.path, min(own.json_type), bool_or(own.is_set), bool_or(own.is_masked)
    from parts as part
    cross join lateral kl_internal.value_summary(part.value) as own
    where jsonb_typeof(part.path -> -1) = 'string'
    group by part.path;
end;
$$;

-- Whether a nested path names an attribute, and not a key of a map or of a dynamic value. If no
-- schema decides this, only the keys of list elements count, as in kl_internal.follow_path:
-- ["ingress", 0, "to"] is an attribute, and ["tags", "Name"] is not.
create or replace function kl_internal.is_attribute(p_type text, p_steps jsonb)
returns boolean
language plpgsql stable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
as $$
declare
    v_outcomes constant text[] := array(
        select (
            kl_internal.follow_path(known.shape, jsonb_build_object('steps', p_steps), true)
        ).outcome
        from kl_internal.known_shapes(array[p_type], '{}', p_steps) as known
        where known.mode = 'managed'
    );
begin
    if v_outcomes && '{found, open}' then
        return 'found' = any (v_outcomes);
    end if;
    return not exists (
        select
        from generate_series(1, jsonb_array_length(p_steps) - 1) as step (no)
        where jsonb_typeof(p_steps -> step.no) = 'string'
            and jsonb_typeof(p_steps -> (step.no - 1)) = 'string'
    );
end;
$$;
