-- Mask the values whose names suggest a secret; secrecy.sql classifies the names. These are the
-- recognized forms, and what is masked in each:
--
--     {"DB_PASS": "x"}                            the value
--     {"name": "DB_PASS", "value": "x"}           the value (field_names.sql)
--     {"path": "db/password", "value": "x"}       the value
--     {"kind": "Secret", "data": {"a": "x"}}      each value of data and stringData
--     any of these in a JSON-encoded string       that value, in a string that is still JSON
--     DB_PASS=x, db_pass: x, pg://app:x@db        the whole string (assigned_secrets.sql)
--     --password x, PASSWORD 'x', -u app:x        the whole string (password_syntax.sql)
--     Bearer x, under any name                    the whole string (announced_secrets.sql)
--
-- These values are masked even if the provider's schema does not call them sensitive, because no
-- schema flags a single key of a map, or a field of a computed block.

-- Return p_value with the values that are named like a secret masked, along with their copies.
-- p_type is the resource type, or '' for an output. p_name is the name of an output, or '' for the
-- attributes of a resource.
create or replace function kl_internal.mask_named(p_value jsonb, p_type text, p_name text)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    -- The field that is exempt from masking by name. In an ExternalSecret or a Google resource,
    -- this field holds only the name of a secret that is stored elsewhere.
    v_naming_field constant text := case
        when p_value #>> '{manifest,value,kind}' in ('ExternalSecret', 'ClusterExternalSecret')
            then 'secretKey'
        when p_type ^@ 'google_' then 'secret'
    end;
    v_text  constant text := p_name || ' ' || p_value::text;
    v_named record;
begin
    if (kl_internal.has_stem(v_text) and kl_internal.may_name_secret(v_text)) is not true then
        return p_value;
    end if;
    v_named := kl_internal.mask_named_part(p_value, p_name, p_type <> '', v_naming_field, 50);
    if v_named.secrets = '{}' then
        return v_named.shown;
    end if;
    return kl_internal.mask_copies(v_named.shown, v_named.secrets);
end;
$$;

-- The recursive step of mask_named, for one value and its name. Returns the masked value in shown,
-- and the values whose copies must be masked too in secrets.
-- - p_is_attribute: true if p_name is the value's own key (not taken from a sibling or parent), and
--   the value is in neither an output nor a JSON-encoded string. is_named_secret then needs less
--   evidence to mask a string.
-- - p_naming_field: a field name that does not indicate a secret in this object, or null.
-- - p_levels: how many more levels of nesting to descend.
-- This runs for every field that may hold a secret, so it uses loops and inherits the search_path
-- of mask_named. Starting a query or setting search_path would take longer than the work.
create or replace function kl_internal.mask_named_part(
    p_value        jsonb,
    p_name         text,
    p_is_attribute boolean,
    p_naming_field text,
    p_levels       integer,
    out shown      jsonb,
    out secrets    jsonb[]
)
language plpgsql immutable parallel safe
as $$
declare
    v_kind     constant text := jsonb_typeof(p_value);
    v_is_map   boolean;
    v_field    record;
    v_element  jsonb;
    v_part     record;
    v_secret   jsonb;
    v_elements jsonb[] := '{}';
    v_fields   text[] := '{}';  -- each as "key": value
