create or replace function kl.apply_has_saved(p_state text, p_apply_id uuid)
returns boolean
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place record := kl_internal.find_place(p_state, 'finish', p_any_slice => true);
    v_run   kl_internal.apply_runs%rowtype := kl_internal.find_run(p_apply_id);
    v_state kl_internal.states%rowtype;
    v_slice kl_internal.slices%rowtype;
begin
    select s.* into v_state
    from kl_internal.states as s
    where s.id = v_run.state_id and s.environment_id = v_place.environment_id
        and s.name = v_place.name;
    if not found or v_run.principal is distinct from (kl_internal.caller()).principal then
        raise exception using
            errcode = 'KL102', detail = json_build_object('apply_id', p_apply_id),
            message = format('apply run %s belongs to another client or state', p_apply_id);
    end if;

    -- For a run in the lane (execution mode) full-trunk-fallback, count any version written since
    -- the run began.
    -- That run has no slice of its own and takes Terraform's ordinary lock, which the server
    -- matches to the run only by the lock's Who field. If the match fails, the run's versions lack
    -- its ID, so a search by run_id would miss them.
    if v_run.lane is distinct from 'native-slice' then
        return v_state.version_no > v_run.from_no;
    end if;

    select c.* into v_slice
    from kl_internal.slices as c
    where c.state_id = v_state.id and c.name = v_run.slice;
    -- A save that changes only outputs may arrive without creating a version, because outputs are
    -- not locked and concurrent applies share them. Report a save in these two cases as well:
    -- - The slice lists outputs that its last save did not store (skipped or superseded), because
    --   another client had changed those outputs or their inputs.
    -- - The plan changes no resource, and the state has a newer version than the slice's base
    --   version. Another apply may already have stored the same output values.
    if v_slice.skipped || v_slice.superseded <> '{}'
        or (v_run.resources_planned = 0 and v_state.version_no > v_slice.base_no)
    then
        return true;
    end if;
    return exists (
        select
        from kl_internal.state_versions as v
        where v.state_id = v_state.id and v.version_no > v_run.from_no
            and v.run_id = v_run.id::text
    );
end;
$$;

comment on function kl.apply_has_saved(text, uuid) is
'Tell whether the server has received a state from the caller''s running kl apply.

Terraform treats any response with status 200 as a successful save, even one from a proxy, so
Terraform''s success does not prove that the state arrived. The result false proves that no save has
arrived. For a run without a slice of its own (the lane full-trunk-fallback), the result is true if
any client has written a version since the run began.
Raises: KL001, KL101, KL102, KL204, KL206, KL310.
Tags: private.';
