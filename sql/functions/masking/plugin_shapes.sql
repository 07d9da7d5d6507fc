-- Convert the provider schemas that refreshes have cached to *shapes*: schemas reduced to attribute
-- names and nesting (see unknown_strings.sql). This happens on demand, and only for the nested
-- blocks that a value has. Converting a whole cloud provider would slow down its first refresh, and
-- the schemas that ship with Kilolock usually cover every string.

-- Return p_value reduced to the strings whose attributes are in no cached schema of this provider
-- and type, or null if there are no such strings.
create or replace function kl_internal.unknown_to_plugins(
    p_value    jsonb,
    p_state_id uuid,
    p_provider text,
    p_mode     text,
    p_type     text
)
returns jsonb
language plpgsql stable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_block jsonb;
begin
    for v_block in
        select cached.schema -> 'block'
        from (
            select shared.source, shared.schema
            from kl_internal.resource_schemas as shared
            where shared.type = p_type
            union all
            select own.source, own.schema
            from kl_internal.state_schemas as own
            where own.state_id = p_state_id and own.type = p_type
        ) as cached
        -- Skip data sources. The cached schemas describe resource types, and a data source of the
        -- same name has a different schema.
        where p_mode = 'managed'
            and kl_internal.common_name(cached.source) = kl_internal.provider_source(p_provider)
    loop
        p_value := kl_internal.unknown_part(p_value, kl_internal.block_shape(v_block, p_value));
        exit when p_value is null;
    end loop;
    return p_value;
end;
$$;

-- Return the shape of p_block, the schema of a resource or nested block, such as {"name": false,
-- "tags": {"*": false}}. false stands for a string, number or bool, and "*" for any map key. A
-- nested block is expanded only if the attribute values p_values have a string under its name, at
-- any depth. The shape does not flag sensitive attributes, because marks have already masked them.
create or replace function kl_internal.block_shape(p_block jsonb, p_values jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        select coalesce(jsonb_object_agg(member.name, case
            when member.type in ('"string"', '"number"', '"bool"') then 'false'
            when member.nesting is null then kl_internal.type_shape(member.type)
            else kl_internal.nested_shape(member.name, member.nesting, member.block, p_values)
        end), '{}')
        from kl_internal.schema_members(p_block) as member
        where member.name is not null
    );
end;
$$;

-- One row for each attribute and nested block of a schema block. A plain attribute has a type. A
-- nested attribute or block has a nesting mode instead, such as LIST. Inlined.
create or replace function kl_internal.schema_members(p_block jsonb)
returns table (name text, type jsonb, nesting text, block jsonb, max_items jsonb)
language sql immutable parallel safe
as $$
    select
        attribute.value ->> 'name', attribute.value -> 'type',
        attribute.value #>> '{nested_type,nesting}', attribute.value -> 'nested_type', null
    from kl_internal.members(p_block -> 'attributes') as attribute
    union all
    select
        nested.value ->> 'type_name', null, coalesce(nested.value ->> 'nesting', 'SINGLE'),
        nested.value -> 'block', nested.value -> 'max_items'
    from kl_internal.members(p_block -> 'block_types') as nested;
$$;

-- The shape of the nested block p_name, whose schema is p_block. Its fields are omitted unless
-- p_values has a string somewhere under that name.
create or replace function kl_internal.nested_shape(
    p_name    text,
    p_nesting text,
    p_block   jsonb,
    p_values  jsonb
)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_values constant jsonb := jsonb_path_query_array(
        p_values, ('strict $.**.' || to_json(p_name)::text)::jsonpath
    );
    v_shape  jsonb := '{}';
begin
    if v_values @? 'strict $.** ? (@.type() == "string")' then
        v_shape := kl_internal.block_shape(p_block, v_values);
    end if;
    return case
        when p_nesting in ('LIST', 'SET') then jsonb_build_array(v_shape)
        when p_nesting = 'MAP' then jsonb_build_object('*', v_shape)
        else v_shape
    end;
end;
$$;

-- The shape of a type in Terraform's JSON form, such as ["list", "string"].
create or replace function kl_internal.type_shape(p_type jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_type ->> 0 = 'object' then
        return (
            select coalesce(jsonb_object_agg(field.key, kl_internal.type_shape(field.value)), '{}')
            from kl_internal.members(p_type -> 1) as field
            where field.key is not null
        );
    end if;
    return case
        when p_type in ('"string"', '"number"', '"bool"') then 'false'
        when p_type ->> 0 in ('list', 'set')
            then jsonb_build_array(kl_internal.type_shape(p_type -> 1))
        when p_type ->> 0 = 'map' then jsonb_build_object('*', kl_internal.type_shape(p_type -> 1))
        else '"any"'
    end;
end;
$$;