begin
    shown := p_value;
    secrets := '{}';
    -- Stop at a depth that providers do not reach, and mask the remaining value as a whole.
    if p_levels = 0 then
        shown := '"(sensitive value)"';
        secrets := array(select kl_internal.hidden_values(p_value, shown));
    elsif v_kind = 'object' then
        v_is_map := kl_internal.is_map_of_secrets(p_value, p_name);
        for v_field in
            select * from kl_internal.named_fields(p_value, p_name, v_is_map)
        loop
            v_part := kl_internal.mask_named_part(
                v_field.value, coalesce(nullif(v_field.name, p_naming_field), ''),
                p_is_attribute
                    and (v_field.name = v_field.key or jsonb_typeof(v_field.value) <> 'string'),
                p_naming_field, p_levels - 1
            );
            continue when v_part.shown = v_field.value;
            v_fields := v_fields || (to_jsonb(v_field.key)::text || ':' || v_part.shown::text);
            foreach v_secret in array v_part.secrets loop
                secrets := secrets || v_secret;
            end loop;
        end loop;
        if v_fields <> '{}' then
            shown := shown || ('{' || array_to_string(v_fields, ',') || '}')::jsonb;
        end if;
        -- This comes last, so that the loop has seen the values under names such as "password".
        if p_value ->> 'kind' = 'Secret' then
            v_part := kl_internal.mask_secret_data(shown);
            shown := v_part.shown;
            secrets := secrets || v_part.secrets;
        end if;
    elsif v_kind = 'array' then
        for v_no in 0 .. jsonb_array_length(p_value) - 1 loop
            v_element := p_value -> v_no;
            if kl_internal.is_secret_argument(p_value, v_no) then
                v_element := '"(sensitive value)"';
            elsif kl_internal.has_stem(p_name || v_element::text) then
                -- Classify a string by the name of its list. An object is a nested block, so only
                -- the names of its own fields count.
                v_part := kl_internal.mask_named_part(
                    v_element, case jsonb_typeof(v_element) when 'object' then '' else p_name end,
                    p_is_attribute and jsonb_typeof(v_element) <> 'string',
                    p_naming_field, p_levels - 1
                );
                v_element := v_part.shown;
                foreach v_secret in array v_part.secrets loop
                    secrets := secrets || v_secret;
                end loop;
            end if;
            v_elements := v_elements || v_element;
        end loop;
        shown := to_jsonb(v_elements);
    elsif kl_internal.is_named_secret(p_name, p_value, p_is_attribute) then
        shown := '"(sensitive value)"';
        -- Do not search for copies of a short or word-like value, such as "postgres", which would
        -- mask images and ARNs. The exception is an attribute with a name that providers use for
        -- secrets (a "core" name), such as password.
        if length(p_value #>> '{}') >= 8 and not kl_internal.is_like_name(p_value #>> '{}')
            or p_is_attribute and lower(p_name collate "C") ~ kl_internal.name_ending('core')
        then
            secrets := array[p_value];
        end if;
    elsif v_kind = 'string' and kl_internal.may_name_secret(p_value::text) then
        v_part := kl_internal.mask_named_string(p_value #>> '{}', p_levels - 1);
        shown := v_part.shown;
        secrets := v_part.secrets;
    end if;
end;
$$;

-- Whether a string or number is masked because of its name. The required level (secrecy.sql) is
-- lowest for a string attribute, and highest for a number. Inlined.
create or replace function kl_internal.is_named_secret(
    p_name         text,
    p_value        jsonb,
    p_is_attribute boolean
)
returns boolean
language sql immutable parallel safe
as $$
    select jsonb_typeof(p_value) in ('string', 'number') and p_value <> '"(sensitive value)"'
        and kl_internal.has_stem(p_name)
        and kl_internal.secrecy(p_name, p_value #>> '{}') >= case
            -- Mask a number only if it is named like a password. Under a name such as "token", a
            -- number is a limit or a lifetime.
            when jsonb_typeof(p_value) = 'number' then kl_internal.level('password')
            when p_is_attribute then kl_internal.level('probable')
            else kl_internal.level('secret')
        end;
$$;

-- Mask the secrets inside a string whose own name does not suggest one. In JSON, only the secret
-- fields are masked, which changes the white space and the order of keys. Any other string with a
-- secret is masked as a whole. Returns the masked string in shown, and the values whose copies must
-- be masked too in secrets.
create or replace function kl_internal.mask_named_string(
    p_text      text,
    p_levels    integer,
    out shown   jsonb,
    out secrets jsonb[]
)
language plpgsql immutable parallel safe
as $$
declare
    v_document jsonb;
    v_masked   record;
begin
    shown := to_jsonb(p_text);
    secrets := '{}';
    if p_text ~ '^\s*[[{"]' then
        begin
            v_document := kl_internal.whole_jsonb(p_text::json);
        exception
            when data_exception or program_limit_exceeded then
                null;  -- not valid JSON, so treat it as plain text
        end;
    end if;
    if v_document is null then
        if kl_internal.announces_secret(p_text) or kl_internal.assigns_secret(p_text)
            or kl_internal.has_secret_manifest(p_text)
        then
            shown := '"(sensitive value)"';
        end if;
        return;
    end if;
    v_masked := kl_internal.mask_named_part(v_document, '', false, null, p_levels);
    if v_masked.shown <> v_document then
        secrets := v_masked.secrets;
        shown := to_jsonb(kl_internal.mask_copies(v_masked.shown, secrets)::text);
    end if;
end;
$$;
