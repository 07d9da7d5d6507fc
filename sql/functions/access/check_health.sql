create or replace function kl.check_health()
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
set work_mem = '64kB'  -- tests for free disk space: the rows below spill to a temporary file
as $$
begin
    perform kl_internal.require_release();
    perform count(*) from generate_series(1, 10000);
end;
$$;

comment on function kl.check_health() is
'Check that the database responds, matches the release of the caller, and has free disk space.

Raises: KL309, 53100 (disk_full).
Tags: private.';
