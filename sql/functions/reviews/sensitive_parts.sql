-- Mask the sensitive parts (find_parts.sql) of a change, and nothing around them:
--
--     "shop:v2 --config=5e884898"  becomes  "shop:v2 --config=(sensitive part)"
--
-- An apply masks its own plan in the same way before it compares that with the review. So the rest
-- of the string stays bound.

-- A value with one label for all sensitive parts: an old value, or one that an apply compares.
create or replace function kl_internal.mask_parts(p_value jsonb, p_parts text[])
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case p_parts
        when '{}' then p_value
        else kl_internal.replace_parts(
            p_value, p_parts || '{(new sensitive part)}',
            array_fill('(sensitive part)'::text, array[cardinality(p_parts) + 1])
        )
    end;
$$;

-- A new value. Two masks look alike, so a part is labelled as new unless p_old has it in its place.
create or replace function kl_internal.mask_new_parts(p_new jsonb, p_old jsonb, p_parts text[])
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_old integer[];
    v_new integer[];
begin
    if kl_internal.parts_present(p_new, p_parts) = '{}' then
        return p_new;
    elsif jsonb_typeof(p_new) = 'object' then
        return jsonb_object_agg(
            field.key, kl_internal.mask_new_parts(field.value, p_old -> field.key, p_parts)
        )
        from jsonb_each(p_new) as field;
    end if;
    v_old := kl_internal.order_of_parts(p_old, p_parts);
    v_new := kl_internal.order_of_parts(p_new, p_parts);
    if cardinality(v_old) <> cardinality(v_new) then  -- an added or removed part shifts the others
        v_old := array(select old.no from unnest(v_old) as old (no) where old.no = any (v_new));
        v_new := array(select new.no from unnest(v_new) as new (no) where new.no = any (v_old));
    end if;
    if v_old = v_new and p_old <> p_new
        and kl_internal.mask_parts(p_old, p_parts) = kl_internal.mask_parts(p_new, p_parts)
    then  -- repeated base64 texts count only once, but no change may disappear
        v_old := '{}';
    end if;
    return kl_internal.replace_parts(p_new, p_parts, array(
        select case
            when part.no = any (v_old)
                and array_positions(v_new, part.no) <@ array_positions(v_old, part.no)
            then '(sensitive part)'
            else '(new sensitive part)'
        end
        from generate_subscripts(p_parts, 1) as part (no)
    ));
end;
$$;

-- The index in p_parts of each part that a value has, from its start to its end.
create or replace function kl_internal.order_of_parts(p_value jsonb, p_parts text[])
returns integer[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_numbered constant jsonb := kl_internal.replace_parts(p_value, p_parts, array(
        select format('(sensitive part %s)', generate_subscripts(p_parts, 1))
    ));
begin
    return array(
        select label.match[1]::integer
        from regexp_matches(
            kl_internal.unwrapped(v_numbered)::text, '\(sensitive part (\d{1,9})\)', 'g'
        ) as label (match)
    );
end;
$$;

-- Drop the differences that a rerun has only because of the masks. After a rotation, a stored JSON
-- document looks like the review's old one. So the fields that its provider adds, such as
-- "essential" in a container definition, would count as a missing update.
create or replace function kl_internal.without_added_defaults(p_differences jsonb, p_object jsonb)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(jsonb_agg(difference.value order by difference.no), '[]')
    from jsonb_array_elements(p_differences) with ordinality as difference (value, no)
    cross join split_part(difference.value ->> 'path', '.', 1) as attribute (name)
    cross join jsonb_extract_path(p_object, 'reviewed', 'after', attribute.name) as reviewed (value)
    where (
        p_object -> 'actions' = '["no-op"]'
        and jsonb_typeof(reviewed.value) = 'string'
        and reviewed.value #>> '{}' ~ '\(new sensitive part\)|"\((new )?sensitive value\)"'
        and (
            difference.value -> 'reviewed' = 'null'
            or (difference.value -> 'reviewed' = '[]' and difference.value -> 'planned' = 'null')
        )
    ) is not true;
$$;

-- Whether a planned string has a word in the place of a part that only the review has recognized.
-- The apply may have another kind of secret, or no longer have the object that marked it.
create or replace function kl_internal.fills_parts(p_reviewed text, p_planned text)
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_label constant text := '\((?:new )?sensitive part\)';
begin
    if kl_internal.from_base64(p_reviewed) <> '' and kl_internal.from_base64(p_planned) <> '' then
        return kl_internal.fills_parts(
            kl_internal.from_base64(p_reviewed), kl_internal.from_base64(p_planned)
        );
    end if;
    -- PostgreSQL cannot compile a much longer pattern.
    if not kl_internal.has_more_parts(p_reviewed, p_planned) or length(p_reviewed) > 16384 then
        return false;
    end if;
    return p_planned ~ format('^%s$', array_to_string(
        array(
            select regexp_replace(between_parts.text, '[][\\^$.|?*+(){}]', '\\\&', 'g')
            from regexp_split_to_table(p_reviewed, v_label) as between_parts (text)
        ),
        format('(?:%s|[^\s";]+)', v_label)
    ));
end;
$$;

-- Whether a masked text has more labels than another. Inlined.
create or replace function kl_internal.has_more_parts(p_text text, p_other text)
returns boolean
language sql immutable
as $$
    select regexp_count(p_text, 'sensitive part\)') > regexp_count(p_other, 'sensitive part\)');
$$;

-- Replace each part by its label, in all strings of a value.
create or replace function kl_internal.replace_parts(p_value jsonb, p_parts text[], p_labels text[])
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    if jsonb_typeof(p_value) = 'string' then
        return to_jsonb(kl_internal.replace_parts_of_text(p_value #>> '{}', p_parts, p_labels));
    elsif jsonb_typeof(p_value) = 'object' and p_value <> '{}' then
        return jsonb_object_agg(
            field.key, kl_internal.replace_parts(field.value, p_parts, p_labels)
        )
        from jsonb_each(p_value) as field;
    elsif jsonb_typeof(p_value) = 'array' and p_value <> '[]' then
        return jsonb_agg(
            kl_internal.replace_parts(element.value, p_parts, p_labels) order by element.no
        )
        from jsonb_array_elements(p_value) with ordinality as element (value, no);
    end if;
    return p_value;
end;
$$;

-- The same for one string. A text in base64 is masked and encoded again, so its rest stays bound.
create or replace function kl_internal.replace_parts_of_text(
    p_text   text,
    p_parts  text[],
    p_labels text[]
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_encoded text;
    v_decoded text;
    v_masked  text;
begin
    for v_no in 1 .. cardinality(p_parts) loop
        p_text := replace(p_text, p_parts[v_no], p_labels[v_no]);
    end loop;
    for v_encoded in
        select (regexp_matches(p_text, '\\+[nrt]|([A-Za-z0-9+/]{11,}=*)', 'g'))[1]
    loop
        v_decoded := kl_internal.from_base64(v_encoded);
        continue when v_decoded is null;
        v_masked := kl_internal.replace_parts_of_text(v_decoded, p_parts, p_labels);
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
    if p_parts = '{}' or length(p_value #>> '{}') < 8 or p_value = 'null' then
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
