-- How a review binds values. Each new value must be the one that the apply plans: a shown one by
-- itself, and a masked one by its digest (value_digests.sql). These stay free:
--
-- - Unknown values, whose inputs the client binds, and the unbound attributes of .kl.toml.
-- - Values that the apply leaves as they are. The cloud may have changed them, as with
--   ignore_changes, or an earlier attempt has applied them, and the provider has normalized them.
--   But a value is not free to stay at the old one that the review showed it leaving.
--
-- The comparison uses the real planned values, and reports the masked ones.

-- The differences of one object: [{"path": "tags.Team", "reviewed": ..., "planned": ...}], or
-- [{"path": "password", "is_masked": true}] for another digest. p_reviewed has the review's values
-- of the object, and the list unbound. Files before version 4 have no digests.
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
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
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
        if p_reviewed -> 'old_digests' ? v_name then
            if p_reviewed -> 'old_digests' ->> v_name
                = kl_internal.digest_of_masked(p_key, v_name, null, p_before -> v_name)
            then
                v_old := coalesce(p_before -> v_name, v_old);
            elsif v_planned = p_before -> v_name then
                continue;
            end if;
        end if;
        -- The same for a shown old value, or a new object that an earlier attempt has created.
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

-- The entries that apply to a type, without that type. A tag or a label includes its copies.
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

-- The differences at and below a path, which has no list indexes. SQL null is an absent key.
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
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_empty      constant jsonb[] := array['null', '""', '[]', '{}'];  -- providers mix these
    v_kind       constant text := jsonb_typeof(p_reviewed);
    v_is_kept    constant boolean := p_after = p_before;
    v_may_be_old constant boolean := p_before = p_reviewed_old
        or strpos(p_reviewed_old::text, '(sensitive value)') > 0;
    -- Many providers store an unset argument as false or 0.
    v_must_leave constant boolean := v_may_be_old
        and (p_reviewed is distinct from 'null' or p_before not in ('false', '0'));
    -- The differences between their parts. It stays null if the two values have different shapes.
    v_inner      jsonb[];
begin
    if p_after = p_reviewed
        or p_reviewed #>> '{}' = any (kl_internal.placeholders())
        or p_path = any (p_unbound)
        or (p_after = any (v_empty) and p_reviewed = any (v_empty))
        or (v_is_kept and v_must_leave is not true)
        -- A preview's unknown output has no type, so it converts no other element of its map.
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
    then  -- two JSON documents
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
    then  -- its unknown values have turned out to be unchanged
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

    -- A path into a masked value would show that value's keys.
    if v_inner = '{}' or (v_inner is not null and jsonb_typeof(p_shown) = v_kind) then
        return query select unnest(v_inner);
    else
        -- It may have a secret that only the review has recognized.
        if p_shown <> 'null' and p_reviewed::text ~ 'sensitive (value|part)\)' then
            p_shown := '"(sensitive value)"';
        end if;
        return next jsonb_build_object('path', p_path, 'reviewed', p_reviewed, 'planned', p_shown);
    end if;
end;
$$;

-- If a set has an unknown value, a provider plans all its blocks as they are written: with "tcp"
-- for the stored protocol "6", and without their defaults. Those fields count as unknown, too.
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

-- A plan does not tell a list from a set, whose order follows its values. So if an array has a free
-- part, its elements may change places, or turn out to be equal. Each still needs a counterpart,
-- unless the review showed that there may be any number of further blocks.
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
    -- The known strings and numbers keep their order even in a set, which is sorted.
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
