-- The values of a plan, as a reviewer sees them. Each object passes through these steps:
--
-- 1. Mask it as for a policy (mask_plans.sql).
-- 2. Mask the attributes that may depend on a secret. Only the client has the configuration, so it
--    names the other parts in shown_before and shown_after. Null stands for all.
-- 3. Mask the old values that may come from a secret (old_values.sql).
-- 4. Label the masked values that change.
-- 5. Mask the checksums and copies of secrets (sensitive_parts.sql).
-- 6. Keep only the attributes that a reviewer needs.
-- 7. For an apply, compare the real values with the reviewed ones (unreviewed_values.sql).
--
-- An unknown value arrives as the string "(known after apply)".
create or replace function kl.plan_values(p_plan text)
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set jit = off
set enable_memoize = off  -- it would hash each document, and none repeats
as $$
declare
    v_plan     jsonb;
    v_masked   jsonb;
    v_state_id uuid;
    v_secrets  record;
    v_found    text[];  -- null if there are no secrets to search for
    v_parts    text[];
begin
    perform kl_internal.require_permission('state:read', p_any_slice => true);
    v_plan := kl_internal.whole_jsonb(p_plan::json);
    -- This checks the caller's permission for the state.
    v_masked := kl.mask_plans(jsonb_build_array(v_plan || '{"is_review": true}')::text);
    select state.id into v_state_id
    from kl_internal.find_place(v_plan ->> 'state', 'state:read', v_plan ->> 'slice') as place
    join kl_internal.states as state
        on state.environment_id = place.environment_id and state.name = place.name
    where state.deleted_at is null;
    v_secrets := kl_internal.secrets_to_search(v_state_id, v_plan);
    if v_secrets.strings || v_secrets.held <> '{}' then
        -- Few secrets are anywhere in a plan, and only those are worth a search of each object.
        v_found := array(
            select kl_internal.traces_in(kl_internal.unwrapped(v_masked), v_secrets.strings)
        );
        v_secrets.credentials := array(
            select unnest(v_secrets.credentials) intersect select unnest(v_found)
        );
    end if;
    v_parts := kl_internal.sensitive_parts_of_plan(v_state_id, v_plan, v_masked);

    return coalesce(json_agg(entry.value order by entry.address, entry.deposed_key), '[]')::text
    from (
        select
            change.object ->> 'address', change.object ->> 'deposed_key',
            kl_internal.review_change(change.object, sides.shown_old, sides.shown_new, v_parts)
        from kl_internal.masked_changes(v_plan, v_masked) as change
        cross join kl_internal.mask_change(
            change.object, change.old, change.new, v_found, v_secrets.credentials, v_secrets.held
        ) as sides
        union all
        -- For the previews that read these outputs. An older client expects only objects.
        select null, null, json_build_object('output_parts', kl_internal.parts_present(
            jsonb_path_query_array(v_plan, '$.outputs[*].value'), v_parts
        ))
        where jsonb_typeof(v_plan -> 'previewed_parts') = 'array'
    ) as entry (address, deposed_key, value);
exception
    when data_exception or program_limit_exceeded then  -- PostgreSQL would log the value
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = format('a plan is malformed or nested too deeply (SQLSTATE %s)', sqlstate);
end;
$$;

comment on function kl.plan_values(text) is
'Return the masked values of a plan, and their differences from a review, as JSON. For servers.

Nothing is stored. Raises: KL001, KL101, KL102, KL206, KL310.';

-- Each object of a plan, with its values from kl.mask_plans. Inlined.
create or replace function kl_internal.masked_changes(p_plan jsonb, p_masked jsonb)
returns table (object jsonb, old jsonb, new jsonb)
language sql stable
as $$
    select clear.value, masked.before, masked.after
    from jsonb_array_elements(p_plan -> 'objects') as clear
    join jsonb_to_recordset(p_masked)
        as masked (address text, deposed_key text, before jsonb, after jsonb)
        on masked.address = clear.value ->> 'address'
        and concat(masked.deposed_key) = concat(clear.value ->> 'deposed_key');
$$;

