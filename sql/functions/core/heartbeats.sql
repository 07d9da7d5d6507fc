-- The client of a running refresh sends a heartbeat every few seconds (kl.renew_refresh). If its
-- last heartbeat is older than this time, the client counts as killed, and the run as failed.
-- Inlined.
create or replace function kl_internal.heartbeat_cutoff()
returns timestamptz
language sql stable parallel safe
as $$
    select pg_catalog.now() - interval '15 seconds';
$$;
