-- An apply that has waited for a colleague's lock plans against the colleague's new state, but from
-- an older checkout, so it may undo the colleague's work. Nobody reviews the plan of an unattended
-- apply, so it must not change an object that an overlapping run (one that ended after this apply
-- began) has changed. This file finds those objects.

create or replace function kl.overlapping_changes(
    p_state      text,
    p_elapsed    interval,
    p_invocation text,
    p_objects    json,
    p_slice      text default ''
)
returns table (
    address     text,
    is_certain  boolean,
    version_no  bigint,
    source      text,
    actor       text,
    run_id      text,
    created_at  timestamptz
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_began_at timestamptz := now() - p_elapsed;
    -- The last version before this apply began. The dates of versions never decrease.
    v_from_no  bigint := coalesce((
        select version.version_no
        from kl_internal.state_versions as version
        where version.state_id = v_state_id and version.created_at <= v_began_at
        order by version.version_no desc
        limit 1
    ), 0);
    v_versions bigint[];
begin
    -- A long apply saves several times. All versions of an overlapping run count, even those that
    -- it saved before v_began_at.
    with recent as materialized (
        select version.version_no, version.run_id
        from kl_internal.state_versions as version
        where version.state_id = v_state_id and version.version_no > v_from_no
    ),
    overlapping_runs as (
        select recent.run_id from recent
        union
        -- Expired runs are left out: their finished_at is the time of expiry, long after they died.
        select run.id::text
        from kl_internal.apply_runs as run
        where run.state_id = v_state_id and run.finished_at > v_began_at
            and run.status <> 'expired'
    ),
    written as (
        select recent.version_no, recent.run_id from recent
        union
        select version.version_no, version.run_id
        from overlapping_runs as run
        join kl_internal.state_versions as version
            on version.state_id = v_state_id and version.run_id = run.run_id
    )
    select array_agg(written.version_no) into v_versions
    from written
    left join kl_internal.apply_runs as run
        on run.state_id = v_state_id and run.id = kl_internal.uuid_or_null(written.run_id)
    where (run.info ->> 'invocation' = p_invocation) is not true;

    return query
    select change.*
    from kl_internal.changes_in_versions(v_state_id, p_slice, v_versions, p_objects) as change;
end;
$$;

comment on function kl.overlapping_changes(text, interval, text, json, text) is
'Find the objects that were changed by runs which ended after a kl apply began, each with the last
version that changed it.

p_elapsed: how long that command has been running; the clock of its machine does not matter.
p_invocation: the ID that all runs of that command share (invocation_id). Runs with this ID are
ignored. p_objects and the result are as for kl.changes_since_review.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';
