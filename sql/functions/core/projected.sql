-- Convert stored json to jsonb that is safe to query, even where a plain cast would fail. Pass an
-- object's whole body (its JSON in the state document), and extract fields afterwards: the json
-- operator -> fails if the text contains \u0000 anywhere.
--
-- Values that are too large or too deeply nested are replaced by placeholder strings, and the body
-- gets the field "(abbreviated)". A placeholder ends in a digest of the value, so different values
-- still compare as different. Callers must not show that digest to users, because the value may be
-- a secret.
create or replace function kl_internal.projected(p_value json)
returns jsonb
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
as $$
declare
    v_is_large constant boolean := kl_internal.is_large(p_value)
        and json_typeof(p_value) = 'object';
    v_value    jsonb;
begin
    if v_is_large then
        v_value := kl_internal.abbreviate_large(p_value, p_is_body => true);
    else
        begin
            v_value := p_value::jsonb;
        exception
            when data_exception then
                v_value := kl_internal.whole_jsonb(p_value);
        end;
    end if;
    if v_is_large or v_value @? 'strict $.**{103}' then
        return kl_internal.abbreviate_deep(v_value, 102) || '{"(abbreviated)": true}';
    end if;
    return v_value;
end;
$$;

-- Whether the JSON text exceeds 4 MiB. Compression never reaches 500:1, so a value stored in 8 KiB
-- or less cannot be that large. Testing the stored size first avoids copying most values. Inlined.
create or replace function kl_internal.is_large(p_value json)
returns boolean
language sql stable parallel safe
as $$
    select pg_column_size(p_value) > 8192 and octet_length(p_value::text) > 4194304;
$$;

-- The value for the column objects.abbreviated: projected() of a large body, or else null. Inlined.
create or replace function kl_internal.abbreviated(p_body json)
returns jsonb
language sql stable parallel safe
as $$
    select case when kl_internal.is_large(p_body) then kl_internal.projected(p_body) end;
$$;

-- Convert json to jsonb without abbreviating it. If the cast fails, the escapes of NULs and
-- surrogates become literal text, and numbers that may overflow numeric become strings. Fails
-- beyond 256 MiB, the limit of jsonb.
create or replace function kl_internal.whole_jsonb(p_value json)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    return p_value::jsonb;
exception
    when data_exception then
        return string_agg(
            case
                when p.no % 2 = 0 then p.part
                else regexp_replace(
                    p.part, '-?[\d.]+[eE][-+]?\d{4,}|-?[\d.]{250}[-+\d.eE]*', '"\&"', 'g'
                )
            end,
            '"' order by p.no
        )::jsonb
        from unnest(kl_internal.json_parts(kl_internal.without_bad_escapes(p_value)))
            with ordinality as p (part, no);
end;
$$;

-- Split JSON text at its unescaped double quotes. The even-numbered elements are the contents of
-- the strings and keys, still escaped. For example, {"a":1} gives the three elements {, a and :1}.
create or replace function kl_internal.json_parts(p_value json)
returns text[]
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    -- U+0001 and U+0002 stand in for \\ and \" during the split. Valid JSON contains neither.
    select array(
        select replace(replace(p.part, E'\x01', '\\'), E'\x02', '\"')
        from string_to_table(
            replace(replace(p_value::text, '\\', E'\x01'), '\"', E'\x02'), '"'
        ) as p (part)
    );
$$;

-- Double the backslash of \u0000 and of every \uDxxx, which includes the surrogates. PostgreSQL may
-- reject the original escapes, but reads the doubled ones as literal text. This uses replace()
-- because a regular expression would fail on a value of 256 MiB.
create or replace function kl_internal.without_bad_escapes(p_value json)
returns json
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_text   text := replace(p_value::text, '\\', E'\x01');
    v_escape text;
begin
    foreach v_escape in array array['u0000', 'ud', 'uD'] loop
        v_text := replace(v_text, '\' || v_escape, E'\x01' || v_escape);
    end loop;
    return replace(v_text, E'\x01', '\\');
end;
$$;

-- Replace each field over 4 MiB with a placeholder. If the remaining fields exceed 12 MiB together,
-- the largest of them are replaced too.
-- p_is_body: the value is an object's body, so its "attributes" are abbreviated one by one.
create or replace function kl_internal.abbreviate_large(p_value json, p_is_body boolean)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    return coalesce(jsonb_object_agg(f.key, case
        when f.total <= 12582912 or (p_is_body and f.key = 'attributes') then f.value
        else kl_internal.placeholder(f.value::text)
    end), '{}')
    from (
        select e.key, e.value, sum(octet_length(e.value::text)) over (
            order by octet_length(e.value::text)
        ) as total
        from (
            select e.key, case
                when not kl_internal.is_large(e.value) then kl_internal.whole_jsonb(e.value)
                when p_is_body and e.key = 'attributes' and json_typeof(e.value) = 'object'
                    then kl_internal.abbreviate_large(e.value, p_is_body => false)
                else kl_internal.placeholder(e.value::text)
            end as value
            from json_each(p_value) as e
            offset 0
        ) as e
    ) as f;
exception
    when untranslatable_character or invalid_text_representation then
        return kl_internal.abbreviate_large(kl_internal.without_bad_escapes(p_value), p_is_body);
    -- Give up on the individual fields if there are too many (millions) for jsonb, because the
    -- write of the state must not fail.
    when program_limit_exceeded then
        return case when p_is_body then '{}' else kl_internal.placeholder(p_value::text) end;
end;
$$;

-- Limit the nesting depth: replace the non-empty arrays and objects that are p_levels below a value
-- with placeholders.
create or replace function kl_internal.abbreviate_deep(p_value jsonb, p_levels integer)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if not p_value @? ('strict $.**{' || (p_levels + 1)::text || '}')::jsonpath then
        return p_value;
    elsif p_levels = 0 then
        return kl_internal.placeholder(p_value::text);
    elsif jsonb_typeof(p_value) = 'array' then
        return jsonb_agg(kl_internal.abbreviate_deep(e.value, p_levels - 1) order by e.no)
        from jsonb_array_elements(p_value) with ordinality as e (value, no);
    end if;
    return jsonb_object_agg(e.key, kl_internal.abbreviate_deep(e.value, p_levels - 1))
    from jsonb_each(p_value) as e;
end;
$$;

-- The string that replaces an abbreviated value, such as "(abbreviated array: 5000000
-- bytes)#DIGEST".
create or replace function kl_internal.placeholder(p_json text)
returns jsonb
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select to_jsonb(format(
        '(abbreviated %s: %s bytes)#%s',
        case substr(p_json, 1, 1) when '{' then 'object' when '[' then 'array' else 'string' end,
        octet_length(p_json), kl_internal.text_digest(p_json)
    ));
$$;
