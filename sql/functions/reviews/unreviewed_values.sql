-- Check that an apply plans the new values that were reviewed. A visible value is compared
-- directly, and a masked value by its digest (value_digests.sql). These values may differ from the
-- review:
--
-- - Values that were unknown in the review. The client checks their inputs instead.
-- - The attributes that unbound_attributes lists in .kl.toml.
-- - Values that the apply does not change. They may have changed in the cloud, as with
--   ignore_changes, or the provider may have normalized them in an earlier attempt to apply. But if
--   the review showed "v1" -> "v2", the value may not stay "v1".
--
-- The comparison uses the unmasked planned values, but the result has only their masked forms.

-- The differences between one object's review and its plan, as a JSON array. An element is {"path":
-- "tags.Team", "reviewed": ..., "planned": ...}, or {"path": "password", "is_masked": true} if a
-- digest differs.
-- p_reviewed has the object's values from the review file, and unbound_attributes under the key
-- "unbound". p_before and p_after are the plan's unmasked values, p_shown is p_after with masks,
-- and p_key is the HMAC key of the object's digests.
create or replace function kl_internal.unreviewed_values(
    p_type     text,
    p_reviewed jsonb,
    p_before   jsonb,
    p_after    jsonb,
    p_shown    jsonb,
    p_key      bytea
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_unbound     constant text[] := kl_internal.unbound_paths(p_type, p_reviewed -> 'unbound');
    v_differences jsonb[] := '{}';
    v_name        text;
    v_reviewed    jsonb;
    v_old         jsonb;
    v_planned     jsonb;
begin
    for v_name, v_reviewed in
        select attribute.key, attribute.value
        from jsonb_each(p_reviewed -> 'after') as attribute
        where p_after is not null
        order by attribute.key
    loop
        v_old := coalesce(p_reviewed -> 'before' -> v_name, v_reviewed);
        v_planned := coalesce(p_after -> v_name, 'null');
        -- If the review masked the old value, use its digest to test whether the attribute still
        -- has that value. If it has, continue with the real old value. If it has changed since the
        -- review and this plan leaves it alone, skip the attribute.
        if p_reviewed -> 'old_digests' ? v_name then
            if p_reviewed -> 'old_digests' ->> v_name
                = kl_internal.digest_of_masked(p_key, v_name, null, p_before -> v_name)
            then
                v_old := coalesce(p_before -> v_name, v_old);
            elsif v_planned = p_before -> v_name then
                continue;
            end if;
        end if;
        -- Skip a masked attribute that the apply does not change. Do not skip it if it still has
        -- the review's old value, because the reviewed change would then be missing. This test
        -- handles attributes that have no entry in old_digests: either the old value was visible,
        -- or the object was new and an earlier attempt has created it.
        continue when v_planned = p_before -> v_name and p_reviewed -> 'digests' ? v_name
            and not (p_reviewed -> 'before' ? v_name and v_old = v_planned);

        v_differences := v_differences || array(select kl_internal.unreviewed_below(
            v_name, v_unbound, v_old, v_reviewed, p_before -> v_name, v_planned, p_shown -> v_name
        ));
        if p_reviewed -> 'digests' ? v_name and p_reviewed -> 'digests' ->> v_name
            <> kl_internal.digest_of_masked(p_key, v_name, v_reviewed, v_planned)
        then
            v_differences := v_differences || jsonb_build_object('path', v_name, 'is_masked', true);
        end if;
    end loop;
    return to_jsonb(v_differences);
end;
$$;

-- Return the attribute paths that may differ from the review. p_entries is unbound_attributes from
-- .kl.toml, and a leading resource type p_type is removed from each entry. A path in tags or labels
-- also covers the provider's copies, so tags.Team adds tags_all.Team.
create or replace function kl_internal.unbound_paths(p_type text, p_entries jsonb)
returns text[]
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(array_agg(distinct form.path), '{}')
    from jsonb_array_elements_text(p_entries) as entry (text)
    cross join lateral (
        select case
            when entry.text ^@ (p_type || '.') then substr(entry.text, length(p_type) + 2)
            else entry.text
        end
    ) as given (path)
    cross join unnest(array[
        given.path,
        regexp_replace(given.path, '^tags\M', 'tags_all'),
        regexp_replace(given.path, '^labels\M', 'terraform_labels'),
        regexp_replace(given.path, '^labels\M', 'effective_labels')
    ]) as form (path);
$$;

-- Return the differences between the review and the plan at and below p_path, a dotted path without
-- list indexes. p_reviewed_old and p_reviewed are the review's old and new values there, p_before
-- and p_after are the plan's, and p_shown is p_after with masks. SQL null means that the key is
-- absent. p_unbound has the paths that may differ.
create or replace function kl_internal.unreviewed_below(
    p_path         text,
    p_unbound      text[],
    p_reviewed_old jsonb,
    p_reviewed     jsonb,
    p_before       jsonb,
    p_after        jsonb,
    p_shown        jsonb
)
returns setof jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    -- These values count as equal, because providers use them interchangeably.
    v_empty      constant jsonb[] := array['null', '""', '[]', '{}'];
    v_kind       constant text := jsonb_typeof(p_reviewed);
    v_is_kept    constant boolean := p_after = p_before;
    -- Whether the current value may still be the review's old value. A masked old value cannot be
    -- compared, so it counts as a match.
    v_may_be_old constant boolean := p_before = p_reviewed_old
        or strpos(p_reviewed_old::text, '(sensitive value)') > 0;
    -- Whether the review requires the current value to change. A change from false or 0 to null is
    -- not required, because many providers store an unset argument as false or 0.
    v_must_leave constant boolean := v_may_be_old
        and (p_reviewed is distinct from 'null' or p_before not in ('false', '0'));
    -- The differences between the fields or elements of p_reviewed and p_after. Null if the two can
    -- be compared only as a whole.
    v_inner      jsonb[];
begin
    if p_after = p_reviewed
        or p_reviewed #>> '{}' = any (kl_internal.placeholders())
        or p_path = any (p_unbound)
        or (p_after = any (v_empty) and p_reviewed = any (v_empty))
        or (v_is_kept and v_must_leave is not true)
        -- Accept "1" for a reviewed 1. Terraform converts the elements of a map to one type, but
        -- not in a preview where one element is an unknown upstream output, which has no type.
        or (v_kind in ('number', 'boolean') and p_after = to_jsonb(p_reviewed::text))
    then
        return;
    end if;
    if p_reviewed_old = '"(sensitive value)"' then
        p_reviewed_old := p_before;
    end if;

    if v_kind = 'object' and jsonb_typeof(p_after) = 'object' then
        v_inner := array(
            select kl_internal.unreviewed_below(
                p_path || '.' || field.key, p_unbound,
                p_reviewed_old -> field.key, p_reviewed -> field.key,
                p_before -> field.key, p_after -> field.key, p_shown -> field.key
            )
            from jsonb_object_keys(p_reviewed || p_after) as field (key)
        );
    elsif v_kind = 'string'
        and (kl_internal.decoded(p_shown) <> p_shown or p_reviewed::text like '%sensitive value)%')
        and kl_internal.decoded(p_reviewed) <> p_reviewed
        and kl_internal.decoded(p_after) <> p_after
    then  -- both strings contain JSON, so compare the decoded documents
        v_inner := array(select kl_internal.unreviewed_below(
            p_path, p_unbound, kl_internal.decoded(p_reviewed_old), kl_internal.decoded(p_reviewed),
            kl_internal.decoded(p_before), kl_internal.decoded(p_after),
            kl_internal.decoded(p_shown)
        ));
    elsif v_kind = 'array' and v_is_kept is true
        and jsonb_typeof(p_after) = 'array'
        and p_reviewed @? 'strict $.** ? (@ == "(known after apply)")'
        and kl_internal.matches_as_set(
            p_path, p_unbound, kl_internal.free_spellings(p_reviewed), p_after
        )
    then  -- the array is unchanged, and only looked changed because of its unknown values
        return;
    elsif v_kind = 'array' and jsonb_typeof(p_after) = 'array' then
        if jsonb_array_length(p_reviewed) = jsonb_array_length(p_after) then
            v_inner := array(
                select kl_internal.unreviewed_below(
                    p_path, p_unbound, p_reviewed_old -> element.no, p_reviewed -> element.no,
                    p_before -> element.no, p_after -> element.no, p_shown -> element.no
                )
                from generate_series(0, jsonb_array_length(p_after) - 1) as element (no)
            );
        end if;
        if v_inner = '{}' or kl_internal.matches_as_set(p_path, p_unbound, p_reviewed, p_after) then
            return;
        end if;
    end if;

    -- Report the inner differences, unless the planned value is masked as a whole. In that case
    -- report only p_path, because the paths inside the value would reveal its keys.
    if v_inner = '{}' or (v_inner is not null and jsonb_typeof(p_shown) = v_kind) then
        return query select unnest(v_inner);
    else
        -- If the reviewed value has a mask, mask the planned value too. It may contain a secret
        -- that was recognized only at the time of the review.
        if p_shown <> 'null' and p_reviewed::text ~ 'sensitive (value|part)\)' then
            p_shown := '"(sensitive value)"';
        end if;
        return next jsonb_build_object('path', p_path, 'reviewed', p_reviewed, 'planned', p_shown);
    end if;
end;
$$;

-- Return p_blocks, an array of nested blocks, with each block's field "protocol" and its null
-- fields replaced by "(known after apply)", which matches anything. These fields can differ without
-- a real change. If a set contains an unknown value, the provider does not normalize its blocks: it
-- plans "tcp" for the stored protocol "6", and fills in no defaults.
create or replace function kl_internal.free_spellings(p_blocks jsonb)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(
        jsonb_agg(coalesce(block.value || free.fields, block.value) order by block.no), '[]'
    )
    from jsonb_array_elements(p_blocks) with ordinality as block (value, no)
    cross join lateral (
        select jsonb_object_agg(field.key, '(known after apply)'::text)
        from kl_internal.members(block.value) as field
        where jsonb_typeof(block.value) = 'object'
            and (field.key = 'protocol' or field.value = 'null')
    ) as free (fields);
$$;

-- Whether the planned array p_after matches p_reviewed as a set: elements may be reordered, or
-- merge as duplicates. Each element must still match one in the other array, but
-- "(blocks known after apply)" allows any additional blocks.
--
-- The result is false unless p_reviewed contains a value that is unknown, masked or listed in
-- p_unbound. Only such a value can explain a different order. Lists get the same treatment, because
-- a plan does not tell a set from a list.
create or replace function kl_internal.matches_as_set(
    p_path     text,
    p_unbound  text[],
    p_reviewed jsonb,
    p_after    jsonb
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_has_free_part constant boolean :=
        kl_internal.has_any(p_reviewed, jsonb_build_object('values', kl_internal.placeholders()))
        or exists (select from unnest(p_unbound) as free (path) where free.path ^@ (p_path || '.'));
    v_required constant jsonb := p_reviewed - '(blocks known after apply)';
    v_is_open  constant boolean := v_required <> p_reviewed;
    v_is_longer constant boolean := jsonb_array_length(p_after) > jsonb_array_length(p_reviewed);
    v_planned  constant jsonb[] := array(select jsonb_array_elements(p_after));
    v_known    jsonb;
    v_position integer := 0;
begin
    if not v_has_free_part or (v_is_longer and not v_is_open) then
        return false;
    end if;
    -- Require the known strings and numbers to appear in the reviewed order. A set is sorted, so
    -- their relative order cannot change even there.
    for v_known in
        select element.value
        from jsonb_array_elements(p_reviewed) as element
        where jsonb_typeof(element.value) in ('string', 'number')
            and element.value #>> '{}' <> all (kl_internal.placeholders())
    loop
        v_position := array_position(v_planned, v_known, v_position + 1);
        if v_position is null then
            return false;
        end if;
    end loop;
    return count(distinct reviewed.no) = jsonb_array_length(v_required)
        and (v_is_open or count(distinct planned.no) = jsonb_array_length(p_after))
    from jsonb_array_elements(v_required) with ordinality as reviewed (value, no)
    cross join jsonb_array_elements(p_after) with ordinality as planned (value, no)
    where not exists (
        select from kl_internal.unreviewed_below(
            p_path, p_unbound, null, reviewed.value, null, planned.value, null
        )
    );
end;
$$;

-- The strings that stand for a value that the reviewer did not see. Inlined.
create or replace function kl_internal.placeholders()
returns text[]
language sql immutable
as $$
    select array[
        '(known after apply)', '(blocks known after apply)',
        '(sensitive value)', '(new sensitive value)'
    ];
$$;
