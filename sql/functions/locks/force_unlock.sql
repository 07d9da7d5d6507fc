create or replace function kl.force_unlock(
    p_state   text,
    p_lock_id text default null,
    p_slice   text default ''
)
returns table (lock_id text, operation text, who text, acquired_at timestamptz)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    -- The ID tells the slice, so a token for that slice need not name it.
    v_granted  constant text := (
        kl_internal.find_place(p_state, 'state:write', p_slice, p_any_slice => p_slice = '')
    ).slice;
    v_state    kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, p_create => true, p_slice => coalesce(v_granted, p_slice)
    );
    v_slice    text := coalesce(
        (
            select held.slice
            from kl_internal.reservations as held
            where held.state_id = v_state.id and held.holder = p_lock_id and not held.waits
        ),
        p_slice
    );
    v_conflict kl_internal.conflict;
begin
    if v_slice <> '' then
        perform kl_internal.require_slice(v_state.id, v_slice);
    end if;
    -- The ID may name a lock of another slice than the one that the caller's token covers.
    perform kl_internal.find_place(p_state, 'state:write', v_slice);
    return query
    select held.holder, held.info ->> 'Operation', held.info ->> 'Who', held.created_at
    from kl_internal.reservations as held
    where held.state_id = v_state.id and held.slice = v_slice and not held.waits
        and (p_lock_id is null or held.holder = p_lock_id);
    -- If no lock matches, raise an error that names any other lock or run that blocks the state.
    -- Only a caller who may write the whole state gets these details.
    if not found and kl_internal.may('state:write', v_state.environment_id, v_state.name) then
        select conflict.* into v_conflict
        from kl_internal.find_conflicts(
            v_state.id, p_holder => '', p_writes => kl_internal.all_paths(), p_reads => '{}',
            p_slice => ''
        ) as conflict
        where not conflict.waits
        limit 1;
        if not found then
            perform kl.state_id(p_state);  -- raises an error if the state does not exist
        elsif v_conflict.slice is null then
            raise exception using
                errcode = 'KL303',
                message = format(
                    'there is no Terraform lock, but %s; that reservation ends with its run',
                    kl_internal.describe_conflict(v_conflict)
                ),
                detail = json_build_object('lock', kl_internal.conflict_info(v_conflict, p_slice));
        else
            raise exception using
                errcode = 'KL304', detail = json_build_object('lock_id', v_conflict.holder),
                message = format(
                    '%s: %s; to release that lock, run: kl unlock %s %s',
                    coalesce(
                        'lock ' || p_lock_id || ' is not active',
                        'another part of the state is locked'
                    ),
                    kl_internal.describe_conflict(v_conflict), kl_internal.shell_word(p_state),
                    kl_internal.shell_word(v_conflict.holder)
                );
        end if;
    elsif not found and exists (
        select from kl_internal.reservations as held
        where held.state_id = v_state.id and held.slice = v_slice and not held.waits
    ) then
        perform kl_internal.raise_lock_mismatch(v_state.id, v_slice, p_lock_id);
    end if;
    perform kl_internal.release_locks(
        v_state.id, p_state, v_slice, p_lock_id,
        case when p_lock_id is null then 'force_unlock' else 'unlock' end
    );
    perform kl_internal.forget_unwritten(v_state);
end;
$$;

comment on function kl.force_unlock(text, text, text) is
'Force-release the lock that Terraform holds on a state or a slice.

Returns the released locks. p_lock_id: release only this lock, on any slice. This does not release
reservations made with kl.acquire_reservations, which end with their run.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL205, KL206, KL303, KL304.
Tags: public.';
