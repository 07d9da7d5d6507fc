-- The rule: an edited value keeps its type, or becomes null, so that Terraform can still read it.
-- The type comes from the provider's cached schema, or else from the value that is replaced. Types
-- are written as Terraform writes them: "string", ["list", "number"], ["object", {"a": "bool"}].
--
-- Examples without a schema:
--
--     stored                          edited                          result
--     {"a": "x"}                      {"a": "x", "b": "y"}            accepted as a map of strings
--     [{"port": 1}]                   [{"prot": 1}]                   refused: unknown attribute
--     {"value": 1, "type": "number"}  {"value": [], "type": "number"} refused: it declares its type
--     null                            "x"                             accepted, but unchecked
--
-- No message contains a value, because it may be a secret.

-- Check the edited attributes of an instance. p_type is their Terraform object type, or null
-- without a schema. Returns the paths of the values that could not be checked. Raises: KL001.
create or replace function kl_internal.check_attributes(p_old jsonb, p_new jsonb, p_type jsonb)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name      text;
    v_unchecked text[] := '{}';
begin
    if jsonb_typeof(p_new) is distinct from jsonb_typeof(p_old) then
        perform kl_internal.refuse_value('attributes', 'must stay an object');
    end if;
    -- Check attribute names against the stored object and not the schema, because the schema may
    -- come from another version of the provider.
    for v_name in select kl_internal.member_names(p_old, p_new) order by 1 loop
        if not p_old ? v_name then
            perform kl_internal.refuse_value(v_name, 'is an unknown attribute');
        end if;
    end loop;
    for v_name in select kl_internal.member_names(p_old, null) order by 1 loop
        if not p_new ? v_name then
            perform kl_internal.refuse_value(v_name, 'is missing; to clear it, set it to null');
        end if;
        v_unchecked := v_unchecked || kl_internal.check_value(
            v_name, p_old -> v_name, p_new -> v_name, p_type -> 1 -> v_name
        );
    end loop;
    return v_unchecked;
end;
$$;

