-- Mask the sensitive parts (own_secrets.sql) of a change, and nothing around them:
--
--     "shop:v2 --config=5e884898"  becomes  "shop:v2 --config=(sensitive part)"
--
-- An apply masks its own plan in the same way before it compares that with the review. So the rest
-- of the string stays bound, and only another sensitive part can take the place of this one.

-- Mask p_old and p_new, whose real values are p_before and p_after. Label the parts that change.
create or replace function kl_internal.mask_sensitive_parts(
    p_parts       text[],
    p_before      jsonb,
    p_after       jsonb,
    p_old         jsonb,
    p_new         jsonb,
    out shown_old jsonb,
    out shown_new jsonb
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name   text;
    v_value  jsonb;
    v_masked jsonb;
begin
    shown_old := p_old;
    shown_new := p_new;
    if p_parts = '{}' then
        return;
    end if;
    shown_old := kl_internal.replace_parts(p_old, p_parts);
    for v_name, v_value in select field.key, field.value from jsonb_each(p_new) as field loop
        continue when kl_internal.parts_present(v_value, p_parts) = '{}';
        v_masked := kl_internal.replace_parts(
            v_value, p_parts, p_old => kl_internal.parts_present(p_before -> v_name, p_parts)
        );
        if v_masked = shown_old -> v_name and p_before -> v_name <> p_after -> v_name then
            -- The same parts have changed places.
            v_masked := kl_internal.replace_parts(v_value, p_parts, p_old => '{}');
        end if;
        shown_new := jsonb_set(shown_new, array[v_name], v_masked);
    end loop;
end;
$$;

-- A value as an apply compares it: with one label for all sensitive parts, whether old or new.
create or replace function kl_internal.comparable(p_value jsonb, p_parts text[])
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case p_parts
        when '{}' then p_value
        else kl_internal.replace_parts(p_value, p_parts || '{(new sensitive part)}')
    end;
$$;

-- Replace these parts in all strings of a value. With p_old, the others are labelled as new.
create or replace function kl_internal.replace_parts(
    p_value jsonb,
    p_parts text[],
    p_old   text[] default null
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    if jsonb_typeof(p_value) = 'string' then
        return to_jsonb(kl_internal.replace_parts_of_text(p_value #>> '{}', p_parts, p_old));
    elsif jsonb_typeof(p_value) = 'object' and p_value <> '{}' then
        return jsonb_object_agg(field.key, kl_internal.replace_parts(field.value, p_parts, p_old))
        from jsonb_each(p_value) as field;
    elsif jsonb_typeof(p_value) = 'array' and p_value <> '[]' then
        return jsonb_agg(
            kl_internal.replace_parts(element.value, p_parts, p_old) order by element.no
        )
        from jsonb_array_elements(p_value) with ordinality as element (value, no);
    end if;
    return p_value;
end;
$$;

-- The same for one string. A text in base64 is masked and encoded again, so its rest stays bound.
create or replace function kl_internal.replace_parts_of_text(
    p_text  text,
    p_parts text[],
    p_old   text[]
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_part    text;
    v_encoded text;
    v_decoded text;
    v_masked  text;
begin
    foreach v_part in array p_parts loop
        p_text := replace(p_text, v_part, case
            when v_part <> all (p_old) then '(new sensitive part)'
            else '(sensitive part)'
        end);
    end loop;
    for v_encoded in
        select (regexp_matches(p_text, '\\+[nrt]|([A-Za-z0-9+/]{11,}=*)', 'g'))[1]
    loop
        v_decoded := kl_internal.from_base64(v_encoded);
        continue when v_decoded is null;
        v_masked := kl_internal.replace_parts_of_text(v_decoded, p_parts, p_old);
        if v_masked <> v_decoded then
            p_text := replace(
                p_text, v_encoded, kl_internal.base64encode(convert_to(v_masked, 'UTF8'))
            );
        end if;
    end loop;
    return p_text;
end;
$$;

-- Those of the parts that a value has, in their order.
create or replace function kl_internal.parts_present(p_value jsonb, p_parts text[])
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_text text;
begin
    if p_parts = '{}' or jsonb_typeof(p_value) in ('null', 'boolean', 'number') then
        return '{}';
    end if;
    v_text := kl_internal.text_of(p_value);
    return array(
        select part.text from unnest(p_parts) as part (text) where strpos(v_text, part.text) > 0
    );
end;
$$;

-- The strings of a value and those that they have in base64, as one text.
create or replace function kl_internal.text_of(p_value jsonb)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select string_agg(distinct string.value #>> '{}' collate "C", E'\n')
    from jsonb_path_query(kl_internal.unwrapped(p_value), 'strict $.** ? (@.type() == "string")')
        as string (value);
$$;
