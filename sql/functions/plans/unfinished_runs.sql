-- The server cannot tell a running apply from one whose machine was lost. Either way, the state may
-- lack some of the run's changes, and the run's lock can block the next apply. kl plan therefore
-- reports all unfinished runs.

create or replace function kl.unfinished_runs(p_states text[], p_slices text[] default '{}')
returns table (name text, runs json)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_wanted record;
    v_place  record;
begin
    for v_wanted in
        select wanted.state, coalesce(wanted.slice, '') as slice
        from unnest(p_states, p_slices) with ordinality as wanted (state, slice, no)
        order by wanted.no
    loop
        v_place := kl_internal.find_place(v_wanted.state, 'state:read', v_wanted.slice);
        name := v_wanted.state;
        select coalesce(json_agg(run order by run.age_seconds desc), '[]') into runs
        from kl_internal.states as state
        cross join lateral kl_internal.unfinished_runs_of(
            state.id, v_wanted.slice,
            kl_internal.may('state:read', v_place.environment_id, v_place.name)
        ) as run
        where state.environment_id = v_place.environment_id and state.name = v_place.name
            and state.deleted_at is null;
        return next;
    end loop;
end;
$$;

comment on function kl.unfinished_runs(text[], text[]) is
'Show the runs of Terraform that have not ended in several states: one row for each state, in the
given order.

All states must be in one environment. p_slices: a slice for each state, or "" for the whole state.
runs: [{"actor", "apply_id", "lock_id", "age_seconds", "is_routine", "reason", "seems_dead"}].
apply_id: null for plain Terraform. lock_id: null if the run holds no lock; such a run is listed
until a later kl apply succeeds, for at most a week. reason: not null for a lock of kl lock, which
belongs to no run. seems_dead: the run has a lock, and has saved nothing for 10 minutes.
is_routine: the lock has a reason, or it does not belong to an apply and is under 10 minutes old.
Raises: KL001, KL002, KL101, KL102, KL205, KL206, KL310.
Tags: private.';

-- Return the unfinished runs of one state or slice, with the fields that kl.unfinished_runs
-- describes. p_sees_all: the caller may read the whole state, so also return other slices' locks
-- that overlap p_slice.
create or replace function kl_internal.unfinished_runs_of(
    p_state_id uuid,
    p_slice    text,
    p_sees_all boolean
)
returns table (
    actor text, apply_id uuid, lock_id text, age_seconds bigint, is_routine boolean, reason text,
    seems_dead boolean
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with locks as (
        select
            held.holder, held.slice, held.info, held.writes, held.created_at, held.principal,
            kl_internal.lock_reason(held.info) as reason
        from kl_internal.reservations as held
        where held.state_id = p_state_id and held.slice is not null and not held.waits
    ),
    -- Find the runs whose end kl has not reported.
    open_runs as (
        select run.id, run.actor, run.slice, run.who, run.lock_id, run.started_at
        from kl_internal.apply_runs as run
        where run.state_id = p_state_id and run.awaits_finish
    )
    select
        coalesce(run.actor, held.info ->> 'Who', held.principal), run.id, held.holder,
        extract(epoch from now() - held.created_at)::bigint,
        held.reason is not null or (
            held.info ->> 'Operation' is distinct from 'OperationTypeApply'
            and held.created_at > now() - interval '10 min'
        ),
        held.reason, kl_internal.seems_dead(p_state_id, held.holder, run.id)
    from locks as held
    left join open_runs as run on run.lock_id = held.holder
    where p_slice in ('', held.slice)
        or (p_sees_all and held.writes && (kl_internal.find_slice(p_state_id, p_slice)).writes)
    union all
    select
        run.actor, run.id, null, extract(epoch from now() - run.started_at)::bigint, false, null,
        false
    from open_runs as run
    where p_slice in ('', run.slice) and run.started_at > now() - interval '7 days'
        -- Skip a run that was going to lock (who is set) but never did: it has changed nothing.
        and (run.lock_id is not null or run.who is null)
        and not exists (select from locks as held where held.holder = run.lock_id)
        and not exists (
            select
            from kl_internal.apply_runs as later
            where later.state_id = p_state_id and later.status = 'committed'
                and later.started_at > run.started_at
        );
$$;
