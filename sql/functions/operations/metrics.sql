create or replace function kl.metrics()
returns table (name text, help text, labels jsonb, value double precision)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants kl_internal.access_grant[] := kl_internal.require_permission('metrics:read');
begin
    return query
    select m.name, m.help, '{}'::jsonb, m.value
    from (
        select count(*)::float8 as waiting, max(now() - l.waitstart) as longest
        from pg_locks as l
        join pg_stat_activity as a on a.pid = l.pid
        join pg_database as d on d.oid = a.datid
        where not l.granted and d.datname = current_database()
    ) as l
    cross join lateral (
        values
            (
                'kilolock_database_bytes', 'Size of the database on disk',
                pg_database_size(current_database())::float8
            ),
            (
                'kilolock_database_sessions_waiting',
                'Sessions waiting for a lock, such as commits to one state', l.waiting
            ),
            (
                'kilolock_database_longest_wait_seconds', 'Longest current wait for a lock',
                coalesce(extract(epoch from l.longest), 0)::float8
            ),
            (
                'kilolock_backup_timestamp_seconds',
                'When the last backup was made; 0 if there is none',
                (
                    select coalesce(extract(epoch from backup.last_at), 0)::float8
                    from kl_internal.last_backup_at() as backup (last_at)
                    -- With a WAL archive, base backups may exist that no script records. Omit this
                    -- metric then, and if there is no state to back up.
                    where (current_setting('archive_mode') = 'off' or backup.last_at is not null)
                        and exists (select from kl_internal.states as s where s.version_no > 0)
                )
            )
    ) as m (name, help, value)
    where m.value is not null;

    -- The server adds the other checks, which it runs outside the scrape.
    return query
    select
        'kilolock_check_status',
        'Result of a check of kld doctor: 0 ok, 1 warning, 2 critical, 3 the check failed',
        jsonb_build_object('check', result.name), result.status::float8
    from (
        select 'write', kl_internal.write_status()
        union all
        select known.name, kl_internal.status_of(known.name)
        from kl_internal.checks as known
        where known.pace = 'scrape'
    ) as result (name, status);

    return query
    with environments as materialized (  -- or they would be read again for each state
        select environment.id, environment.state_prefix
        from kl_internal.named_environments as environment
    ),
    states as (
        select
            s.id, s.version_no, s.created_at,
            jsonb_build_object('state', environment.state_prefix || s.name) as labels
        from kl_internal.states as s
        join environments as environment on environment.id = s.environment_id
        where s.deleted_at is null and s.version_no > 0
            and exists (
                select
                from unnest(v_grants) as g
                where kl_internal.covers_state(g, s.environment_id, s.name)
            )
    )
    select m.name, m.help, s.labels, m.value
    from states as s
    join kl_internal.state_versions as v on v.state_id = s.id and v.version_no = s.version_no
    left join lateral kl_internal.last_stored_refresh(s.id, '') as r on true
    left join kl_internal.oldest_slice_refreshes as sliced on sliced.state_id = s.id
    cross join lateral (
        values
            ('kilolock_state_objects', 'Resource objects in a state', v.object_count::float8),
            ('kilolock_state_versions', 'Versions of a state', s.version_no::float8),
            (
                'kilolock_state_written_timestamp_seconds', 'When a state was last written',
                extract(epoch from v.created_at)::float8
            ),
            (
                'kilolock_state_refreshed_timestamp_seconds',
                'When a refresh of a state last succeeded',
                extract(epoch from greatest(r.finished_at, sliced.succeeded_at))::float8
            ),
            (
                'kilolock_state_mirrored_timestamp_seconds',
                'When kl mirror last compared a state with its source, until the state moves in',
                (
                    select extract(epoch from comparison.compared_at)::float8
                    from kl_internal.source_comparisons as comparison
                    where comparison.state_id = s.id and comparison.mirror is not null
                        and comparison.revision is not null
                        -- With s.id, the planner would call this first, for every state.
                        and kl_internal.awaits_mirror(comparison.state_id)
                )
            )
    ) as m (name, help, value)
    where m.value is not null

    union all
    select
        'kilolock_state_drift', 'Objects that were changed or deleted outside Terraform',
        s.labels || jsonb_build_object('kind', k.kind), k.objects::float8
    from states as s
    left join (
        select
            object.state_id, count(*) filter (where not object.is_deleted) as changed,
            count(*) filter (where object.is_deleted) as deleted
        from (
            select finding.state_id, bool_or(finding.kind = 'deleted') as is_deleted
            from kl_internal.drift as finding
            where finding.settled_at is null and finding.kind in ('changed', 'deleted')
            group by finding.state_id, finding.path
        ) as object
        group by object.state_id
    ) as d on d.state_id = s.id
    cross join lateral (
        values ('changed', coalesce(d.changed, 0)), ('deleted', coalesce(d.deleted, 0))
    ) as k (kind, objects)

    union all
    select m.name, m.help, s.labels || jsonb_build_object('kind', l.kind), m.value
    from states as s
    join (
        select
            r.state_id, count(*)::float8 as held, min(r.created_at) as first_at,
            case
                when r.waits then 'waiting'
                when r.slice is null then 'native'
                when kl_internal.lock_reason(r.info) is not null then 'manual'
                else 'terraform'
            end as kind
        from kl_internal.reservations as r
        where r.expires_at is null or r.expires_at > clock_timestamp()
        group by r.state_id, 4
    ) as l on l.state_id = s.id
    cross join lateral (
        values
            (
                'kilolock_state_locks',
                'Terraform locks, manual locks, protocol runs and queued lock requests', l.held
            ),
            (
                'kilolock_state_lock_timestamp_seconds', 'When the oldest lock was requested',
                extract(epoch from l.first_at)::float8
            )
    ) as m (name, help, value);
end;
$$;

comment on function kl.metrics() is
'Return the Prometheus samples that /metrics serves, for the database and for each state.

Values from states never appear. name, labels: the Prometheus metric name and labels. The permission
metrics:read is enough.
Raises: KL101, KL102.
Tags: public, report.';
