-- Find the ID of an environment, given as ws_.../env_... or WORKSPACE/ENVIRONMENT. Raises: KL206.
create or replace function kl_internal.find_environment(p_environment text)
returns uuid
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_id uuid;
begin
    select e.id into v_id
    from kl_internal.environments as e
    join kl_internal.workspaces as w on w.id = e.workspace_id
    where p_environment in (w.public_id || '/' || e.public_id, w.name || '/' || e.name);
    if not found then
        raise exception using
            errcode = 'KL206', message = format('environment "%s" not found', p_environment),
            detail = json_build_object('environment', p_environment);
    end if;
    return v_id;
end;
$$;
