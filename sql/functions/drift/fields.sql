-- The rule: a changed argument is split into smaller parts as long as its old and new parts can be
-- paired unambiguously. Each changed part is a separate finding.
--
--     old                         new                          findings
--     {a: 1, b: 1}                {a: 2, b: 2}                 the fields a and b
--     [{path: "/", code: 200}]    [{path: "/", code: 499}]     the field [0].code
--     ["ann"]                     ["ann", "bob", "eve"]        the elements "bob" and "eve"
--     ["ann", "bob"]              ["ann", "eve"]               the whole collection
--
-- A JSON policy counts as the list of its statements. A masked value is not split. A finding
-- identifies a field by the digests of the keys and indexes on its path, and an element by the
-- digest of its content.

-- Split the difference between two values into one row for each changed field or element.
-- p_real_old and p_real_new are unmasked, and p_old and p_new are masked. p_path: the values'
-- attribute path, for display. The columns are:
-- field, element: the digests that identify the field or element in a finding.
-- name: the field's path without indexes, cut off before the first map key.
-- changes: the masked differences, as [{"path", "old", "new"}].
-- is_part: whether the row can become a finding. It is false for an added or removed element whose
-- change another row covers, such as "bob" and "eve" in the last example above.
create or replace function kl_internal.changed_fields(
    p_path     text,
    p_real_old jsonb,
    p_real_new jsonb,
    p_old      jsonb,
    p_new      jsonb,
    p_schema   jsonb
)
returns table (field uuid[], element uuid, name text, changes jsonb, is_part boolean)
language plpgsql immutable rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_types   constant text[] := array[
        coalesce(jsonb_typeof(p_old), 'null'), coalesce(jsonb_typeof(p_new), 'null')
    ];
    v_is_map  constant boolean := p_schema is null
        or 'map' in (p_schema #>> '{type,0}', lower(kl_internal.nesting(p_schema)));
    v_keys    text[] := '{}';
    v_is_atom boolean;
begin
    if 'object' = any (v_types) then
        v_keys := array(select jsonb_object_keys(
            case v_types[1] when 'object' then p_old else '{}' end
            || case v_types[2] when 'object' then p_new else '{}' end
        ));
    end if;
    -- Computed and dynamic values are not split. A state wraps a dynamic value as {type, value} and
    -- a plan does not, so a path into it would not match both.
    v_is_atom := kl_internal.is_computed(p_schema)
        or (p_schema ->> 'type' = 'dynamic') is true
        or cardinality(v_keys) = 2 and v_keys @> '{type,value}';
    -- Looking up a finding's field scans all keys, so an object with over 1000 keys is not split.
    if not v_is_atom and v_types <@ '{object,null}' and cardinality(v_keys) between 1 and 1000 then
        return query
        select
            kl_internal.text_digest(key) || below.field, below.element,
            case when v_is_map is not true then concat_ws('.', key, below.name) end, below.changes,
            below.is_part
        from unnest(v_keys) as key
        cross join lateral kl_internal.changed_fields(
            p_path || case
                when key ~ '^[A-Za-z_][A-Za-z0-9_-]*$' then '.' || key
                else '[' || to_json(key) || ']'
            end,
            p_real_old -> key, p_real_new -> key, p_old -> key, p_new -> key,
            kl_internal.member_schema(p_schema, key)
        ) as below
        where p_real_old -> key is distinct from p_real_new -> key
        order by key collate "C";
    elsif not v_is_atom and kl_internal.are_lists(p_old, p_new)
        and kl_internal.are_lists(p_real_old, p_real_new)
    then
        return query
        select *
        from kl_internal.changed_elements(p_path, p_real_old, p_real_new, p_old, p_new, p_schema);
    else
        field := '{}';
        changes := kl_internal.changes_below(
            p_path, p_real_old, p_real_new, p_old, p_new, p_schema
        );
        is_part := true;
        return next;
    end if;
end;
$$;

-- Split the difference between two lists, sets or JSON policies. The parameters and columns are
-- those of kl_internal.changed_fields.
create or replace function kl_internal.changed_elements(
    p_path     text,
    p_real_old jsonb,
    p_real_new jsonb,
    p_old      jsonb,
    p_new      jsonb,
    p_schema   jsonb
)
returns table (field uuid[], element uuid, name text, changes jsonb, is_part boolean)
language plpgsql immutable rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_is_policy   constant boolean := jsonb_typeof(p_new) is not distinct from 'string';
    v_path        constant text := p_path || case when v_is_policy then '.Statement' else '' end;
    v_real_old    constant jsonb := kl_internal.as_list(p_real_old);
    v_real_new    constant jsonb := kl_internal.as_list(p_real_new);
    v_old         constant jsonb := kl_internal.as_list(p_old);
    v_new         constant jsonb := kl_internal.as_list(p_new);
    v_old_ids     constant uuid[] := kl_internal.element_ids(v_real_old);
    v_new_ids     constant uuid[] := kl_internal.element_ids(v_real_new);
    v_removed     constant uuid[] := array(
        select unnest(v_old_ids) except all select unnest(v_new_ids)
    );
    v_added       constant uuid[] := array(
        select unnest(v_new_ids) except all select unnest(v_old_ids)
    );
    -- Whether each added or removed element is a separate finding. All of these must hold:
    -- - The list has only gained or only lost elements, so that none can be an edit of another.
    -- - At most 50 were gained or lost, because each finding scans the list.
    -- - None of them is a duplicate of an element that both lists have.
    v_are_apart   constant boolean := (v_removed = '{}' or v_added = '{}')
        and cardinality(v_removed || v_added) between 1 and 50
        and not (v_removed && v_new_ids or v_added && v_old_ids);
    -- Whether the elements can be paired by index: the lists have the same length, hold nested
    -- blocks or policy statements, and no element has moved. A set may change its order at any
    -- time, so it qualifies only with one element.
    v_are_aligned constant boolean := cardinality(v_old_ids) = cardinality(v_new_ids)
        and jsonb_typeof(v_new -> 0) is not distinct from 'object'
        and (cardinality(v_new_ids) = 1 or not kl_internal.is_set(p_schema))
        and not exists (
            select
            from unnest(v_old_ids, v_new_ids) as pair (old, new)
            where pair.old <> pair.new and pair.new = any (v_old_ids)
        );
begin
    return query
    select '{}'::uuid[], single.id, null::text, kl_internal.changes_below(
        format('%s[%s]', v_path, coalesce(index.new, index.old)), null, null, v_old -> index.old,
        v_new -> index.new, null
    ), v_are_apart
    from unnest(v_removed || v_added) as single (id)
    cross join lateral (
        select array_position(v_old_ids, single.id) - 1, array_position(v_new_ids, single.id) - 1
    ) as index (old, new)
    order by coalesce(index.new, index.old);

    if v_are_apart then
        return;
    elsif not v_are_aligned then
        return query
        select '{}'::uuid[], null::uuid, null::text,
            kl_internal.changes_below(p_path, p_real_old, p_real_new, p_old, p_new, p_schema), true;
        return;
    end if;
    return query
    select kl_internal.text_digest(no::text) || below.field, below.element, below.name,
        below.changes, below.is_part
    from generate_series(0, cardinality(v_new_ids) - 1) as no
    cross join lateral kl_internal.changed_fields(
        format('%s[%s]', v_path, no), v_real_old -> no, v_real_new -> no, v_old -> no, v_new -> no,
        -- The type "dynamic" keeps a statement from being split. Its lists have several equivalent
        -- forms, such as "a" and ["a"].
        case
            when v_is_policy then '{"type": "dynamic"}'
            else kl_internal.member_schema(p_schema, '0')
        end
    ) as below
    where v_real_old -> no <> v_real_new -> no;
end;
$$;

-- Whether two values can be compared element by element. Both must be lists of at most 100 objects
-- or 1000 other values, or both must be JSON policies that differ only in their statements.
create or replace function kl_internal.are_lists(p_old jsonb, p_new jsonb)
returns boolean
-- This is PL/pgSQL because a SQL function would start a query for each value.
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_old  jsonb;
    v_new  jsonb;
    v_list jsonb;
begin
    if jsonb_typeof(p_old) = 'string' or jsonb_typeof(p_new) = 'string' then
        v_old := kl_internal.parsed_document(p_old);
        v_new := kl_internal.parsed_document(p_new);
        return (
            v_old ? 'Statement' and v_new ? 'Statement'
            and v_old - 'Statement' = v_new - 'Statement'
        ) is true;
    end if;
    foreach v_list in array array[kl_internal.as_list(p_old), kl_internal.as_list(p_new)] loop
        -- The limit is lower for JSON objects, whose digests cost much more than those of strings.
        if v_list is null or jsonb_array_length(v_list)
            > (case jsonb_typeof(v_list -> 0) when 'object' then 100 else 1000 end)
        then
            return false;
        end if;
    end loop;
    return true;
end;
$$;

-- The elements of a list, or the statements of a JSON policy, as an array. Returns [] for null, and
-- for a string that holds a JSON document without statements. Returns null for any other value.
create or replace function kl_internal.as_list(p_value jsonb)
returns jsonb
language sql immutable
as $$
    select case coalesce(jsonb_typeof(p_value), 'null')
        when 'array' then p_value
        when 'null' then '[]'
        when 'string'
            then jsonb_path_query_array(kl_internal.parsed_document(p_value), '$.Statement[*]')
    end;
$$;

-- The digest of each element of a list. A digest does not depend on the empty values inside the
-- element, or on the order of the lists inside it.
create or replace function kl_internal.element_ids(p_list jsonb)
returns uuid[]
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        select kl_internal.text_digest(case
            when jsonb_typeof(item) not in ('object', 'array') then item
            else kl_internal.policy_form(kl_internal.plain_form(item, null, true, true))
        end::text)
        from jsonb_array_elements(p_list) as item
    );
