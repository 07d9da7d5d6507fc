create or replace function kl.extend_slice(p_state text, p_slice text, p_writes text[])
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state  kl_internal.states%rowtype := kl_internal.lock_state_row(p_state);
    v_slice  kl_internal.slices%rowtype := kl_internal.require_slice(v_state.id, p_slice);
    v_before constant kl_internal.paths := (kl_internal.find_slice(v_state.id, p_slice)).writes;
    v_added  text[];
    v_gained kl_internal.paths;
begin
    if p_slice = 'rest' or not v_slice.permanent then
        raise exception using
            errcode = 'KL001', detail = json_build_object('slice', p_slice),
            message = format(
                'slice "%s" cannot be extended; name one that kl slice create has made', p_slice
            );
    end if;
    perform kl_internal.require_slice_addresses(p_writes, '{}');
    perform kl_internal.refuse_overlap(v_state.id, p_slice, p_writes);
    v_added := array(select unnest(p_writes) except select unnest(v_slice.writes) order by 1);
    if v_added = '{}' then
        return;
    end if;

    v_gained := kl_internal.instance_paths(v_state.id, v_added) - v_before;
    if v_gained <> '{}' then
        -- Refuse while this slice or the added addresses are locked or reserved, or while an apply
        -- has locked "rest". A running apply has read the old set of objects, and would save a
        -- document with the wrong ones.
        perform kl_internal.require_free(v_state.id, v_before + v_gained);
        perform kl_internal.change_rest(v_state);
        perform kl_internal.store_serials(v_state.id, array[p_slice]);
        -- Raise serials to make saved plans stale: the plans of this slice, and scoped plans that
        -- write the added addresses. Each scoped plan has a temporary slice with a serial of its
        -- own, which is left alone while that slice is locked.
        update kl_internal.slices as slice
        set serial = slice.serial + 1
        where slice.state_id = v_state.id and case
            when slice.permanent then slice.name = p_slice
            else kl_internal.instance_paths(v_state.id, slice.writes) && v_gained
                and not kl_internal.is_slice_locked(slice)
        end;
    end if;
    update kl_internal.slices as slice
    set writes = slice.writes || v_added,
        -- made lists the blocks that joined the slice automatically. Drop those now in writes.
        made = array(select unnest(slice.made) except select unnest(v_added) order by 1)
    where slice.state_id = v_state.id and slice.name = p_slice;
    perform kl_internal.record_event(
        v_state.id, 'extend_slice', json_build_object('slice', p_slice, 'addresses', v_added)
    );
end;
$$;

comment on function kl.extend_slice(text, text, text[]) is
'Add modules, resources or outputs of the slice "rest" to a permanent slice.

The slice keeps its objects and its lineage. The saved plans of both slices become stale, as do
scoped plans that write the addresses. It fails while the slice or the addresses are locked, or
while an apply has locked "rest".
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206, KL301, KL303, KL308.
Tags: public.';
