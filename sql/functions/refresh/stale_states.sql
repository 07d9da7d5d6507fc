create or replace function kl.stale_states(p_older_than interval default '0')
returns table (name text, refreshed_at timestamptz)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read');
    return query
    select
        case when e.is_default then s.state_name else s.state end, r.refreshed_at
    from kl.states as s
    join kl_internal.environments as e on e.public_id = s.env_public_id
    cross join lateral (
        select
            max(r.finished_at) filter (where r.to_version_no is not null) as refreshed_at,
            coalesce(bool_or(r.status = 'running'), false) as is_running
        from kl.refresh_runs as r
        where r.state_id = s.state_id and r.slice is null
    ) as r
    where not s.encrypted and not r.is_running
        and kl_internal.may('state:read', e.id, s.state_name)
        and (
            (s.object_count > 0 and (r.refreshed_at > now() - p_older_than) is not true)
            -- After a write failed to update the drift, only a refresh makes it known again.
            or s.state_id in (
                select freshness.state_id
                from kl.freshness as freshness
                where freshness.drift_failed_version_no is not null
            )
        )
    order by r.refreshed_at nulls first, 1;
end;
$$;

comment on function kl.stale_states(interval) is
'List the states that have not been refreshed for a given time, least recently refreshed first.

Left out: states that are being refreshed, empty ones, and those that their client encrypts.
If a write failed to update the drift of a state, it is listed even if it is empty or was refreshed
recently.
refreshed_at: null if no refresh ever succeeded. Dry runs and refreshes of a slice do not count.
Raises: KL101, KL102.';