end;
$$;

-- Reduce a value to one field or element, but keep the nesting around it, so that schemas and
-- ignore rules still match. For the field a.b, {"a": {"b": 1, "c": 2}} becomes {"a": {"b": 1}}.
-- Returns null if the value lacks the element. p_field: the digests of the keys and indexes on the
-- path. p_element: the element's digest, or null. p_ignored: see kl_internal.ignored_pattern.
create or replace function kl_internal.only_at(
    p_value   jsonb,
    p_field   uuid[],
    p_element uuid,
    p_ignored text
)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_step   constant uuid := coalesce(p_field[1], p_element);
    v_list   jsonb;
    v_key    text;
    v_no     integer;
    v_member jsonb;
begin
    if v_step is null or kl_internal.is_unknown(p_value) then
        return p_value;
    elsif jsonb_typeof(p_value) = 'object' then
        select key into v_key
        from jsonb_object_keys(p_value) as key
        where kl_internal.text_digest(key) = v_step;
        v_member := p_value -> v_key;
        if p_field <> '{}' then
            v_member := kl_internal.only_at(v_member, p_field[2:], p_element, p_ignored);
        end if;
        return case
            when v_member is not null then jsonb_build_object(v_key, v_member)
            when p_element is null then '{}'
        end;
    end if;

    v_list := kl_internal.as_list(p_value);
    if p_field = '{}' then
        v_no := array_position(kl_internal.element_ids(v_list), v_step) - 1;
        v_member := v_list -> v_no;
        -- Drop the index so that a moved element compares equal, unless an ignore rule has indexes.
        if (p_ignored ~ '[?][0-9]') is not true then
            v_no := null;
        end if;
    else
        select no into v_no
        from generate_series(0, jsonb_array_length(v_list) - 1) as no
        where kl_internal.text_digest(no::text) = v_step;
        v_member := kl_internal.only_at(v_list -> v_no, p_field[2:], p_element, p_ignored);
    end if;
    if v_member is null then
        return null;
    elsif jsonb_typeof(p_value) = 'string' then
        return to_jsonb(jsonb_build_object('Statement', v_member)::text);
    elsif jsonb_typeof(v_list -> v_no) = 'object' then
        -- Also keep the fields by which an ignore rule selects elements, such as "name" for
        -- disk[name="data"].
        v_member := v_member || (
            select coalesce(jsonb_object_agg(field.key, field.value), '{}')
            from jsonb_each(v_list -> v_no) as field
            where strpos(p_ignored, chr(2) || field.key || chr(1)) > 0
        );
    end if;
    return to_jsonb(array_fill(null::jsonb, array[coalesce(v_no, 0)]) || v_member);
