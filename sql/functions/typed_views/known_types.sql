-- Return the data types of the attributes of the resource types p_types, such as {"id": "string"},
-- in one row for each type and known provider release. kl.import_provider_schemas documents the
-- format. If p_attribute is given, the result may omit all other attributes.
--
-- The result decides the columns of typed views, whose names every role can see. So this function
-- reads neither stored objects, whose keys may be private, nor kl_internal.state_schemas, which the
-- writer of any state can fill.
create or replace function kl_internal.known_types(p_types text[], p_attribute text default null)
returns setof jsonb
language plpgsql stable parallel safe rows 3
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    select jsonb_array_elements(known.releases)
    from kl_internal.attribute_types as known
    where known.type = any (p_types)
    union all
    select kl_internal.types_in_block(cached.schema -> 'block', p_attribute)
    from kl_internal.resource_schemas as cached
    where cached.type = any (p_types);
end;
$$;

-- Convert a schema block that a refresh has cached to the format of kl_internal.known_types.
-- pyengine/provider/shapes.py does the same for imported schemas.
create or replace function kl_internal.types_in_block(p_block jsonb, p_attribute text default null)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select coalesce(jsonb_object_agg(member.name, case
            when member.nesting is null then kl_internal.reduced_type(member.type)
            when member.nesting in ('SINGLE', 'GROUP') then kl_internal.types_in_block(member.block)
            when member.nesting in ('LIST', 'SET') and member.max_items = '1'
                then jsonb_build_array(kl_internal.types_in_block(member.block))
            else '"any"'
        end), '{}')
        from kl_internal.schema_members(p_block) as member
        where member.name = coalesce(p_attribute, member.name)
    );
end;
$$;

-- Convert a type from Terraform's JSON form to the format of kl_internal.known_types. For example,
-- ["set", "string"] becomes ["string"].
create or replace function kl_internal.reduced_type(p_type jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_type in ('"string"', '"number"', '"bool"') then
        return p_type;
    elsif p_type in ('["list", "string"]', '["set", "string"]') then
        return '["string"]';
    elsif p_type ->> 0 = 'object' then
        return (
            select
                coalesce(jsonb_object_agg(field.key, kl_internal.reduced_type(field.value)), '{}')
            from kl_internal.members(p_type -> 1) as field
            where field.key is not null
        );
    end if;
    return '"any"';
end;
$$;
