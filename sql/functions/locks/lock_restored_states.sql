-- A restored state lacks the applies since its backup, so the next apply could create their objects
-- again. Every state of a restored database therefore gets a manual lock (lock_manually.sql).
--
-- The installer calls this in the transaction that makes the database writable, so no apply can get
-- in first. The function writes the table itself, because kl.lock_manually refuses the states of an
-- environment that another database has placed here.
create or replace function kl_internal.lock_restored_states()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_reason constant text := 'restored from a backup';
    v_state  record;
    v_info   json;
begin
    for v_state in
        select state.*, kl_internal.lock_reason(state.lock_info) as reason
        from kl_internal.states_to_lock() as state
    loop
        if v_state.lock_id is null then
            perform kl_internal.end_restored_locks(v_state.id, v_state.name);
            v_info := kl_internal.manual_lock_info(gen_random_uuid()::text, v_reason);
            insert into kl_internal.reservations (
                state_id, holder, slice, info, principal, writes, reads
            )
            values (
                v_state.id, v_info ->> 'ID', '', v_info, (kl_internal.caller()).principal,
                kl_internal.all_paths(), '{}'
            );
            perform kl_internal.record_event(
                v_state.id, 'lock', json_build_object('lock', v_info, 'slice', '')
            );
        elsif strpos(v_state.reason, v_reason) = 0 then
            -- Keep the manual lock of the backup, and tell its holder of the restore.
            update kl_internal.reservations as held
            set info = held.info::jsonb
                || jsonb_build_object('Info', v_state.reason || '; also ' || v_reason)
            where held.state_id = v_state.id and held.holder = v_state.lock_id;
        end if;
    end loop;
end;
$$;

-- End the locks and reservations that runs had at the time of the backup. Rejected clients would
-- see such a lock instead of the restore's, and kl unlock would release both.
create or replace function kl_internal.end_restored_locks(p_state_id uuid, p_state text)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.release_locks(p_state_id, p_state, held.slice, null, 'force_unlock')
    from kl_internal.reservations as held
    where held.state_id = p_state_id and held.slice is not null;
    update kl_internal.reservations as held
    set expires_at = '-infinity'
    where held.state_id = p_state_id;
    perform kl_internal.expire_reservations(p_state_id);
end;
$$;
