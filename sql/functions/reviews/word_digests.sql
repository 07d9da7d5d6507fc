-- A hidden word (masking/plain_value.sql) must not change what a review binds. So a review file has
-- a keyed digest of each string with hidden words. The apply looks these digests up among the
-- strings of its plan, puts the matching strings back into the reviewed values, and then compares
-- as if no word had been hidden.

-- The digests of the strings that differ between p_with_words and p_shown, a value before and after
-- plain_value. The result has the same nesting, as in {"env": {"0": {"value": DIGEST}}}, and also
-- descends into JSON-encoded strings. Null if no word is hidden.
create or replace function kl_internal.word_digests(p_key bytea, p_with_words jsonb, p_shown jsonb)
returns jsonb
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_shown      constant jsonb := kl_internal.decoded(p_shown);
    v_with_words constant jsonb := kl_internal.decoded(p_with_words);
begin
    if p_with_words = p_shown then
        return null;
    elsif jsonb_typeof(v_shown) = 'string' then
        return to_jsonb(kl_internal.word_digest(p_key, p_with_words));
    end if;
    return jsonb_object_agg(place.step, kl_internal.word_digests(
        p_key, v_with_words #> array[place.step], member.value
    ))
    from kl_internal.members(v_shown) with ordinality as member (key, value, no)
    cross join coalesce(member.key, (member.no - 1)::text) as place (step)
    where member.value <> v_with_words #> array[place.step];
end;
$$;

-- The hexadecimal HMAC of one value with hidden words.
create or replace function kl_internal.word_digest(p_key bytea, p_value jsonb)
returns text
language sql stable
as $$
    select encode(kl_internal.keyed_hash(p_key, 'word ' || p_value::text), 'hex');
$$;

-- Return p_reviewed, one object's values from a review file, with the strings that have hidden
-- words put back. p_planned has the plan's unmasked old and new values of that object.
create or replace function kl_internal.with_reviewed_words(
    p_key      bytea,
    p_reviewed jsonb,
    p_planned  jsonb
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_strings jsonb;
begin
    if coalesce(p_reviewed -> 'word_digests', '{}') = '{}' then
        return p_reviewed;
    end if;
    with recursive strings (value) as (
        select jsonb_path_query(p_planned, kl_internal.mixed_strings())
        union
        select jsonb_path_query(kl_internal.decoded(string.value), kl_internal.mixed_strings())
        from strings as string
    )
    select jsonb_object_agg(kl_internal.word_digest(p_key, string.value), string.value)
    into v_strings
    from strings as string;
    return kl_internal.restore_words(p_reviewed, p_reviewed -> 'word_digests', v_strings);
end;
$$;

-- The recursive step of with_reviewed_words. p_strings maps digests to the strings of the plan. If
-- the plan lacks a string, its masks become "(unmatched word)", which equals no planned value,
-- whereas "(sensitive value)" would match any.
create or replace function kl_internal.restore_words(
    p_shown   jsonb,
    p_digests jsonb,
    p_strings jsonb
)
returns jsonb
language plpgsql immutable
as $$
declare
    v_value  jsonb := kl_internal.decoded(p_shown);
    v_step   text;
    v_digest jsonb;
begin
    if jsonb_typeof(p_digests) = 'string' then
        return coalesce(p_strings -> (p_digests #>> '{}'), to_jsonb(
            regexp_replace(p_shown #>> '{}', '\((new )?sensitive value\)', '(unmatched word)', 'g')
        ));
    end if;
    for v_step, v_digest in select member.key, member.value from jsonb_each(p_digests) as member
    loop
        continue when v_value #> array[v_step] is null;
        v_value := jsonb_set(v_value, array[v_step], kl_internal.restore_words(
            v_value #> array[v_step], v_digest, p_strings
        ));
    end loop;
    return case jsonb_typeof(p_shown) when 'string' then to_jsonb(v_value::text) else v_value end;
end;
$$;

-- Return the result of unreviewed_values without the words that with_reviewed_words has put back.
create or replace function kl_internal.without_reviewed_words(p_differences jsonb)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(jsonb_agg(case
        when difference.value ? 'reviewed' then difference.value || jsonb_build_object(
            'reviewed', shown.reviewed,
            'planned', case  -- if both sides look the same, say that the word has changed
                when shown.reviewed = difference.value -> 'planned'
                    then replace(shown.reviewed::text, '(sensitive', '(new sensitive')::jsonb
                else difference.value -> 'planned'
            end
        )
        else difference.value
    end order by difference.no), '[]')
    from jsonb_array_elements(p_differences) with ordinality as difference (value, no)
    cross join lateral (
        select replace(
            kl_internal.plain_value(difference.value -> 'reviewed', '', p_is_review => true)::text,
            '(unmatched word)', '(sensitive value)'
        )::jsonb
    ) as shown (reviewed);
$$;
