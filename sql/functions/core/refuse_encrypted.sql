create or replace function kl_internal.refuse_encrypted(p_version kl_internal.state_versions)
returns void
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_version.encrypted then
        raise exception using
            errcode = 'KL002', detail = '{}',
            message = 'OpenTofu encrypts this state, so Kilolock cannot read its objects';
    end if;
end;
$$;
