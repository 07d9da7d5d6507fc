create or replace function kl.resolve_state(p_state text, p_slice text default '')
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:read');
begin
    perform kl_internal.require_permanent_slice(v_state.id, p_slice);
    return (
        select json_build_object(
            'state', kl_internal.full_name(v_state.id), 'state_id', v_state.id,
            'workspace_id', w.public_id, 'env_public_id', e.public_id, 'state_name', v_state.name,
            'lineage', v.lineage, 'serial', v.serial, 'version_id', v.id, 'creator', f.source,
            'slice', nullif(p_slice, '')
        )
        from kl_internal.environments as e
        join kl_internal.workspaces as w on w.id = e.workspace_id
        join kl_internal.state_versions as v
            on v.state_id = v_state.id and v.version_no = v_state.version_no
        join kl_internal.state_versions as f on f.state_id = v_state.id and f.version_no = 1
        where e.id = v_state.environment_id
    );
end;
$$;

comment on function kl.resolve_state(text, text) is
'Resolve a state name, and show the state''s current version.

creator: the kind of operation that wrote the state''s first version, such as import.
p_slice: a permanent slice that must exist. The field slice repeats it.
Raises: KL001, KL101, KL102, KL201, KL205, KL206.
Tags: public.';

create or replace function kl.capabilities()
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_permissions text[] := array(
        select unnest(g.permissions)
        from unnest(kl_internal.unexpired_grants()) as g
        where g.slice is null
    );
    v_reads       boolean := v_permissions && '{state:read,admin}';
    v_writes      boolean := v_permissions && '{state:write,admin}';
begin
    return json_build_object(
        'protocol', 'state-engine',
        'version', 'v1',
        'capabilities', json_build_object(
            'slice_fetch', v_reads,
            'slice_as_terraform_state', v_reads,
            'backend_closure_expansion', v_reads,
            'apply_runs', v_writes,
            'resource_reservations', v_writes,
            'terraform_visible_native_lock', v_writes,
            'delta_commit', v_writes,
            'snapshot_commit', v_writes,
            'edit_commit', v_writes,
            'native_state_rm', v_writes,
            'native_state_mv', v_writes,
            'native_resource_rollback', v_writes
        )
    );
end;
$$;

comment on function kl.capabilities() is
'Show which features of the state engine protocol (the API for reserving and committing single
resources) the caller may use, on at least one state.

Raises: KL101.
Tags: public.';
