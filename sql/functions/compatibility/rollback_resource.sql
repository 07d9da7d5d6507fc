-- Functions for states and resources under the names of Kilolock's first storage format (commit
-- 6c6b1b9).
create or replace function kl.rollback_resource(
    p_name    text,
    p_address text,
    p_to      text,
    p_apply   boolean,
    p_actor   text
)
returns table (preview jsonb, committed_serial numeric, new_version_id uuid)
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_actor text := coalesce(current_setting('kl.actor', true), '');
begin
    perform set_config('kl.actor', coalesce(p_actor, v_actor), true);
    return query
    select r.*
    from json_to_record(kl.rollback_state(p_name, p_to, array[p_address], p_apply))
        as r (preview jsonb, committed_serial numeric, new_version_id uuid);
    perform set_config('kl.actor', v_actor, true);
end;
$$;

comment on function kl.rollback_resource(text, text, text, boolean, text) is
'An older form of kl.rollback_state, for one address.

Locks: state row. Raises: KL001, KL002, KL003, KL004, KL101, KL102, KL201, KL202, KL203, KL206,
KL301, KL303.';

create or replace function kl.known_path(p_state text, p_address text)
returns text
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.find_path(kl_internal.find_state(p_state, 'state:view'), p_address);
$$;

comment on function kl.known_path(text, text) is
'An older form of kl.address_path that also checks that the state has had the address.

Raises: KL001, KL101, KL102, KL201, KL203, KL206.';

create or replace function kl.name_state(p_state_id uuid)
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants kl_internal.access_grant[] := kl_internal.require_permission('state:write');
    v_name   text;
begin
    -- Read the tables instead of the view kl.states, which needs the permission state:read. The
    -- caller may have only state:write.
    select w.public_id || '/' || e.public_id || '/' || s.name into v_name
    from kl_internal.states as s
    join kl_internal.environments as e on e.id = s.environment_id
    join kl_internal.workspaces as w on w.id = e.workspace_id
    where s.id = p_state_id and s.deleted_at is null and s.version_no > 0
        and exists (
            select from unnest(v_grants) as g where kl_internal.covers_state(g, e.id, s.name)
        );
    if not found then
        raise exception using
            errcode = 'KL201', message = format('state %s not found', p_state_id),
            detail = json_build_object('state_id', p_state_id);
    end if;
    return v_name;
end;
$$;

comment on function kl.name_state(uuid) is
'Return the full name, ws_.../env_.../NAME, for a state''s ID (an older form of kl.states.state).

Raises: KL101, KL102, KL201.';
