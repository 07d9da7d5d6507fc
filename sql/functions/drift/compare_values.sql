-- The rule: a difference needs attention only if it is in a value that a configuration can set. The
-- provider's schema says which values those are. Without a schema, every attribute counts. The
-- computed fields of reporting_fields.sql always count.
--
--     result    what differs                                    example
--     changed   an argument that a configuration can set        size: "small" -> "large"
--     computed  an attribute that is computed and not optional  last_seen: 1 -> 2
--               or only the spelling of an argument             force: null -> false
--     null      only empty values, or a set's order             tags: null -> {}

-- Compare the attributes of two objects, and return "changed", "computed" or null, as in the table
-- at the top of this file. p_block: the provider's schema for their resource type.
create or replace function kl_internal.value_change(
    p_old   jsonb,
    p_new   jsonb,
    p_block jsonb default null
)
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name   text;
    v_schema jsonb;
    v_change text;
begin
    if p_old = p_new then
        return null;
    end if;
    for v_name in
        select member.name
        from kl_internal.member_names(p_old, p_new) as member (name)
        where p_old -> member.name is distinct from p_new -> member.name
    loop
        v_schema := kl_internal.member_schema(p_block, v_name);
        continue when kl_internal.plain_form(p_old -> v_name, v_schema, false)
            is not distinct from kl_internal.plain_form(p_new -> v_name, v_schema, false);
        if not kl_internal.is_computed(v_schema)
            and kl_internal.plain_form(p_old -> v_name, v_schema, true)
                is distinct from kl_internal.plain_form(p_new -> v_name, v_schema, true)
        then
            return 'changed';
        end if;
        v_change := 'computed';
    end loop;
    return v_change;
end;
$$;

