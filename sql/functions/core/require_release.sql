-- Reject a write by a server or kl whose release differs from the database's. Each client sets
-- kl.release to the checksum of the SQL functions that it was written for. A connection without
-- that setting passes. Reads are still allowed, because the functions that they call still exist.
create or replace function kl_internal.require_release()
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_release text := coalesce(current_setting('kl.release', true), '');
begin
    if not exists (
        select from kl_internal.deployed_functions as d where starts_with(d.checksum, v_release)
    ) then
        raise exception using
            errcode = 'KL309', detail = '{}',
            message = 'the database was upgraded to another release of Kilolock, so this release '
                'can only read it; install the release that upgraded the database';
    end if;
end;
$$;