-- Check the type of the edited value p_new and of everything in it. Returns the paths of the values
-- whose type is unknown. p_path: the value's attribute path, such as ingress[0].port. p_old: the
-- stored value or, for a new element, another stored element of the same collection.
create or replace function kl_internal.check_value(
    p_path text,
    p_old  jsonb,
    p_new  jsonb,
    p_type jsonb
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_type jsonb := p_type;
begin
    if p_new = p_old or p_new = 'null' then
        return '{}';
    end if;
    -- If there is no schema type, or the stored value contradicts it, use the stored value's type.
    if p_old <> 'null' and not kl_internal.has_kind(p_old, v_type) then
        v_type := kl_internal.inferred_type(p_old, p_is_element => p_path like '%]');
    end if;

    if v_type is null then
        return array[p_path];
    elsif not kl_internal.has_kind(p_new, v_type) then
        perform kl_internal.refuse_value(p_path, case
            when v_type = '"dynamic"' then 'must be an object with a value and its type, such as '
                '{"value": "text", "type": "string"}'
            else format(
                'must be a JSON %s, not a JSON %s',
                kl_internal.json_kind(v_type), jsonb_typeof(p_new)
            )
        end);
    elsif v_type = '"dynamic"' then
        return kl_internal.check_value(p_path || '.value', null, p_new -> 'value', p_new -> 'type');
    elsif v_type ->> 0 = 'tuple' then
        if jsonb_array_length(p_new) <> (select count(*) from kl_internal.members(v_type -> 1)) then
            perform kl_internal.refuse_value(p_path, 'must have as many elements as its type');
        end if;
    end if;
    return kl_internal.check_members(p_path, p_old, p_new, v_type);
end;
$$;

-- Check the fields or elements of p_new, and return the paths of those whose type is unknown. The
-- caller has checked the outermost JSON type of p_new.
create or replace function kl_internal.check_members(
    p_path text,
    p_old  jsonb,
    p_new  jsonb,
    p_type jsonb
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- Pick any non-null stored element, to infer the type of new elements from it. All elements of
    -- a list, set or map have the same type.
    v_sibling   constant jsonb := (
        select stored.value
        from kl_internal.members(p_old) as stored
        where stored.value <> 'null' and p_type ->> 0 in ('list', 'set', 'map')
        limit 1
    );
    v_member    record;
    v_old       jsonb;
    v_type      jsonb;
    v_unchecked text[] := '{}';
begin
    for v_member in
        select
            coalesce(member.key, (member.no - 1)::text) as step, member.value,
            p_path || coalesce('.' || member.key, format('[%s]', member.no - 1)) as path
        from kl_internal.members(p_new) with ordinality as member (key, value, no)
    loop
        v_old := p_old #> array[v_member.step];
        v_type := case
            when p_type ->> 0 in ('object', 'tuple') then p_type #> array['1', v_member.step]
            else p_type -> 1
        end;
        if p_type ->> 0 = 'object' and v_type is null and v_old is null then
            perform kl_internal.refuse_value(v_member.path, 'is an unknown attribute of its type');
        end if;
        v_unchecked := v_unchecked || kl_internal.check_value(
            v_member.path, coalesce(nullif(v_old, 'null'), v_sibling), v_member.value, v_type
        );
    end loop;
    return v_unchecked;
end;
$$;

create or replace function kl_internal.refuse_value(p_path text, p_problem text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    raise exception using
        errcode = 'KL001', message = format('"%s" %s', p_path, p_problem),
        detail = json_build_object('attribute', p_path);
end;
$$;

-- Infer the outermost level of a Terraform type from a stored value. A JSON object is normally a
-- map, which accepts new keys. It is an object with fixed attributes if its fields have different
-- JSON types, or if it is a list element (p_is_element), as nested blocks are. Outside a list,
-- {"value": ..., "type": ...} has the type "dynamic".
create or replace function kl_internal.inferred_type(p_value jsonb, p_is_element boolean)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when jsonb_typeof(p_value) = 'boolean' then '"bool"'
        when jsonb_typeof(p_value) = 'array' then '["list"]'
        when jsonb_typeof(p_value) <> 'object' then to_jsonb(jsonb_typeof(p_value))
        when not p_is_element and kl_internal.has_kind(p_value, '"dynamic"') then '"dynamic"'
        when p_is_element or 1 < (
            select count(distinct jsonb_typeof(field.value))
            from jsonb_each(p_value) as field
            where field.value <> 'null'
        ) then '["object"]'
        else '["map"]'
    end;
$$;

-- Whether the outermost level of a value fits a type. False if the type is null.
create or replace function kl_internal.has_kind(p_value jsonb, p_type jsonb)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when jsonb_typeof(p_value) is distinct from kl_internal.json_kind(p_type) then false
        when p_type <> '"dynamic"' then true
        else kl_internal.is_dynamic(p_value) and kl_internal.is_type(p_value -> 'type')
    end;
$$;

-- What jsonb_typeof returns for the values of a type.
create or replace function kl_internal.json_kind(p_type jsonb)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when type.name in ('list', 'set', 'tuple') then 'array'
        when type.name in ('map', 'object', 'dynamic') then 'object'
        when type.name = 'bool' then 'boolean'
        else type.name
    end
    from coalesce(p_type #>> '{0}', p_type #>> '{}') as type (name);
$$;

-- Return the Terraform type of a resource's attributes. It is null for a data source, or if no
-- refresh has cached the schema. The built-in terraform_data needs no cached schema.
create or replace function kl_internal.resource_type(
    p_state_id uuid,
    p_mode     text,
    p_type     text,
    p_provider text
)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_type = 'terraform_data' then '["object", {
            "id": "string", "input": "dynamic", "output": "dynamic", "triggers_replace": "dynamic"
        }]'
        when p_mode = 'managed' then
            kl_internal.block_type(kl_internal.type_block(p_state_id, p_type, p_provider), 'SINGLE')
    end;
$$;

-- Convert the provider's schema of a resource or nested block to a Terraform type. The nesting
-- modes SINGLE and GROUP give ["object", {...}]. The other modes wrap that type, as in ["list",
-- ["object", {...}]].
create or replace function kl_internal.block_type(p_block jsonb, p_nesting text)
returns jsonb
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
as $$
declare
    v_object jsonb;
begin
    with members (name, type) as (
        select attribute ->> 'name', coalesce(attribute -> 'type', kl_internal.block_type(
            attribute -> 'nested_type', attribute #>> '{nested_type,nesting}'
        ))
        from jsonb_array_elements(p_block -> 'attributes') as attribute
        union all
        select
            nested ->> 'type_name', kl_internal.block_type(nested -> 'block', nested ->> 'nesting')
        from jsonb_array_elements(p_block -> 'block_types') as nested
    )
    select jsonb_build_array('object', jsonb_object_agg(members.name, members.type))
    into v_object
    from members
    where members.type is not null;
    if p_nesting in ('SINGLE', 'GROUP') then
        return v_object;
    end if;
    return jsonb_build_array(lower(p_nesting), v_object);
end;
$$;
