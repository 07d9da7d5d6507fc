-- A review file stores a digest of each masked value, so that the apply can detect a different
-- value. The digest is an HMAC whose key is not in the file (review_keys.sql), so the file cannot
-- be used to test guesses of a secret. The apply hashes exactly the values that are masked in the
-- file, even if it would now mask other values.

-- The digests that a review file stores for one object. p_old and p_new are the object's masked
-- values, and p_before and p_after the unmasked ones.
--
-- - digests: for each new attribute with a mask, a digest of the masked values in it. An attribute
--   that contains a value known only after the apply gets no digest, because the elements of a set
--   may still be reordered. The client checks that attribute's inputs instead.
-- - old_digests: for each old attribute with a mask, a digest of its whole value. With this digest,
--   the apply detects a plan that keeps the old value although the review showed a change.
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
set plan_cache_mode = force_generic_plan  -- plan once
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

-- Return a hexadecimal HMAC of the masked values in one attribute. p_clear is the attribute's real
-- value, and p_shown its masked copy. If p_shown is null, the whole value is hashed.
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

-- Return the real value p_clear, reduced to the parts that its masked copy p_shown hides. A null
-- p_shown counts as hiding everything. Visible parts become null, because unreviewed_below compares
-- them by rules that allow some differences. Empty values become null too, because providers use
-- null, "", [] and {} interchangeably.
create or replace function kl_internal.masked_parts(p_shown jsonb, p_clear jsonb)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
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
