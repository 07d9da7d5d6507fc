-- A review file binds a masked value by a digest. The file lacks the key (review_keys.sql), so it
-- confirms no guess. The apply finds the same parts by the masks in the file, whatever it would
-- mask itself.

-- The fields that a review file adds to the values of an object. p_old and p_new are masked.
--
-- - digests: of the masked parts of each new attribute. One with an unknown part has none, because
--   the elements of a set may still change places. The client binds its inputs instead.
-- - old_digests: of each whole old attribute with a mask, to recognize an update that is missing.
create or replace function kl_internal.value_digests(
    p_key    bytea,
    p_old    jsonb,
    p_new    jsonb,
    p_before jsonb,
    p_after  jsonb
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    return jsonb_strip_nulls(jsonb_build_object(
        'digests', (
            select jsonb_object_agg(shown.key, kl_internal.digest_of_masked(
                p_key, shown.key, shown.value, p_after -> shown.key
            ))
            from jsonb_each(p_new) as shown
            where shown.value <> p_after -> shown.key
                and strpos((p_after -> shown.key)::text, 'known after apply)"') = 0
        ),
        'old_digests', (
            select jsonb_object_agg(shown.key, kl_internal.digest_of_masked(
                p_key, shown.key, null, p_before -> shown.key
            ))
            from jsonb_each(p_old) as shown
            where shown.value <> p_before -> shown.key
        )
    ));
end;
$$;

-- The digest of the parts of an attribute that p_shown masks, or of all parts if that is null.
create or replace function kl_internal.digest_of_masked(
    p_key       bytea,
    p_attribute text,
    p_shown     jsonb,
    p_clear     jsonb
)
returns text
language sql stable
as $$
    select encode(kl_internal.keyed_hash(p_key, jsonb_build_array(
        p_attribute, p_shown is null, kl_internal.masked_parts(p_shown, p_clear)
    )::text), 'hex');
$$;

-- A value with null in place of the parts that p_shown shows. Those are compared one by one, by
-- rules that allow some differences. Empty values are null, too, because providers mix them.
create or replace function kl_internal.masked_parts(p_shown jsonb, p_clear jsonb)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    if p_shown in ('"(sensitive value)"', '"(new sensitive value)"') then
        p_shown := null;
    elsif strpos(p_shown::text, 'sensitive value)') = 0 then
        return null;
    elsif jsonb_typeof(p_shown) = 'string' then  -- JSON with masked fields
        p_shown := nullif(kl_internal.decoded(p_shown), p_shown);
        p_clear := kl_internal.decoded(p_clear);
    end if;

    if p_clear in ('null', '""', '[]', '{}') then
        return null;
    elsif jsonb_typeof(p_clear) = 'object' then
        return jsonb_object_agg(
            field.key, kl_internal.masked_parts(p_shown -> field.key, field.value)
        )
        from jsonb_each(p_clear) as field
        where p_shown is null or p_shown ? field.key;
    elsif jsonb_typeof(p_clear) = 'array' then
        return jsonb_agg(
            kl_internal.masked_parts(p_shown -> (element.no::integer - 1), element.value)
            order by element.no
        )
        from jsonb_array_elements(p_clear) with ordinality as element (value, no);
    end if;
    return p_clear;
end;
$$;
