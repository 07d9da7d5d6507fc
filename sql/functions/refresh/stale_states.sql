create or replace function kl.stale_states(p_older_than interval default '0')
returns table (name text, refreshed_at timestamptz)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read');
    return query
    select state.short_name, state.succeeded_at
    from kl.refresh_coverage as state
    join kl_internal.environments as environment on environment.public_id = state.env_public_id
    where not state.encrypted and not state.is_running
        and kl_internal.may('state:read', environment.id, state.state_name)
        and (
            (state.object_count > 0 and (state.succeeded_at > now() - p_older_than) is not true)
            -- After a write failed to update the drift, only a refresh makes it known again.
            or state.coverage = 'outdated'
        )
    order by state.succeeded_at nulls first, 1;
end;
$$;

comment on function kl.stale_states(interval) is
'List the states that have not been refreshed for a given time, least recently refreshed first.

Left out: states that are being refreshed, empty ones, and those that their client encrypts.
If a write failed to update the drift of a state, it is listed even if it is empty or was refreshed
recently.
refreshed_at: null if no refresh ever succeeded. Dry runs do not count, and slices count as in
kl.last_refreshes.
Raises: KL101, KL102.
Tags: private.';
