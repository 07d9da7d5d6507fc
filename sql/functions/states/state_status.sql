create or replace function kl.state_status(p_state text)
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set timezone = 'UTC'
as $$
declare
    v_place    record := kl_internal.find_place(p_state, 'state:view');
    v_state_id uuid;
    v_status   json;
begin
    -- Look for a locked state first. During its first apply, a state has a lock but no version, so
    -- kl.state_id would not find it.
    select s.id into v_state_id
    from kl_internal.states as s
    join kl_internal.reservations as r on r.state_id = s.id
    where s.environment_id = v_place.environment_id and s.name = v_place.name
        and s.deleted_at is null
    limit 1;
    v_state_id := coalesce(v_state_id, kl.state_id(p_state));

    -- Limit the views below to this database, which stores the state.
    perform set_config('kl.local', 'on', true);
    v_status := json_build_object(
        'name', p_state, 'state_id', v_state_id,
        'created_at', least(
            (select s.created_at from kl_internal.states as s where s.id = v_state_id),
            (select oldest.created_at from kl_internal.version_of(v_state_id, 1) as oldest)
        ),
        'versions', (select s.version_no from kl_internal.states as s where s.id = v_state_id),
        'current_version', (
            select to_json(v)
            from (
                select
                    s.version_id, s.version_no, s.serial, s.lineage, s.terraform_version,
                    s.source, s.actor, s.encrypted, s.object_count as objects,
                    s.output_count as outputs, s.updated_at as created_at, c.operation, s.author
                from kl_internal.secured_states as s
                join kl_internal.state_versions as c
                    on c.state_id = s.state_id and c.version_no = s.version_no
                where s.state_id = v_state_id
            ) as v
        ),
        'locks', (
            select coalesce(json_agg(l order by l.acquired_at), '[]')
            from (
                select l.*, extract(epoch from l.age)::bigint as age_seconds
                from kl.state_locks as l
                where l.state_id = v_state_id
            ) as l
        ),
        'waiting', (
            select coalesce(json_agg(w order by w.since), '[]')
            from (
                select
                    h.who, h.author, h.operation, h.slice, h.writes || h.reads as addresses,
                    h.since,
                    extract(epoch from h.expires_at - clock_timestamp())::bigint as seconds_left
                from kl.holders as h
                where h.state_id = v_state_id and h.waits
            ) as w
        ),
        'reservations', (
            select coalesce(json_agg(r order by r.acquired_at, r.address_glob), '[]')
            from (
                select r.*, extract(epoch from r.expires_at - now())::bigint as seconds_left
                from kl.resource_reservations as r
                where r.state_id = v_state_id and r.expires_at is not null
            ) as r
        ),
        'apply_runs', (
            select coalesce(json_agg(a order by a.started_at), '[]')
            from (
                select a.*, extract(epoch from now() - a.started_at)::bigint as age_seconds
                from kl.apply_runs as a
                where a.state_id = v_state_id and a.status = 'running' and a.apply_id = any (array(
                    -- The view computes its status, so a condition on that could use no index.
                    select run.id
                    from kl_internal.apply_runs as run
                    where run.state_id = v_state_id and run.status = 'running'
                ))
            ) as a
        ),
        'refresh_runs', (
            select coalesce(json_agg(r order by r.started_at), '[]')
            from (
                select r.*, extract(epoch from now() - r.started_at)::bigint as age_seconds
                from kl.refresh_runs as r
                where r.state_id = v_state_id and r.refresh_run_id = any (array(
                    -- This view, too, computes its status.
                    select run.id
                    from kl_internal.refresh_runs as run
                    where run.state_id = v_state_id and run.status = 'running'
                        and run.renewed_at >= kl_internal.heartbeat_cutoff()
                ))
            ) as r
        ),
        'failed_apply', (
            select to_json(f) from kl.failed_applies as f where f.state_id = v_state_id
        ),
        'failing_checks', (
            select coalesce(json_agg(c order by c.address), '[]')
            from kl.check_results as c
            where c.state_id = v_state_id and c.failing
        ),
        'imported_from', (
            select to_json(i) from kl.state_sources as i where i.state_id = v_state_id
        ),
        'last_refresh', kl_internal.last_refresh(v_state_id),
        'unreadable', (
            select coalesce(json_agg(u), '[]')
            from kl_internal.unreadable_resources(v_state_id) as u
        ),
        'output_clashes', (
            select coalesce(json_agg(c), '[]') from kl_internal.output_clashes(v_state_id) as c
        )
    );
    perform set_config('kl.local', '', true);
    return v_status;
end;
$$;

comment on function kl.state_status(text) is
'Show the current version, the locks, the runs and the last refresh of a state.

unreadable: resources that keep OpenTofu from reading the state, as in kl.verify_state.
output_clashes: outputs that a slice has written, although their names belong to another slice (the
field owner). locks, reservations, apply_runs, refresh_runs and last_refresh have the columns of
kl.state_locks, kl.resource_reservations, kl.apply_runs and kl.refresh_runs, with ages in seconds.
current_version is null during the first apply. waiting: rejected lock requests, which keep their
queue position until they expire. last_refresh: for a state with slices, that of the least recently
refreshed one. failed_apply, failing_checks: rows of kl.failed_applies and kl.check_results.
imported_from is the row of kl.state_sources, if the state was imported.
Raises: KL001, KL101, KL102, KL201, KL206, KL310.
Tags: analysts.';

-- Return the last refresh that wrote a version (for slices, see slice_refreshes.sql), as a row of
-- kl.refresh_runs in JSON.
-- If there is none, build the row from the last version after v1 that has the source
-- "refresh" but no recorded run, as after an import. Return null if there is neither.
create or replace function kl_internal.last_refresh(p_state_id uuid)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(
        (
            select to_json(r)
            from kl.refresh_runs as r
            where r.state_id = p_state_id and r.refresh_run_id = (
                select candidate.id
                from (
                    select run.id, run.finished_at
                    from kl_internal.last_stored_refresh(p_state_id, '') as run
                    union all
                    select sliced.run_id, sliced.succeeded_at
                    from kl_internal.oldest_slice_refreshes as sliced
                    where sliced.state_id = p_state_id
                ) as candidate
                order by candidate.finished_at desc nulls last
                limit 1
            )
        ),
        (
            select to_json(json_populate_record(null::kl.refresh_runs, json_build_object(
                'state_id', v.state_id, 'from_version_no', v.version_no - 1,
                'to_version_no', v.version_no, 'actor', v.actor, 'finished_at', v.created_at
            )))
            from kl_internal.state_versions as v
            where v.state_id = p_state_id and v.source = 'refresh' and v.version_no > 1
                and not v.is_slice_refresh and not exists (
                    select
                    from kl_internal.refresh_runs as r
                    where r.state_id = v.state_id and r.to_no = v.version_no
                )
            order by v.version_no desc
            limit 1
        )
    );
$$;
