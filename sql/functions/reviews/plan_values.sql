-- The values of a plan, as a reviewer sees them. Each object passes through these steps:
--
-- 1. Mask it as for a policy (mask_plans.sql).
-- 2. Mask the attributes that may depend on a secret. Only the client has the configuration, so it
--    names the other parts in shown_before and shown_after. Null stands for all.
-- 3. Mask the attributes that contain a known secret (traces.sql). An old value has no
--    configuration any more, so only this search can tell.
-- 4. Mask the old values that cannot be searched.
-- 5. Label the masked values that change, and keep only the attributes that a reviewer needs.
-- 6. For a review file, add digests of the masked values (value_digests.sql). For its apply,
--    compare the real values with the reviewed ones (unreviewed_values.sql).
--
-- mask_changes.sql has steps 2 to 5. A mask never frees a value, so it can be coarse.
-- An unknown value arrives as the string "(known after apply)".
create or replace function kl.plan_values(p_plan text)
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set jit = off
set enable_memoize = off  -- it would hash each document, and none repeats
as $$
declare
    v_plan      jsonb;
    v_masked    jsonb;
    v_state_id  uuid;
    v_variables jsonb;
    v_traces    record;
    v_key       bytea;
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

    v_variables := kl_internal.secret_variables(v_plan -> 'variables');
    v_traces := kl_internal.traces_of_plan(v_state_id, v_plan, v_masked, v_variables);
    if v_plan ->> 'review_id' <> '' then
        select decode(derived.key, 'hex') into v_key
        from kl.review_keys(
            v_plan ->> 'review_id', array[v_plan ->> 'state'], array[v_plan ->> 'slice']
        ) as derived;
    end if;

    return coalesce(json_agg(entry.value order by entry.address, entry.deposed_key), '[]')::text
    from (
        select
            change.object ->> 'address', change.object ->> 'deposed_key',
            kl_internal.review_change(change.object, change.old, change.new, v_key)
        from kl_internal.mask_changes(
            v_plan, v_masked, v_traces.strong, v_traces.read, v_traces.masked
        ) as change
        union all
        -- A client that sends no review_id expects only objects.
        select null, null, json_build_object('secrets', json_build_object(
            'variables', array(select jsonb_object_keys(v_variables)),
            'outputs', array(
                select distinct v_plan -> 'outputs' -> (found.no::integer - 1) ->> 'name'
                from kl_internal.find_traces(
                    array(
                        select output.entry -> 'value'
                        from jsonb_array_elements(v_plan -> 'outputs') as output (entry)
                    ),
                    v_traces.strong
                ) as found
            )
        ))
        where v_plan ->> 'review_id' is not null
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

-- One object of the result. p_old and p_new are from mask_changes. p_key is null without a review.
create or replace function kl_internal.review_change(
    p_object jsonb,
    p_old    jsonb,
    p_new    jsonb,
    p_key    bytea
)
returns json
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_before     constant jsonb := nullif(p_object -> 'before', 'null');
    v_after      constant jsonb := nullif(p_object -> 'after', 'null');
    v_key        constant bytea := kl_internal.keyed_hash(p_key, p_object ->> 'address');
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
    v_new        constant jsonb := kl_internal.label_masks(p_new, v_before, v_after) - v_unchanged;
    v_old        jsonb := p_old - v_unchanged;
    v_digests    jsonb := '{}';
    v_unreviewed jsonb := '[]';
begin
    -- An attribute that a replacement repeats must not look changed.
    select v_old || coalesce(jsonb_object_agg(attribute.key, attribute.value), '{}') into v_old
    from jsonb_each(v_new) as attribute
    where v_before -> attribute.key = v_after -> attribute.key;

    if p_object -> 'reviewed' <> 'null' then
        v_unreviewed := kl_internal.unreviewed_values(
            p_object ->> 'type', p_object -> 'reviewed', v_carried, v_after, p_new || v_new, v_key
        );
    elsif v_key is not null and v_after is not null and p_object -> 'actions' <> '["read"]' then
        v_digests := kl_internal.value_digests(v_key, v_old, v_new, v_before, v_after);
    end if;
    return json_build_object('unreviewed', v_unreviewed, 'values', v_digests || jsonb_build_object(
        'address', p_object ->> 'address', 'deposed', concat(p_object ->> 'deposed_key'),
        'before', v_old, 'after', v_new
    ));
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
    cross join cast('strict $.**.value ? (@.type() == "string")' as jsonpath) as names (query)
    where jsonb_path_query_array(stored.path, names.query) not in (
        select jsonb_path_query_array(planned.path, names.query)
        from jsonb_array_elements(p_planned) as planned (path)
    );
$$;
