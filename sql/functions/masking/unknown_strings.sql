-- If an object's marks may be incomplete, a string is visible only if a provider schema has its
-- attribute, and no schema calls it sensitive. This file checks the first condition, and
-- masked_attributes.sql the second. A string that fails the first is an *unknown string*.
--
-- A *shape* is a schema reduced to names and nesting; kl.import_provider_schemas has its grammar.
-- Each shape for the object's provider and type is subtracted from the value in turn, and the
-- remaining strings are masked. So the schemas of different provider releases need not agree.

-- Mask the unknown strings in p_value, which is a result of masked_attributes. Returns the masked
-- value, but leaves outputs and terraform_remote_state unchanged. p_untraced means that the value
-- comes from Terraform before 0.15, which did not mark copies of secrets. In that case, ignore the
-- schemas and mask all strings (untraced_secrets.sql).
create or replace function kl_internal.mask_unknown(
    p_value    jsonb,
    p_state_id uuid,
    p_provider text,
    p_mode     text,
    p_type     text,
    p_untraced boolean
)
returns jsonb
language plpgsql stable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_sources constant text[] := kl_internal.catalog_sources(p_provider);
    v_resource_path constant text :=
        '^(arn:|/subscriptions/|(https://\w+\.googleapis\.com/\S+/)?projects/)';
    v_unknown jsonb := p_value;
    v_shapes  jsonb;