end;
$$;

-- kl_internal.changed_fields for one argument. p_old and p_new are pairs [unmasked attributes,
-- masked attributes], as in kl_internal.contents. p_schema: the whole object's schema.
create or replace function kl_internal.argument_fields(
    p_argument text,
    p_old      jsonb,
    p_new      jsonb,
    p_schema   jsonb
)
returns table (field uuid[], element uuid, name text, changes jsonb, is_part boolean)
language sql immutable rows 2
as $$
    select
        part.field, part.element, concat_ws('.', p_argument, part.name), part.changes, part.is_part
    from kl_internal.changed_fields(
        p_argument, kl_internal.argument_in(p_old, 0, p_argument),
        kl_internal.argument_in(p_new, 0, p_argument),
        kl_internal.argument_in(p_old, 1, p_argument),
        kl_internal.argument_in(p_new, 1, p_argument),
        kl_internal.member_schema(p_schema, p_argument)
    ) as part;
$$;

-- An argument's value in the pair p_compared: unmasked if p_side is 0, and masked if it is 1. For
-- tags, this reads tags_all (kl_internal.effective_name). If the attributes are masked as a whole,
-- it returns that mask. Inlined.
create or replace function kl_internal.argument_in(p_compared jsonb, p_side integer, p_name text)
returns jsonb
language sql immutable
as $$
    select case jsonb_typeof(p_compared -> p_side)
        when 'object'
            then p_compared -> p_side -> kl_internal.effective_name(p_compared -> 0, p_name)
        else p_compared -> p_side
    end;
$$;
