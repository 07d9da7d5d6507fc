-- Resolve a version reference, such as "current" or "v3", to its number, and check that the version
-- is stored in clear text. Raises: KL002 if its client encrypted it.
create or replace function kl_internal.find_clear_version(
    p_state   kl_internal.states,
    p_version text
)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_no bigint := kl_internal.find_version(p_state, p_version);
begin
    if exists (
        select
        from kl_internal.state_versions as v
        where v.state_id = p_state.id and v.version_no = v_no and v.encrypted
    ) then
        raise exception using
            errcode = 'KL002',
            message = format('v%s of state "%s" is encrypted by its client', v_no, p_state.name),
            detail = json_build_object('state', p_state.name, 'version_no', v_no);
    end if;
    return v_no;
end;
$$;