begin
    if p_value is null or p_type in ('', 'terraform_remote_state') then
        return p_value;
    elsif p_untraced then
        return kl_internal.mask_values(p_value);
    end if;
    for v_shapes in
        select known.shapes || '[]'  -- the concatenation detoasts the value once, before the loop
        from kl_internal.type_shapes as known
        where known.type = p_type and known.mode = p_mode and known.source = any (v_sources)
    loop
        for v_no in 0 .. jsonb_array_length(v_shapes) - 1 loop
            v_unknown := kl_internal.unknown_part(v_unknown, v_shapes -> v_no);
            if v_unknown is null then
                return p_value;
            end if;
        end loop;
    end loop;
    -- Check the remaining strings against the provider schemas that refreshes have cached.
    v_unknown := kl_internal.unknown_to_plugins(v_unknown, p_state_id, p_provider, p_mode, p_type);
    if v_unknown is null then
        return p_value;
    elsif v_unknown = p_value then
        return kl_internal.mask_values(p_value);
    end if;
    p_value := kl_internal.mask_part(p_value, v_unknown);
    -- An unknown string may be a secret, so mask its copies too. Skip short strings, which would
    -- match by chance, and parts of the object's own ID or ARN, such as its resource group.
    return kl_internal.mask_copies(p_value, array(
        select string.value
        from jsonb_path_query(v_unknown, 'strict $.** ? (@.type() == "string")') as string (value)
        where length(string.value #>> '{}') >= 8 and string.value <> '"(sensitive value)"'
            and not exists (
                select
                from unnest(array[p_value ->> 'id', p_value ->> 'arn', p_value ->> 'self_link'])
                    as own (path)
                where own.path ~ v_resource_path and strpos(own.path, string.value #>> '{}') > 0
            )
    ));
end;
$$;

-- Return the parts of p_value that have strings which p_shape does not allow, or null if there are
-- none. For example, {"a": "x", "b": "y"} with the shape {"a": false} gives {"b": "y"}. In a shape,
-- false allows a scalar, true (sensitive) allows no string, "any" allows any value, and "*" is any
-- map key. Empty and already masked strings are always allowed. A part that the shape does not
-- describe is returned whole. Arrays keep their length, with null in place of an allowed element.
--
-- This runs for every nested block, so it uses loops and shortcuts, and inherits its caller's
-- search_path. Starting a query or setting search_path would take longer than the work.
create or replace function kl_internal.unknown_part(p_value jsonb, p_shape jsonb)
returns jsonb
language plpgsql immutable parallel safe
as $$
declare
    v_kind    constant text := jsonb_typeof(p_value);
    v_element jsonb;
    v_field   record;
    v_part    jsonb;
    v_parts   jsonb[];
    v_keys    text[];
begin
    if v_kind = 'object' and jsonb_typeof(p_shape) = 'object' then
        v_element := p_shape -> '*';
        -- Skip the loop for a flat map, such as tags, or a flat block whose keys are all in the
        -- shape. Neither has an unknown string.
        if not p_value @? 'strict $.**{2}'
            and not p_shape @? 'strict $.* ? (@.type() != "boolean" || @ == true)'
            and (v_element is not null or p_value || p_shape = p_shape)
        then
            return null;
        end if;
        for v_field in
            select field.key, field.value
            from jsonb_each(p_value) as field
            where case jsonb_typeof(field.value)
                when 'string' then p_shape ->> field.key is distinct from 'false'
                when 'array' then field.value <> '[]'
                when 'object' then true
            end
        loop
            v_part := kl_internal.unknown_part(
                v_field.value, coalesce(v_element, p_shape -> v_field.key)
            );
            continue when v_part is null;
            v_keys := v_keys || v_field.key;
            v_parts := v_parts || v_part;
        end loop;
        if v_keys is null then
            return null;
        end if;
        return jsonb_object_agg(part.key, part.value)
        from unnest(v_keys, v_parts) as part (key, value);
    elsif v_kind = 'array' and jsonb_typeof(p_shape) = 'array' then
        v_element := p_shape -> 0;
        if v_element = 'false' and not p_value @? 'strict $.**{2}' then
            return null;  -- the shape and the value are both flat lists, so nothing is unknown
        end if;
        for v_no in 0 .. jsonb_array_length(p_value) - 1 loop
            v_parts := v_parts || kl_internal.unknown_part(p_value -> v_no, v_element);
        end loop;
        return case when num_nonnulls(variadic v_parts) > 0 then to_jsonb(v_parts) end;
    elsif p_shape = '"any"' or v_kind = 'string' and p_shape = 'false'
        or not p_value @? 'strict $.** ? (@ > "" && @ != "(sensitive value)")'  -- nothing to hide
    then
        return null;
    end if;
    return p_value;
end;
$$;

-- Return p_value with the strings masked that are also in p_part, a result of unknown_part.
create or replace function kl_internal.mask_part(p_value jsonb, p_part jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_part = 'null' then
        return p_value;
    elsif p_part = p_value then
        return kl_internal.mask_values(p_value);
    elsif jsonb_typeof(p_value) = 'object' then
        return p_value || (
            select jsonb_object_agg(
                part.key, kl_internal.mask_part(p_value -> part.key, part.value)
            )
            from jsonb_each(p_part) as part
        );
    end if;
    return (
        select jsonb_agg(kl_internal.mask_part(element.value, element.part) order by element.no)
        from rows from (jsonb_array_elements(p_value), jsonb_array_elements(p_part))
            with ordinality as element (value, part, no)
    );
end;
$$;

-- The paths of the strings that kl_internal.mask_unknown has masked, each as an array for #>.
-- p_before is that function's input, and p_after its result.
create or replace function kl_internal.hidden_paths(p_before jsonb, p_after jsonb)
returns jsonb
language sql immutable parallel safe strict
security definer  -- analysts call it through views, and may not call its helper
set search_path = pg_catalog, pg_temp
as $$
    with recursive parts (path, shown) as (
        select '{}'::text[], p_after where p_before <> p_after
        union all
        select child.path, member.value
        from parts as part
        cross join lateral kl_internal.members(part.shown)
            with ordinality as member (key, value, no)
        cross join array_append(part.path, coalesce(member.key, (member.no - 1)::text))
            as child (path)
        where member.value <> p_before #> child.path
    )
    select jsonb_agg(to_jsonb(part.path) order by part.path)
    from parts as part
    where part.shown = '"(sensitive value)"';
$$;

-- The names of the attributes in which mask_unknown has masked a string, as a JSON array. It also
-- lists account, region or tags if the masks change that column of kl.inventory. p_before is the
-- input of mask_unknown, and p_after its result.
create or replace function kl_internal.hidden_attributes(
    p_mode   text,
    p_type   text,
    p_before jsonb,
    p_after  jsonb
)
returns jsonb
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_names text[];
begin
    if jsonb_typeof(p_after) <> 'object' then
        return null;
    end if;
    v_names := array(
        select shown.key
        from jsonb_each(p_after) as shown
        where shown.value <> p_before -> shown.key
    );
    if kl_internal.object_account(p_mode, p_type, p_before)
        is distinct from kl_internal.object_account(p_mode, p_type, p_after)
    then
        v_names := array_append(v_names, 'account');
    end if;
    if kl_internal.object_region(p_mode, p_type, p_before)
        is distinct from kl_internal.object_region(p_mode, p_type, p_after)
    then
        v_names := array_append(v_names, 'region');
    end if;
    if kl_internal.tags_or_reason(p_type, p_before) <> kl_internal.tags_or_reason(p_type, p_after)
    then
        v_names := array_append(v_names, 'tags');
    end if;
    return to_jsonb(v_names);
end;
$$;

-- The source HOST/NAMESPACE/TYPE in a state's provider address, with the registry's host normalized
-- by common_name. Inlined.
create or replace function kl_internal.provider_source(p_provider text)
returns text
language sql immutable parallel safe
as $$
    select kl_internal.common_name(split_part(split_part(p_provider, 'provider["', -1), '"', 1));
$$;

-- The provider sources under which type_shapes may list the types of a provider. Inlined.
create or replace function kl_internal.catalog_sources(p_provider text)
returns text[]
language sql immutable parallel safe
as $$
    select array[
        kl_internal.provider_source(p_provider),
        -- Also use the schemas of an equivalent provider. google-beta has all attributes of google,
        -- and the providers github and oci have moved to other namespaces.
        case kl_internal.provider_source(p_provider)
            when 'registry.terraform.io/hashicorp/google-beta'
                then 'registry.terraform.io/hashicorp/google'
            when 'registry.terraform.io/hashicorp/github'
                then 'registry.terraform.io/integrations/github'
            when 'registry.terraform.io/hashicorp/oci' then 'registry.terraform.io/oracle/oci'
        end
    ];
$$;
