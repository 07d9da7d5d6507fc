-- Refuse a server or a kl of another release. Each of them says in kl.release which functions it
-- was written for. Reading goes on: what it calls still exists.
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
            message = 'the database belongs to another release of Kilolock by now; this one can '
                'only read. Start the same release as the one that upgraded it';
    end if;
end;
$$;
