create or replace function kl.dropped_objects(
    p_state      text,
    p_version_no bigint,
    p_slice      text default ''
)
returns table (address text, deposed_key text, moved_to text, is_replaced boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:write', p_slice);
begin
    perform kl_internal.find_version(v_state, 'v' || p_version_no);
    perform kl_internal.refuse_encrypted(version)
    from kl_internal.state_versions as version
    where version.state_id = v_state.id and version.version_no in (p_version_no - 1, p_version_no);
    return query
    select old.address, old.deposed, kept.address, change.new_id is not null
    from kl_internal.changed_objects(v_state.id, p_version_no - 1, p_version_no) as change
    cross join lateral kl_internal.object_of(v_state.id, change.old_id) as old
    cross join lateral kl_internal.block_of(v_state.id, old.block) as block
    -- Find the same object's row in the new version. A 'successor' is a different object that took
    -- the address, so it does not count.
    left join lateral (
        select next.address
        from kl_internal.links_from(v_state.id, old.id) as link
        cross join lateral kl_internal.object_of(v_state.id, link.id) as next
        where link.relation <> 'successor' and next.opened_no = p_version_no
    ) as kept on true
    where kept.address is distinct from old.address
        and (block.mode = 'managed' or change.new_id is null)
        -- Show a slice's token only the objects that belonged to its slice (former_slice). The
        -- slice's current addresses cannot decide this, because a slice can lose a block when the
        -- block's last object is removed. former_slice names only permanent slices, which is
        -- enough, because a token can be limited only to a permanent slice.
        and (
            old.former_slice = p_slice
            or (select kl_internal.may('state:write', v_state.environment_id, v_state.name))
        )
    order by old.path;
end;
$$;

comment on function kl.dropped_objects(text, bigint, text) is
'List the objects that one version has removed from their addresses.

moved_to: the address that the object has instead, or null if it has left the state. is_replaced:
another object has taken the address. The caller needs the permission state:write, as the write did.
A token that is limited to the slice p_slice gets only the objects of that slice.
Raises: KL001, KL002, KL101, KL102, KL201, KL202, KL206.
Tags: private.';