-- Steps 1 to 4 for one object. p_old and p_new are masked as for a policy. The last three arguments
-- come from secrets_to_search, and p_strings is null if that has found nothing.
create or replace function kl_internal.mask_change(
    p_object      jsonb,
    p_old         jsonb,
    p_new         jsonb,
    p_strings     text[],
    p_credentials text[],
    p_held        text[],
    out shown_old jsonb,
    out shown_new jsonb
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_before     constant jsonb := nullif(p_object -> 'before', 'null');
    v_after      constant jsonb := nullif(p_object -> 'after', 'null');
    v_is_exposed constant boolean := p_object @> '{"had_upstream": true}' and p_strings is not null;
begin
    shown_old := kl_internal.mask_other_parts(
        kl_internal.mask_shifted(p_old, v_after, p_new),
        coalesce(nullif(p_object -> 'shown_before', 'null'), 'true')
    );
    shown_new := kl_internal.mask_other_parts(
        kl_internal.mask_shifted(p_new, v_before, p_old),
        coalesce(nullif(p_object -> 'shown_after', 'null'), 'true')
    );
    if p_strings is not null or p_object -> 'shown_before' = '{}' then
        shown_old := kl_internal.mask_kept(shown_old, p_object -> 'kept');
        shown_new := kl_internal.mask_kept(shown_new, p_object -> 'kept');
    end if;

    -- A new value may copy an old one of another object. But a mask leaves it unbound, so only a
    -- credential that it cannot have by chance counts.
    shown_new := kl_internal.mask_found(shown_new, null, array(
        select credential.text
        from unnest(p_credentials) as credential (text)
        where kl_internal.looks_random(credential.text)
    ));
    shown_old := case
        when v_is_exposed then kl_internal.mask_found(shown_old, shown_new, p_strings, p_held)
        else kl_internal.mask_found(shown_old, shown_new, p_credentials)
    end;
    shown_old := kl_internal.mask_computed(v_before, shown_old, v_after);
    if v_is_exposed then  -- last, because a secret with a gap leaves no trace
        shown_old := kl_internal.mask_digests(shown_old, shown_new);
    end if;

    -- An attribute that stays the same must not look changed.
    select shown_old || coalesce(jsonb_object_agg(attribute.key, attribute.value), '{}')
    into shown_old
    from jsonb_each(shown_new) as attribute
    where v_before -> attribute.key = v_after -> attribute.key;
    shown_new := kl_internal.label_masks(shown_new, v_before, v_after);
end;
$$;

-- Steps 5 to 7 for one object. p_old and p_new are from mask_change.
create or replace function kl_internal.review_change(
    p_object jsonb,
    p_old    jsonb,
    p_new    jsonb,
    p_parts  text[]
)
returns json
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_before     constant jsonb := nullif(p_object -> 'before', 'null');
    v_after      constant jsonb := nullif(p_object -> 'after', 'null');
    v_parts      constant text[] :=
        kl_internal.parts_present(jsonb_build_array(v_before, v_after), p_parts);
    -- Nothing of the old object carries over to a new one, and an import chooses an ID.
    v_carried    constant jsonb := case
        when p_object -> 'actions' ? 'create' then null
        when p_object @> '{"is_import": true}' then v_before - 'id'
        else v_before
    end;
    v_unchanged  constant text[] := array(
        select attribute.key
        from jsonb_each(v_carried) as attribute
        where attribute.value = v_after -> attribute.key
    );
    v_free       text[];
    v_unreviewed jsonb := '[]';
begin
    if p_object -> 'reviewed' <> 'null' then
        -- A part that the review has shown is bound.
        v_free := array(
            select part.text
            from unnest(v_parts) as part (text)
            where part.text not in (
                select unnest(kl_internal.parts_present(p_object #> '{reviewed,after}', v_parts))
            )
        );
        v_unreviewed := kl_internal.unreviewed_values(
            p_object ->> 'type',
            kl_internal.mask_parts(p_object -> 'reviewed', v_free),
            kl_internal.mask_parts(v_carried, v_free),
            kl_internal.mask_parts(v_after, v_free),
            kl_internal.mask_parts(p_new, v_free)
        );
        v_unreviewed := kl_internal.without_added_defaults(v_unreviewed, p_object);
    end if;
    return json_build_object(
        'values', json_build_object(
            'address', p_object ->> 'address',
            'deposed', concat(p_object ->> 'deposed_key'),
            'before', kl_internal.mask_parts(p_old - v_unchanged, v_parts),
            'after', kl_internal.mask_new_parts(p_new - v_unchanged, p_old, v_parts)
        ),
        'unreviewed', v_unreviewed
    );
end;
$$;

-- Step 1. The stored marks that the plan does not repeat, if list indexes are ignored.
create or replace function kl_internal.other_marks(p_stored jsonb, p_planned jsonb)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(jsonb_agg(stored.path), '[]')
    from jsonb_array_elements(p_stored) as stored (path)
    where kl_internal.keys_of_mark(stored.path) not in (
        select kl_internal.keys_of_mark(planned.path)
        from jsonb_array_elements(p_planned) as planned (path)
    );
$$;

-- The attribute names and map keys in a sensitive path.
create or replace function kl_internal.keys_of_mark(p_path jsonb)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_path_query_array(p_path, 'strict $.**.value ? (@.type() == "string")');
$$;

-- Step 1. A mark does not follow its element to another position in a list. So mask, in each
-- attribute, the values that are masked on the other side of the change. A name does follow its
-- value, and a mask for the password "postgres" would leave the image beside it unbound.
create or replace function kl_internal.mask_shifted(
    p_masked       jsonb,
    p_other        jsonb,
    p_other_masked jsonb
)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_object_agg(attribute.key, case
        when p_other -> attribute.key <> p_other_masked -> attribute.key
        then kl_internal.mask_copies(attribute.value, array(
            select kl_internal.hidden_values(
                p_other -> attribute.key, p_other_masked -> attribute.key
            )
            except all
            select named.value
            from kl_internal.hidden_values(
                p_other -> attribute.key, kl_internal.mask_named(p_other -> attribute.key, '', '')
            ) as named (value)
            where kl_internal.is_like_name(named.value #>> '{}')
        ))
        else attribute.value
    end)
    from jsonb_each(p_masked) as attribute;
$$;

-- Step 2. p_shown is true for a whole value, or names some fields, as in {"spec": {"image": true}}.
create or replace function kl_internal.mask_other_parts(p_value jsonb, p_shown jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_value is null or p_shown = 'true' or p_value in ('null', '[]', '{}', '""') then
        return p_value;
    elsif p_shown is not null and jsonb_typeof(p_value) = 'object' then
        return jsonb_object_agg(
            field.key, kl_internal.mask_other_parts(field.value, p_shown -> field.key)
        )
        from jsonb_each(p_value) as field;
    elsif p_shown is not null and jsonb_typeof(p_value) = 'array' then
        return jsonb_agg(kl_internal.mask_other_parts(element.value, p_shown) order by element.no)
        from jsonb_array_elements(p_value) with ordinality as element (value, no);
    end if;
    return '"(sensitive value)"';
end;
$$;

-- Step 4. Two masks look alike, so the new one says if the value behind it changes.
create or replace function kl_internal.label_masks(p_shown jsonb, p_before jsonb, p_after jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_shown is null or p_shown = p_after or p_before = p_after then
        return p_shown;
    elsif p_after in ('"(known after apply)"', '"(blocks known after apply)"') then
        return p_after;
    elsif jsonb_typeof(p_shown) = 'object' then
        return jsonb_object_agg(field.key, kl_internal.label_masks(
            field.value, p_before -> field.key, p_after -> field.key
        ))
        from jsonb_each(p_shown) as field;
    elsif jsonb_typeof(p_shown) = 'array' then
        return jsonb_agg(
            case  -- an element that has only moved is unchanged
                when p_after -> element.no in (
                    select old.value from kl_internal.members(p_before) as old
                ) then p_shown -> element.no
                else kl_internal.label_masks(
                    p_shown -> element.no, p_before -> element.no, p_after -> element.no
                )
            end
            order by element.no
        )
        from generate_series(0, jsonb_array_length(p_shown) - 1) as element (no);
    elsif kl_internal.decoded(p_shown) <> p_shown then  -- JSON with masked fields
        return to_jsonb(kl_internal.label_masks(
            kl_internal.decoded(p_shown), kl_internal.decoded(p_before),
            kl_internal.decoded(p_after)
        )::text);
    elsif coalesce(p_before, 'null') = 'null' then
        return '"(sensitive value)"';
    end if;
    return '"(new sensitive value)"';
end;
$$;
