-- A server exports the result of each check (health_checks.sql) as a number: 0 for ok, 1 for a
-- warning and 2 for a critical problem, like the exit status of kld doctor, and 3 if the check
-- itself has failed. Messages are left out, because they name states and users.

create or replace function kl.check_statuses(p_pace text)
returns table (name text, status integer)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    -- The server's background work has no token, and some checks read views.
    v_sent constant text := kl_internal.view_all_states();
begin
    return query
    select known.name, kl_internal.status_of(known.name)
    from kl_internal.checks as known
    where known.pace = p_pace
    order by known.no;
    perform set_config('kl.caller', v_sent, true);
end;
$$;

comment on function kl.check_statuses(text) is
'Run some checks of kl.health_checks, and return only their statuses (called by the server).

p_pace: "minute" for the cheap checks, or "hour" for those that read objects. status: 0 for ok, 1
for a warning, 2 for a critical problem, and 3 if the check itself has failed.
Raises: KL101.
Tags: private, direct.';

create or replace function kl_internal.status_of(p_check text)
returns integer
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        select coalesce(max(array_position('{warning,critical}', problem.status)), 0)
        from kl_internal.problems_of(p_check) as problem
    );
exception when query_canceled or others then  -- OTHERS does not include a statement timeout
    return 3;
end;
$$;

-- The probe of /healthz as a check.
create or replace function kl_internal.write_status()
returns integer
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl.check_health();
    return 0;
exception
    when sqlstate 'KL309' then  -- an older server, as in a rolling upgrade
        return 1;
    when others then
        return 2;
end;
$$;