-- Normalize a value for comparison: remove empty values, and sort sets. Null if nothing is left.
-- p_arguments_only: also remove what a configuration cannot set, treat false and 0 as unset, and
-- normalize strings that hold a JSON document.
-- p_is_element: the value is a list element, and so is kept even if it is false or 0.
--
-- A map keeps its values "", false and 0, whereas a nested block does not. Without a schema, a JSON
-- object counts as a nested block if it is a list element, or else as a map.
create or replace function kl_internal.plain_form(
    p_value          jsonb,
    p_schema         jsonb,
    p_arguments_only boolean,
    p_is_element     boolean default false
)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_is_map boolean;
begin
    if kl_internal.is_empty(p_value) then
        return null;
    elsif jsonb_typeof(p_value) = 'array' then
        return (
            select jsonb_agg(
                plain.value
                order by case when kl_internal.is_set(p_schema) then plain.value end, item.no
            )
            from jsonb_array_elements(p_value) with ordinality as item (value, no)
            cross join kl_internal.plain_form(
                item.value, kl_internal.member_schema(p_schema, '0'), p_arguments_only, true
            ) as plain (value)
        );
    elsif jsonb_typeof(p_value) <> 'object' then
        return case
            when not p_arguments_only then p_value
            -- Treat false and 0 as unset, because older providers return them for an unset
            -- argument.
            when p_value in ('false', '0') and not p_is_element then null
            else coalesce(to_jsonb(kl_internal.document_form(p_value)::text), p_value)
        end;
    end if;

    v_is_map := coalesce(p_schema #>> '{type,0}' = 'map', p_schema is null and not p_is_element);
    return (
        select jsonb_object_agg(member.key, plain.value)
        from jsonb_each(p_value) as member
        cross join kl_internal.member_schema(p_schema, member.key) as described (schema)
        cross join lateral (
            select case
                -- Keep these values in a map, because a tag with an empty value differs from no
                -- tag.
                when v_is_map and member.value in ('""', 'false', '0') then member.value
                else kl_internal.plain_form(member.value, described.schema, p_arguments_only)
            end
            offset 0  -- computed once
        ) as plain (value)
        where plain.value is not null and not (p_arguments_only and (
            kl_internal.is_computed(described.schema)
            or member.key = 'tags' and (jsonb_typeof(p_value -> 'tags_all') = 'object') is true
        ))
    );
end;
$$;

-- Parse a string that holds a JSON document, or return null. A policy is also normalized, so that
-- equivalent policies compare equal.
create or replace function kl_internal.document_form(p_value jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_document constant jsonb := kl_internal.parsed_document(p_value);
begin
    if v_document ? 'Statement' then
        return kl_internal.policy_form(v_document);
    end if;
    return v_document;
end;
$$;

-- Normalize an AWS policy, in which the order of a list does not matter, and ["a"] equals "a".
create or replace function kl_internal.policy_form(p_value jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if jsonb_typeof(p_value) = 'object' then
        return (
            select coalesce(jsonb_object_agg(member.key, form.value), '{}')
            from jsonb_each(p_value) as member
            cross join kl_internal.policy_form(member.value) as form (value)
        );
    elsif jsonb_typeof(p_value) <> 'array' then
        return p_value;
    elsif jsonb_array_length(p_value) = 1 then
        return kl_internal.policy_form(p_value -> 0);
    end if;
    return (
        select coalesce(jsonb_agg(form.value order by form.value), '[]')
        from jsonb_array_elements(p_value) as item
        cross join kl_internal.policy_form(item) as form (value)
    );
end;
$$;

-- The object or array that a string holds as JSON, or null.
create or replace function kl_internal.parsed_document(p_value jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if jsonb_typeof(p_value) = 'string' and p_value #>> '{}' ~ '^\s*[[{]' then
        begin
            return (p_value #>> '{}')::jsonb;
        exception
            when data_exception or program_limit_exceeded then
                return null;
        end;
    end if;
    return null;
end;
$$;

-- Given the schema of a value, return the schema of its field p_name or of its elements, or null. A
-- schema is a block of a cached provider schema, one of its attributes or nested blocks, or
-- {"type": TYPE}.
create or replace function kl_internal.member_schema(p_schema jsonb, p_name text)
returns jsonb
language plpgsql immutable parallel safe strict
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name constant jsonb := jsonb_build_object('name', p_name);
begin
    if p_schema ? 'type' then
        return case
            when p_schema #>> '{type,0}' in ('list', 'set', 'map')
                then jsonb_build_object('type', p_schema #> '{type,1}')
            when p_schema #>> '{type,0}' = 'object'
                then jsonb_build_object('type', p_schema #> array['type', '1', p_name])
        end;
    elsif p_schema ?| '{block,nested_type}' then
        if kl_internal.nesting(p_schema) not in ('SINGLE', 'GROUP') then
            return coalesce(p_schema -> 'block', p_schema -> 'nested_type');
        end if;
        p_schema := coalesce(p_schema -> 'block', p_schema -> 'nested_type');
    end if;
    return coalesce(
        jsonb_path_query_first(p_schema, '$.attributes[*] ? (@.name == $name)', v_name),
        jsonb_path_query_first(p_schema, '$.block_types[*] ? (@.type_name == $name)', v_name),
        p_schema -> 'other_attributes'  -- only kl_internal.drift_schema adds this
    );
end;
$$;

-- The nesting mode of a nested block or attribute, such as SET. Null for other schemas. Inlined.
create or replace function kl_internal.nesting(p_schema jsonb)
returns text
language sql immutable parallel safe
as $$
    select case
        when p_schema ? 'block' then p_schema ->> 'nesting'
        else p_schema #>> '{nested_type,nesting}'
    end;
$$;

-- Whether a schema describes a set. Inlined.
create or replace function kl_internal.is_set(p_schema jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(p_schema #>> '{type,0}' = 'set', kl_internal.nesting(p_schema) = 'SET', false);
$$;

-- Whether only the provider can set an attribute. Inlined.
create or replace function kl_internal.is_computed(p_schema jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(p_schema @> '{"computed": true}' and not p_schema ? 'optional', false);
$$;

-- Whether a value is null, "", [] or {}, which providers use interchangeably. Inlined.
create or replace function kl_internal.is_empty(p_value jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(p_value, 'null') in ('null', '""', '[]', '{}');
$$;
