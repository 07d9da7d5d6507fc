-- The "native lock" makes a state appear locked to Terraform while another kind of client changes
-- it. That client uses the state engine protocol, Kilolock's API for reserving and committing
-- single resources, and each of its applies is a run.
--
-- The lock has no row of its own: it is stored in the run's row of the table reservations.
--
-- - If the run has reserved an address for writing, Terraform already cannot lock the whole state.
--   Taking the native lock then only sets the message that Terraform's users see.
-- - If the run has no write reservation, it first reserves a placeholder address for writing. The
--   placeholder conflicts with a lock of the whole state, but not with any resource's reservation.
--
-- Example: a run has reserved the resource web, and takes the native lock. terraform apply fails,
-- and shows p_holder and p_scope_summary. Another run can still reserve db, and take a native lock.

create or replace function kl.acquire_native_lock(
    p_state         text,
    p_apply_id      uuid,
    p_holder        text default null,
    p_scope_summary text[] default '{}',
    p_slice         text default ''
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run       kl_internal.apply_runs%rowtype :=
        kl_internal.open_run(p_apply_id, p_state, p_holder, p_slice);
    v_held      kl_internal.reservations%rowtype;
    v_conflicts kl_internal.conflict[];
begin
    select held.* into v_held
    from kl_internal.reservations as held
    where held.state_id = v_run.state_id and held.holder = v_run.id::text and not held.waits;
    if not found or v_held.writes = '{}' then
        v_conflicts := array(
            select conflict
            from kl_internal.reserve(
                v_run.state_id, v_run.id::text,
                p_writes => kl_internal.native_lock_path(v_run.id),
                p_reads => '{}',
                p_info => kl_internal.run_info(v_run, p_holder),
                -- 0 s leaves an existing lease unchanged, because reserve keeps the later expiry.
                p_lease => case when v_held.holder is null then interval '900 s' else '0 s' end
            ) as conflict
        );
        if cardinality(v_conflicts) > 0 then
            perform kl_internal.raise_conflict(v_conflicts);
        end if;
    end if;
    update kl_internal.reservations as held
    set info = kl_internal.run_info(
        v_run, coalesce(p_holder, held.info ->> 'Who'),
        coalesce(array_to_string(p_scope_summary, ', '), '')
    )
    where held.state_id = v_run.state_id and held.holder = v_run.id::text;
    return json_build_object('ok', true, 'lock_id', 'state-engine-' || v_run.id);
end;
$$;

comment on function kl.acquire_native_lock(text, uuid, text, text[], text) is
'Show a state as locked to Terraform during an apply run, with a message for its users.

Write reservations already block Terraform. A run that has none reserves a placeholder address.
p_holder, p_scope_summary: the texts for the fields Who and Info of Terraform''s lock error.
p_slice: limit the run to this permanent slice; see kl.acquire_reservations.
Returns {"ok": true, "lock_id"}.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL205, KL206, KL301, KL303, KL306, KL308.
Tags: public, repeatable.';

create or replace function kl.release_native_lock(
    p_apply_id uuid default null,
    p_lock_id  text default null
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_apply_id uuid := coalesce(
        p_apply_id, substring(p_lock_id from '^state-engine-([0-9a-f-]{36})$')::uuid
    );
    v_run      kl_internal.apply_runs%rowtype;
    v_lock_id  text := 'state-engine-' || v_apply_id;
begin
    if v_apply_id is null then
        raise exception using
            errcode = 'KL001', message = 'apply_id or lock_id is needed',
            detail = json_build_object('pointer', '/apply_id');
    end if;
    v_run := kl_internal.lock_run(v_apply_id);
    update kl_internal.reservations as held
    -- Remove the lock's message and its placeholder address. A reservation of the whole state stays
    -- whole.
    set info = kl_internal.run_info(v_run, held.info ->> 'Who'),
        writes = case
            when held.writes = kl_internal.all_paths() then held.writes
            else held.writes - kl_internal.native_lock_path(v_run.id)
        end
    where held.state_id = v_run.state_id and held.holder = v_run.id::text
        and held.info ->> 'ID' = v_lock_id;
    if not found then
        return json_build_object('ok', true, 'lock_id', null);
    end if;
    delete from kl_internal.reservations as held
    where held.state_id = v_run.state_id and held.holder = v_run.id::text
        and held.writes + held.reads = '{}';
    perform kl_internal.end_implicit_run(v_run);
    return json_build_object('ok', true, 'lock_id', v_lock_id);
end;
$$;

comment on function kl.release_native_lock(uuid, text) is
'Release the lock taken by kl.acquire_native_lock.

The state stays locked as long as the run has write reservations. Returns {"ok": true, "lock_id"},
where lock_id is null if the run had no native lock.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL204.
Tags: public.';

-- The placeholder that a native lock reserves. No resource has this address, so it conflicts only
-- with locks that also cover addresses not in the state, such as a lock of the whole state.
create or replace function kl_internal.native_lock_path(p_apply_id uuid)
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.paths_below(array['terraform_lock.' || p_apply_id]);
$$;

-- Return the LockInfo (Terraform's JSON description of a lock) that other clients see for a run.
-- Its field ID is the run's ID. Only acquire_native_lock passes p_summary, the text of the field
-- Info. The ID then gets the prefix "state-engine-", by which release_native_lock recognizes the
-- lock.
create or replace function kl_internal.run_info(
    p_run     kl_internal.apply_runs,
    p_holder  text,
    p_summary text default null
)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.lock_info(
        json_build_object(
            'Operation', 'state engine write', 'Who', coalesce(p_holder, p_run.actor),
            'Info', p_summary
        ),
        case when p_summary is null then '' else 'state-engine-' end || p_run.id
    );
$$;
