-- The rule: a path (an address in its indexed form) can have one writer or several readers, and a
-- request gets all of its paths or none. A rejected request keeps a place in the queue for a while,
-- and later requests that conflict with it are rejected too, so that small writers cannot starve a
-- large one. No call waits for a reservation: the client retries.
--
-- A request comes from Terraform, or from a run of the state engine protocol, Kilolock's API for
-- reserving and committing single resources. The rule has these exceptions:
--
-- - A run that only reads does not block Terraform.
-- - A rejected run is queued only if it passed p_queue to kl.acquire_reservations, and holds no
--   reservation yet.
-- - A queued Terraform lock does not block other requests of the same user, or a request that
--   covers all of the queued paths.
-- - A request that waits only for a turn (see below) does not block requests for its paths.
--
-- Example, in the order of the requests:
--
--     holder  writes  reads  result
--     first   web     vpc    granted
--     second  db      vpc    granted: both only read vpc
--     third   vpc            rejected, and queued
--     fourth  dns     vpc    rejected while third is in the queue
--
-- The table reservations has one row for each holder, with its paths as sets of ranges
-- (covered_paths.sql). waits is true for a place in the queue. There are two kinds of holder:
--
--     holder                    slice                          ends
--     a Terraform lock          a name, or '' for the state    on its release (lock_state.sql)
--     a run of the protocol     null                           on its release, or when it expires
--
-- A slice is a part of a state that Terraform uses as a separate state.
--
-- The lock of a scoped apply can also have turns (turns.sql), which conflict only with other turns.
--
-- Concurrent requests always see each other, because each first locks the state's row.

-- Reserve paths for a holder, all or none. Returns the conflicts, so no rows means success.
-- p_holder: the ID of the lock or run. p_info: the JSON description of the lock that others see.
-- p_slice: the slice that Terraform locks, '' for the whole state, or null for a run.
-- p_lease: how long the reservation lasts; null if it never expires.
-- p_patience: how long a rejected request keeps its queue position ahead of later requests.
-- The caller holds the row lock of the state.
create or replace function kl_internal.reserve(
    p_state_id uuid,
    p_holder   text,
    p_writes   kl_internal.paths,
    p_reads    kl_internal.paths,
    p_info     json,
    p_slice    text default null,
    p_lease    interval default null,
    p_patience interval default '30 s',
    p_turns    kl_internal.paths default '{}'
)
returns setof kl_internal.conflict
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_conflicts kl_internal.conflict[];
    v_waits     boolean;
begin
    perform kl_internal.require_release();
    perform kl_internal.expire_reservations(p_state_id);
    -- Reject an ID that already holds a different lock of this state, such as that of another
    -- slice. A holder never conflicts with itself, so the two locks would not exclude each other.
    if exists (
        select
        from kl_internal.reservations as own
        where own.state_id = p_state_id and own.holder = p_holder and not own.waits
            and own.slice is distinct from p_slice
    ) then
        raise exception using
            errcode = 'KL001', detail = json_build_object('lock_id', p_holder),
            message = format('ID %s belongs to another lock of this state; use a new ID', p_holder);
    end if;
    v_conflicts := array(
        select conflict
        from kl_internal.find_conflicts(
            p_state_id, p_holder, p_writes, p_reads, p_slice, p_info ->> 'Who', p_turns
        ) as conflict
    );
    return query select conflict.* from unnest(v_conflicts) as conflict;
    v_waits := found;

    -- Store the reservation, or the place in the queue. A retry replaces the holder's queued
    -- request, and keeps its created_at. A granted request adds to the paths that the holder
    -- already has.
    insert into kl_internal.reservations as own (
        state_id, holder, slice, info, principal, writes, reads, turns, waits, waits_for_turn,
        expires_at, person
    )
    values (
        p_state_id, p_holder, p_slice, p_info, (kl_internal.caller()).principal, p_writes, p_reads,
        p_turns, v_waits, (v_conflicts[1]).mode is not distinct from 'turn',  -- turns come last
        clock_timestamp() + case when v_waits then p_patience else p_lease end,
        kl_internal.shown_person((kl_internal.caller()).identity)
    )
    on conflict (state_id, holder) do update
    set writes = case when own.waits then excluded.writes else own.writes + excluded.writes end,
        reads = case when own.waits then excluded.reads else own.reads + excluded.reads end,
        turns = case when own.waits then excluded.turns else own.turns + excluded.turns end,
        waits = excluded.waits, waits_for_turn = excluded.waits_for_turn,
        slice = excluded.slice, principal = excluded.principal, person = excluded.person,
        expires_at = greatest(excluded.expires_at, case when not own.waits then own.expires_at end)
    where own.waits or not excluded.waits;  -- a rejected request leaves the active lock alone
