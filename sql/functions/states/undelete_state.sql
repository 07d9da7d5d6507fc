create or replace function kl.undelete_state(p_state text, p_state_id uuid default null)
returns uuid
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place record := kl_internal.find_place(p_state, 'state:write');
    v_state kl_internal.states%rowtype;
    v_empty uuid;
begin
    select s.* into v_state
    from kl_internal.states as s
    join kl_internal.state_versions as v on v.state_id = s.id and v.version_no = s.version_no
    where s.environment_id = v_place.environment_id and s.name = v_place.name
        and s.deleted_at is not null and s.id = coalesce(p_state_id, s.id)
    order by v.pruned, s.deleted_at desc
    limit 1
    for update of s;
    if not found then
        raise exception using
            errcode = 'KL201', message = format('no deleted state "%s" found', p_state),
            detail = json_build_object('state', p_state, 'state_id', p_state_id);
    end if;
    perform kl_internal.require_contents(v_state, v_state.version_no);
    -- Free the name if a state without a version has taken it, which happens when a client locks or
    -- plans the name after the deletion, but never writes. Fail if that state is still locked.
    select s.id into v_empty
    from kl_internal.states as s
    where s.environment_id = v_place.environment_id and s.name = v_place.name
        and s.deleted_at is null and s.version_no = 0
    for update;
    if found then
        perform kl_internal.require_free(v_empty, '{(,)}', '', '');
        delete from kl_internal.states as s where s.id = v_empty;
    end if;
    update kl_internal.states as s set deleted_at = null where s.id = v_state.id;
    perform kl_internal.invalidate_summary(v_state.id);
    perform kl_internal.queue_claims(v_state.id, 1);
    perform kl_internal.record_event(v_state.id, 'undelete', '{}');
    return v_state.id;
exception
    when unique_violation then
        raise exception using
            errcode = 'KL001',
            detail = json_build_object('state', p_state, 'state_id', v_state.id),
            message = format(
                'another state is called "%s" now; delete it first, then undelete state ID %s',
                p_state, v_state.id
            );
end;
$$;

comment on function kl.undelete_state(text, uuid) is
'Restore a deleted state with its history and slices.

p_state_id: selects the state if several with this name were deleted (see kl.list_deleted_states).
The default is the most recently deleted state that kl.prune_state has not emptied. Returns the
state''s ID.
Raises: KL001, KL002, KL101, KL102, KL201, KL202 (kl prune has removed its contents), KL206, KL303,
KL310.
Tags: public.';

create or replace function kl.list_deleted_states()
returns table (
    name        text,
    state_id    uuid,
    version_no  bigint,
    objects     bigint,
    deleted_at  timestamptz,
    deleted_by  text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:view');
    perform kl_internal.require_connected();
    return query
    select
        kl_internal.short_name(s), s.id, s.version_no, v.object_count, s.deleted_at, (
            select d.actor
            from kl_internal.events as d
            where d.state_id = s.id and d.kind = 'delete'
            order by d.id desc
            limit 1
        )
    from kl_internal.states as s
    join kl_internal.state_versions as v on v.state_id = s.id and v.version_no = s.version_no
    cross join kl_internal.readable_places() as r
    where s.deleted_at is not null and not v.pruned
        and (
            kl_internal.ended_name(s.name) ^@ any (r.prefixes)
            or (s.environment_id || kl_internal.ended_name(s.name)) ^@ any (r.placed_prefixes)
        )
    order by s.deleted_at desc;
end;
$$;

comment on function kl.list_deleted_states() is
'List the deleted states that the caller may read, most recently deleted first.

Restore a state with kl.undelete_state. States that kl prune has emptied are left out. In SQL,
the list covers only this database; through a server, all databases.
Raises: KL101, KL102, KL310.
Tags: public, report.';
