create or replace function kl.record_inventory(
    p_state      text,
    p_modules    jsonb,
    p_providers  jsonb,
    p_repository text default null,
    p_directory  text default null,
    p_git_commit text default null,
    p_slice      text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.lock_state_row(p_state, false, 'finish', p_slice)).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
    v_slice    text := case p_slice when 'rest' then '' else p_slice end;
    v_kept     jsonb;
begin
    perform kl_internal.require_own_run(v_state_id);
    perform kl_internal.require_release();
    if jsonb_typeof(p_modules) <> 'object' or jsonb_typeof(p_providers) <> 'object' then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'modules and providers must be objects';
    end if;
    -- Keep a recorded module call if p_modules has null for it, or if p_modules omits it but the
    -- state or slice still has objects in that module.
    select coalesce(jsonb_object_agg(m.key, m.value), '{}') into v_kept
    from kl_internal.inventories as i
    cross join lateral jsonb_each(i.modules) as m
    where i.state_id = v_state_id and i.slice = v_slice and case
        when p_modules ? m.key then p_modules -> m.key = 'null'
        else exists (
            select from kl_internal.open_objects(
                v_state_id, v_paths * kl_internal.instance_paths(v_state_id, array[m.key])
            )
        )
    end;
    delete from kl_internal.inventories as i where i.state_id = v_state_id and i.slice = v_slice;
    insert into kl_internal.inventories (
        state_id, slice, repository, directory, git_commit, modules, providers
    )
    values (
        v_state_id, v_slice, p_repository, p_directory, p_git_commit, p_modules || v_kept,
        p_providers
    );
end;
$$;

comment on function kl.record_inventory(text, jsonb, jsonb, text, text, text, text) is
'Record the module calls, the provider versions and the location of the root module of a state or
slice.

p_modules: {ADDRESS: {"source", "version"}}, with null to keep what is recorded for a call. A
recorded call that p_modules omits is kept as long as the state has objects in that module.
p_providers: {SOURCE: VERSION}. The caller must remove credentials from URLs. See kl.root_modules.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206, KL309.
Tags: private, repeatable.';
