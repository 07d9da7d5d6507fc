-- Prepare the second policy check of a plan, which runs after the apply. It finds violations in
-- values that were unknown during the first check.
--
-- Each applied change in the setting kl.plan gets the stored values of the attributes that had an
-- unknown part. The others keep their planned values, because stored ones have more masks, and
-- would look changed.
--
-- A policy runs once without and once with the plan (run_policy.sql). The run without the plan
-- still sees the values from before the plan, so only this apply's violations are reported, even if
-- other states have changed meanwhile. An object that a failed apply did not create is left out.
create or replace function kl_internal.use_applied_values()
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Replan the queries on every call. The setting kl.local, which makes the views skip other
-- databases, is read at planning time, so a cached query plan would keep its old value.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_plan      constant jsonb := current_setting('kl.plan');
    v_state_ids constant uuid[] := array(
        select distinct planned.object ->> 'state_id'
        from jsonb_array_elements(v_plan) as planned (object)
        where planned.object ? 'is_applied'
    )::uuid[];
    v_addresses text[];
    v_applied   jsonb;
begin
    if v_state_ids = '{}' then
        return;
    end if;
    v_addresses := array(select planned.address from kl_internal.plan_objects as planned);
    with stored as materialized (
        select jsonb_object_agg(concat(object.state_id, object.address), object.attributes)
            as by_key
        from kl_internal.secured_resources as object
        where object.state_id = any (v_state_ids) and object.address = any (v_addresses)
            and object.deposed_key is null
    )
    select coalesce(jsonb_agg(planned.object || case
        when planned.object ? 'is_applied' then jsonb_build_object(
            'after', applied.attributes || ((planned.object -> 'after') - array(
                select split_part(path.text, '.', 1)
                from jsonb_array_elements_text(planned.object -> 'unknown_paths') as path (text)
            )),
            'unknown_paths', '[]'::jsonb
        )
        else '{}'
    end), '[]')
    into v_applied
    from jsonb_array_elements(v_plan) as planned (object)
    cross join lateral (
        select (select stored.by_key from stored)
            -> concat(planned.object ->> 'state_id', planned.object ->> 'address')
    ) as applied (attributes)
    where applied.attributes is not null or not planned.object ? 'is_applied';
    perform set_config('kl.plan', v_applied::text, true);
end;
$$;

-- Return the address ranges whose stored values a policy check of p_plan may show, or null if the
-- plan has not been applied. The result has only the addresses that the plan's slice may write, so
-- that a token for a slice cannot read other objects by naming them in a plan. Raises: KL002,
-- KL205.
create or replace function kl_internal.applied_paths(p_state_id uuid, p_plan jsonb)
returns kl_internal.paths
language sql stable strict
set search_path = pg_catalog, pg_temp
as $$
    select case when p_plan -> 'is_applied' = 'true' then
        (kl_internal.find_slice(p_state_id, coalesce(p_plan ->> 'slice', ''))).writes
    end;
$$;
