-- The rule: a run of the state engine protocol (the API for reserving and committing single
-- resources) reserves addresses for a limited time, its lease. This file converts the addresses to
-- paths, their indexed form, and reserve.sql grants or rejects the request. A further request adds
-- to the run's reservation.
--
-- Example: [{"address_glob": "module.db", "mode": "write"}] keeps other clients from reserving or
-- writing anything in module.db for 15 minutes, unless the run renews, releases or ends before
-- that.

create or replace function kl.acquire_reservations(
    p_state         text,
    p_apply_id      uuid,
    p_want          json,
    p_holder        text default null,
    p_lease_seconds numeric default 900,
    p_queue         boolean default false,
    p_slice         text default ''
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_lease     interval := kl_internal.read_lease(p_lease_seconds);
    v_want      record := kl_internal.read_scopes(p_want);
    v_run       kl_internal.apply_runs%rowtype :=
        kl_internal.open_run(p_apply_id, p_state, p_holder, p_slice);
    v_conflicts kl_internal.conflict[];
begin
    perform kl_internal.require_inside_slice(v_run, v_want.writes);
    v_conflicts := array(
        select conflict
        from kl_internal.reserve(
            v_run.state_id, v_run.id::text,
            p_writes => kl_internal.covered_paths(v_run.state_id, v_want.writes),
            p_reads => kl_internal.covered_paths(v_run.state_id, v_want.reads)
                + kl_internal.shared_paths(v_want.writes || v_want.reads),
            p_info => kl_internal.run_info(v_run, p_holder),
            p_lease => v_lease,
            p_patience => case when p_queue then interval '2 s' else interval '0 s' end
        ) as conflict
    );
    if cardinality(v_conflicts) > 0 then
        -- Delete the run if it holds no reservation and is implicit: created by a request such as
        -- this one, without kl.begin_apply_run. The client may never retry or end the run.
        delete from kl_internal.apply_runs as run
        where run.state_id = v_run.state_id and run.id = v_run.id
            and kl_internal.is_idle_implicit(run);
        -- Return the error: raising an exception would roll back the queue position.
        return json_build_object(
            'error', 'reservation_conflict',
            'message', 'the scope is reserved: ' || kl_internal.describe_conflict(v_conflicts[1]),
            'conflicts', kl_internal.list_conflicts(v_conflicts[:100])
        );
    end if;
    return (
        select kl_internal.describe_lease(held.expires_at, p_want)
        from kl_internal.reservations as held
        where held.state_id = v_run.state_id and held.holder = v_run.id::text
    );
end;
$$;

comment on function kl.acquire_reservations(text, uuid, json, text, numeric, boolean, text) is
'Reserve addresses of a state for an apply run: all of them, or none.

p_want: [{"address_glob": "module.db", "mode": "write"}]; "*" is the whole state. An address may
have one writer or several readers. Returns {"ok": true, "expires_at"}, or {"error":
"reservation_conflict", "conflicts"}. p_queue: if rejected, keep the queue position for two seconds;
retry within that time. A run that already has a reservation is not queued.
p_apply_id: the ID of a run, or a new UUID.
p_slice: limit the run to this permanent slice, in later calls too. It can then reserve only the
addresses of that slice for writing, and cannot change the outputs of other slices.
Locks: state row. Raises: KL001, KL004, KL101, KL102, KL201, KL205, KL206, KL306, KL308.
Tags: public, repeatable.';

-- Return the response to a granted or renewed reservation.
create or replace function kl_internal.describe_lease(p_expires_at timestamptz, p_scopes json)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select json_build_object('ok', true, 'expires_at', lease.expires_at, 'reservations', array(
        select json_build_object(
            'address_glob', scope.address_glob, 'mode', scope.mode, 'expires_at', lease.expires_at
        )
        from json_to_recordset(p_scopes) as scope (address_glob text, mode text)
    ))
    from kl_internal.wire_time(p_expires_at) as lease (expires_at);
$$;

create or replace function kl_internal.read_lease(p_seconds numeric)
returns interval
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_seconds > 0 and p_seconds <= 86400 then
        return p_seconds * interval '1 s';
    end if;
    raise exception using
        errcode = 'KL001', message = 'invalid lease_seconds: a lease lasts up to 86400 seconds',
        detail = json_build_object('pointer', '/lease_seconds');
end;
$$;

-- The addresses that a request wants to write and to read. "*", the whole state, is returned as the
-- empty string. Raises: KL001, KL004.
create or replace function kl_internal.read_scopes(p_want json, out writes text[], out reads text[])
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_addresses text[];
    v_wrong     bigint;
begin
    perform kl_internal.limit_addresses(json_array_length(p_want), '/want');
    select
        array_agg(parsed.address),
        coalesce(array_agg(parsed.address) filter (where wanted.mode = 'write'), '{}'),
        coalesce(array_agg(parsed.address) filter (where wanted.mode = 'read'), '{}'),
        min(wanted.no) filter (where (wanted.mode in ('read', 'write')) is not true)
    into v_addresses, writes, reads, v_wrong
    from rows from (json_to_recordset(p_want) as (address_glob text, mode text))
        with ordinality as wanted (address_glob, mode, no)
    cross join lateral (
        select case wanted.address_glob
            when '*' then ''
            -- module.m.* means the same as module.m.
            else regexp_replace(wanted.address_glob, '^(module\..*)\.\*$', '\1')
        end
    ) as parsed (address);
    if v_wrong is not null then
        raise exception using
            errcode = 'KL001', message = 'invalid mode: use "read" or "write"',
            detail = json_build_object('pointer', format('/want/%s/mode', v_wrong - 1));
    end if;
    -- Validate the addresses. The empty string (the whole state) would fail, so substitute a valid
    -- address for it. Removing it would shift the array index that an error reports.
    perform kl_internal.require_addresses(
        array_replace(v_addresses, '', 'module.all'), '/want/%s/address_glob'
    );
end;
$$;