end;
$$;

-- The ranges of other holders that block a request: active ones first, then those in the queue.
-- Turns come last. They have the mode "turn", and the first part of their path as the address.
-- p_slice: null unless the request comes from Terraform. p_who: the user who makes the request.
create or replace function kl_internal.find_conflicts(
    p_state_id uuid,
    p_holder   text,
    p_writes   kl_internal.paths,
    p_reads    kl_internal.paths,
    p_slice    text default null,
    p_who      text default null,
    p_turns    kl_internal.paths default '{}'
)
returns setof kl_internal.conflict
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with wanted as materialized (
        select p_writes + p_reads as paths  -- materialized to compute the union only once
    )
    select
        case
            when blocking.mode = 'turn'
                then split_part(coalesce(lower(blocking.range), '*'), kl_internal.path_dot(), 1)
            -- Report "*" for a range that does not start at an address. That is the whole state, or
            -- a range of the slice "rest" that starts where another slice's range ends.
            when lower(blocking.range) is null
                or right(lower(blocking.range), 1) = kl_internal.path_end() then '*'
            else rtrim(kl_internal.path_address(lower(blocking.range)), '[.')
        end,
        blocking.mode, other.holder, other.slice, other.info, other.expires_at, other.waits,
        kl_internal.holding_run(p_state_id, other.holder, other.slice)
    from kl_internal.reservations as other
    cross join wanted
    cross join lateral (
        -- The other holder's writes block reads and writes. Its reads block only writes.
        select 'write', held.range
        from unnest(other.writes) as held (range)
        where other.writes && wanted.paths and held.range && wanted.paths
        union all
        select 'read', held.range
        from unnest(other.reads) as held (range)
        where other.reads && p_writes and held.range && p_writes
        union all
        select 'turn', held.range
        from unnest(other.turns) as held (range)
        where other.turns && p_turns and held.range && p_turns
    ) as blocking (mode, range)
    where other.state_id = p_state_id and other.holder <> p_holder
        and (other.expires_at is null or other.expires_at > clock_timestamp())
        -- A run that writes nothing does not lock Terraform out.
        and not (other.writes = '{}' and other.slice is null and p_slice is not null)
        and case
            when not other.waits then true
            -- A wait for a turn can last an hour, and must not stop applies of other objects.
            when other.waits_for_turn and blocking.mode <> 'turn' then false
            -- The other request is queued, and normally blocks later ones. But Terraform may never
            -- retry, so its queued lock blocks only the requests that could starve it: those that
            -- come from another user, and do not cover all of its paths.
            when other.slice is not null and (
                other.info ->> 'Who' = p_who
                or (p_writes @> other.writes and wanted.paths @> other.reads)
            ) then false
            -- The queued request blocks this one only if its row is older than this holder's row,
            -- or if this holder has no row yet.
            else other.created_at < coalesce(
                (
                    select own.created_at
                    from kl_internal.reservations as own
                    where own.state_id = p_state_id and own.holder = p_holder
                ),
                'infinity'
            )
        end
    order by
        blocking.mode = 'turn', other.waits, other.created_at, blocking.mode desc, blocking.range;
$$;

-- The ID of the run that holds a reservation: a run of the protocol, or the kl apply whose
-- Terraform has taken the lock. Null for any other Terraform lock.
create or replace function kl_internal.holding_run(p_state_id uuid, p_holder text, p_slice text)
returns uuid
language sql stable
security definer  -- a view calls functions with the privileges of the analyst who queries it
set search_path = pg_catalog, pg_temp
as $$
    select case when p_slice is null then p_holder::uuid else (
        select run.id
        from kl_internal.apply_runs as run
        where run.state_id = p_state_id and run.slice = p_slice and run.lock_id = p_holder
            and run.awaits_finish
        limit 1
    ) end;
$$;

