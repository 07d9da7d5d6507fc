create or replace function kl.delete_slice(
    p_state  text,
    p_slice  text,
    p_unlock boolean default false
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, p_create => true, p_permission => 'state:read'
    );
    v_slice kl_internal.slices%rowtype := kl_internal.require_slice(v_state.id, p_slice);
    v_info  json;
    v_lost  text[];
begin
    if v_slice.permanent or v_slice.actor <> kl_internal.actor() then
        perform kl_internal.find_place(p_state, 'state:write');
    end if;
    select r.info into v_info
    from kl_internal.reservations as r
    where r.state_id = v_state.id and r.slice = p_slice and (p_unlock or not r.waits)
    limit 1;
    if found and p_unlock then
        perform kl_internal.find_place(p_state, 'state:write', p_slice);
        perform kl_internal.release_locks(v_state.id, p_state, p_slice, null, 'force_unlock');
    elsif found then
        raise exception using
            errcode = 'KL303', detail = json_build_object('lock', v_info),
            message = format('slice "%s" is locked by %s', p_slice, v_info ->> 'Who');
    end if;
    if v_slice.permanent and p_slice <> 'rest' then
        perform kl_internal.change_rest(v_state);
    end if;
    if v_slice.permanent then
        perform kl_internal.record_event(v_state.id, 'delete_slice', json_build_object(
            'slice', p_slice, 'addresses', v_slice.writes || v_slice.made
        ));
    end if;
    delete from kl_internal.slices as s where s.state_id = v_state.id and s.name = p_slice;
    -- An output that has moved to the slice is stored only in the slice's row, until the slice
    -- saves again (clashing_outputs.sql). An encrypted state takes no such save.
    if v_slice.clashing <> '{}' and not (kl_internal.current_version(v_state.id)).encrypted then
        v_lost := array(
            select unnest(v_slice.clashing)
            except
            select remaining.name
            from kl_internal.visible_outputs(v_state.id, v_state.version_no, '', '{(,)}')
                as remaining
            order by 1
        );
    end if;
    if v_lost <> '{}' then
        raise exception using
            errcode = 'KL308', detail = json_build_object('slice', p_slice, 'outputs', v_lost),
            message = format(
                'deleting slice "%s" would lose outputs that have moved to it (%s); first declare'
                    ' them in the root module of another slice, or remove them from that of "%s",'
                    ' and apply that root module',
                p_slice, kl_internal.name_some(v_lost), p_slice
            );
    end if;
    perform kl_internal.forget_unwritten(v_state);
end;
$$;

comment on function kl.delete_slice(text, text, boolean) is
'Delete a slice. Its objects stay in the state. Those of a permanent slice belong to the slice
"rest" again. A slice that has the only copy of a moved output is refused.

p_unlock: force-release its locks first. For a temporary slice (one that serves a scoped plan) that
the caller created, the permission state:read is enough.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL205, KL206, KL303, KL308.
Tags: public, repeatable.';
