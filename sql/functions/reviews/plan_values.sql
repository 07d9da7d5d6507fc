-- The values of a plan, as a reviewer sees them. Each object passes through these steps:
--
-- 1. Mask it as for a policy (mask_plans.sql).
-- 2. Mask the attributes that may depend on a secret. Only the client has the configuration, so it
--    names the other parts in shown_before and shown_after. Null stands for all.
-- 3. Mask the old values that may come from a secret (old_values.sql).
-- 4. Label the masked values that change, and keep only the attributes that a reviewer needs.
-- 5. For an apply, compare the real values with the reviewed ones (unreviewed_values.sql).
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
    v_upstream text[];
    v_parts    text[];
    v_held     text[];
begin
    perform kl_internal.require_permission('state:read', p_any_slice => true);
    v_plan := kl_internal.whole_jsonb(p_plan::json);
    -- This checks the caller's permission for the state.
    v_masked := kl.mask_plans(jsonb_build_array(v_plan || '{"is_review": true}')::text);
    v_state_id := v_masked #>> '{0,state_id}';
    v_upstream := array(
        select string.value
        from kl_internal.strings_used_by(array[v_state_id]) as string
        union
        select string.value
        from kl_internal.sensitive_strings('', v_plan -> 'read_secrets', p_shortest => 1) as string
    );
    v_parts := array(
        select kl_internal.parts_of_secret(unnest(v_upstream))
        union
        -- A root in between may no longer have the output that passed a part on.
        select kl_internal.parts_of_secret(string.value)
        from kl_internal.strings_used_by(kl_internal.with_upstreams(v_state_id)) as string
        where string.is_secret
        except
        select unnest(v_upstream)
    );
    v_held := kl_internal.searchable(array(
        select unnest(array[string.value, kl_internal.from_base64(string.value)])
        from kl_internal.sensitive_strings('', jsonb_build_array(
            v_plan -> 'read_secrets', jsonb_path_query_array(v_plan, '$.upstream_outputs[*].value')
        ), p_shortest => 4) as string
        -- The fields of a JSON document count by themselves, without their names.
        where jsonb_typeof(kl_internal.decoded(to_jsonb(string.value))) = 'string'
    ));

    return (
        with objects as materialized (
            select
                clear.*,
                kl_internal.mask_kept(kl_internal.mask_other_parts(
                    kl_internal.mask_shifted(masked.before, clear.after, masked.after),
                    coalesce(clear.shown_before, 'true')
                ), clear.kept) as masked_before,
                kl_internal.mask_kept(kl_internal.mask_other_parts(
                    kl_internal.mask_shifted(masked.after, clear.before, masked.before),
                    coalesce(clear.shown_after, 'true')
                ), clear.kept) as masked_after
            from jsonb_to_recordset(v_plan -> 'objects') as clear (
                address text, deposed_key text, type text, actions text[], is_import boolean,
                before jsonb, after jsonb, shown_before jsonb, shown_after jsonb,
                had_upstream boolean, kept jsonb, reviewed jsonb
            )
            join jsonb_to_recordset(v_masked)
                as masked (address text, deposed_key text, before jsonb, after jsonb)
                on masked.address = clear.address
                and concat(masked.deposed_key) = concat(clear.deposed_key)
        ),
        shown as materialized (
            select
                object.*,
                kl_internal.mask_computed(object.before, case
                    when object.had_upstream then kl_internal.mask_old_values(
                        object.masked_before, object.masked_after, v_upstream, v_parts, v_held
                    )
                    else object.masked_before
                end, object.after) as old,
                kl_internal.label_masks(object.masked_after, object.before, object.after) as new
            from objects as object
        )
        select coalesce(json_agg(json_build_object(
            'values', json_build_object(
                'address', shown.address,
                'deposed', concat(shown.deposed_key),
                'before', shown.old - unchanged.names,
                'after', shown.new - unchanged.names
            ),
            'unreviewed', kl_internal.unreviewed_values(
                shown.type, shown.reviewed,
                -- Nothing of the old object carries over to a new one, and an import chooses an ID.
                case
                    when 'create' = any (shown.actions) then null
                    when shown.is_import then shown.before - 'id'
                    else shown.before
                end,
                shown.after, shown.new
            )
        ) order by shown.address, shown.deposed_key), '[]')::text
        from shown
        cross join lateral (
            select coalesce(array_agg(attribute.key), '{}')
            from jsonb_each(shown.before) as attribute
            where attribute.value = shown.after -> attribute.key
                and 'create' <> all (shown.actions)
                and not (shown.is_import and attribute.key = 'id')
        ) as unchanged (names)
    );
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
-- attribute, the values that are masked on the other side of the change.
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
    elsif coalesce(p_before, 'null') = 'null' then
        return '"(sensitive value)"';
    end if;
    return '"(new sensitive value)"';
end;
$$;