-- Delete the reservations whose lease has expired, and mark their runs as expired.
create or replace function kl_internal.expire_reservations(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with expired as (
        delete from kl_internal.reservations as reservation
        where reservation.state_id = p_state_id and reservation.expires_at <= clock_timestamp()
        returning reservation.holder, reservation.waits
    )
    update kl_internal.apply_runs as run
    set status = 'expired', finished_at = clock_timestamp()
    from expired
    where run.state_id = p_state_id and run.id = kl_internal.uuid_or_null(expired.holder)
        and not expired.waits and run.status = 'running';
$$;

-- Raise an error if another holder has an active reservation that conflicts with writing p_writes.
-- This is for writes that take no reservation, because they hold the state's row lock until they
-- are done. They are brief, so they ignore queued requests.
-- Raises: KL301, KL303.
create or replace function kl_internal.require_free(
    p_state_id uuid,
    p_writes   kl_internal.paths,
    p_holder   text default '',
    p_slice    text default null
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_conflicts kl_internal.conflict[] := array(
        select conflict
        from kl_internal.find_conflicts(p_state_id, p_holder, p_writes, '{}', p_slice) as conflict
        where not conflict.waits
        limit 100
    );
begin
    if cardinality(v_conflicts) > 0 then
        perform kl_internal.raise_conflict(v_conflicts, p_slice);
    end if;
end;
$$;

-- Raises: KL303 if the requester or the first conflicting holder is Terraform, otherwise KL301.
create or replace function kl_internal.raise_conflict(
    p_conflicts kl_internal.conflict[],
    p_slice     text default null
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_first kl_internal.conflict := p_conflicts[1];
    v_info  json := kl_internal.conflict_info(v_first, p_slice);
begin
    raise exception using
        errcode = case when v_first.slice is null and p_slice is null then 'KL301' else 'KL303' end,
        message = format('the state is locked: %s', kl_internal.describe_conflict(v_first)),
        detail = json_build_object(
            'lock', v_info, 'conflicts', kl_internal.list_conflicts(p_conflicts)
        );
end;
$$;

-- The conflicts as JSON, for the responses of the state engine protocol.
create or replace function kl_internal.list_conflicts(p_conflicts kl_internal.conflict[])
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(json_agg(json_build_object(
        'address_glob', conflict.address, 'mode', conflict.mode,
        'holder', coalesce(conflict.info ->> 'Who', ''),
        'apply_id', conflict.apply_id,
        'expires_at', kl_internal.wire_time(conflict.expires_at), 'waits', conflict.waits
    )), '[]')
    from unnest(p_conflicts) as conflict;
$$;

-- A conflict as a sentence: "WHO (OPERATION, run ID) holds ADDRESS (write)".
create or replace function kl_internal.describe_conflict(p_conflict kl_internal.conflict)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select format(
        '%s (%s, %s %s) %s %s (%s)',
        coalesce(nullif(p_conflict.info ->> 'Who', ''), 'an unknown client'),
        coalesce(
            'kl lock: ' || kl_internal.lock_reason(p_conflict.info),
            substring(p_conflict.info ->> 'Info' from '^scoped kl apply .*'),
            nullif(p_conflict.info ->> 'Operation', ''), 'unknown operation'
        ),
        case when p_conflict.slice is null then 'run' else 'lock' end, p_conflict.holder,
        case
            when not p_conflict.waits then 'holds'
            else format(
                'is ahead in the queue for another %s seconds, waiting for',
                ceil(extract(epoch from p_conflict.expires_at - clock_timestamp()))
            )
        end,
        case
            when p_conflict.address <> '*' then p_conflict.address
            when p_conflict.mode = 'turn' then 'every parent'
            when p_conflict.slice <> '' then format('slice "%s"', p_conflict.slice)
            else 'the whole state'
        end,
        p_conflict.mode
    );
$$;

-- Return the LockInfo (Terraform's JSON description of a lock) that a rejected client sees.
-- Terraform before 1.15 shows only the field ID, so a description of the conflict replaces the ID.
-- An active Terraform lock on the requested state or slice (p_slice) keeps its real ID, because the
-- user can pass that to force-unlock. A manual lock does not, because the user must see its reason.
create or replace function kl_internal.conflict_info(p_conflict kl_internal.conflict, p_slice text)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_conflict.slice = p_slice and not p_conflict.waits
            and kl_internal.lock_reason(p_conflict.info) is null then p_conflict.info
        else kl_internal.lock_info(p_conflict.info, kl_internal.describe_conflict(p_conflict))
    end;
$$;

-- Complete a LockInfo, Terraform's JSON description of a lock, with defaults for omitted fields. A
-- missing or malformed Created becomes the current time: Terraform rejects a time that it cannot
-- parse.
create or replace function kl_internal.lock_info(p_info json, p_id text)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select (p_info::jsonb || jsonb_build_object(
        'ID', p_id,
        'Operation', coalesce(p_info ->> 'Operation', ''),
        'Info', coalesce(p_info ->> 'Info', ''),
        'Who', coalesce(p_info ->> 'Who', ''),
        'Version', coalesce(p_info ->> 'Version', ''),
        'Created', coalesce(
            substring(
                p_info ->> 'Created'
                from '^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$'
            ),
            kl_internal.wire_time(clock_timestamp())
        ),
        'Path', coalesce(p_info ->> 'Path', '')
    ))::json;
$$;
