create or replace function kl.changed_owners(p_state text, p_version_no bigint)
returns table (address text, former_slice text, slice text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:write');
begin
    perform kl_internal.find_version(v_state, 'v' || p_version_no);
    if not exists (select from kl_internal.slice_owners(v_state.id)) then
        return;
    end if;
    return query
    select distinct change.address, former.slice, owner.slice
    from kl_internal.changed_objects(v_state.id, p_version_no - 1, p_version_no) as change
    join kl_internal.slice_owners(v_state.id) as owner
        on owner.paths @> kl_internal.config_path(change.address)
    cross join lateral (
        select coalesce(
            (
                select previous.former_slice
                from kl_internal.link_to(v_state.id, change.new_id) as link
                cross join lateral kl_internal.object_of(v_state.id, link.previous_id) as previous
            ),
            -- Fall back to the last row of kl_internal.objects at the same address, because an
            -- object that was removed and then restored may have no link to its previous row.
            (
                select earlier.former_slice
                from kl_internal.objects_ever_at(v_state.id, array[change.path]) as earlier
                where earlier.closed_no <= p_version_no
                order by earlier.closed_no desc
                limit 1
            )
        )
    ) as former (slice)
    where change.new_id is not null and former.slice <> owner.slice
    order by 2, 3, 1;
end;
$$;

comment on function kl.changed_owners(text, bigint) is
'List the objects that one version has written, and that are now in another slice than before.

former_slice: the slice that last had the object or, if that is unknown, the slice that last had its
address. The caller needs the permission state:write for the whole state, as the write did.
Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: public.';
