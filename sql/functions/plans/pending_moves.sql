create or replace function kl.pending_moves(p_state text, p_slice text default '')
returns table (address text, has_arrived boolean, other_state text, other_address text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    return query
    select m.address, m.has_arrived, m.other_state, m.other_address
    from kl_internal.pending_moves as m
    where m.state_id = v_state_id and v_paths @> m.path
    order by m.path;
end;
$$;

comment on function kl.pending_moves(text, text) is
'List the objects that were moved into or out of a state, while their resource blocks may still be
in the old configuration.

has_arrived: true if the object came from other_address in other_state, and false if it went there.
An unattended kl apply neither destroys an object that has arrived, nor creates one that has left.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

create or replace function kl.settle_moves(
    p_state      text,
    p_addresses  text[],
    p_version_no bigint,
    p_slice      text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.lock_state_row(p_state, false, p_slice => p_slice)).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    delete from kl_internal.pending_moves as m
    where m.state_id = v_state_id and v_paths @> m.path and m.version_no <= p_version_no
        and m.address in (select unnest(p_addresses));
end;
$$;

comment on function kl.settle_moves(text, text[], bigint, text) is
'Remove objects from kl.pending_moves, because the configuration now matches their move.

p_version_no: the version that was planned. Later moves stay pending.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private, repeatable.';

-- Record in pending_moves that the managed objects with the row IDs p_ids have moved to p_addresses
-- (a parallel array). p_from and p_to are the states' rows from before the move, and are equal for
-- a move within one state. A move within one state is recorded only if the object's earlier move
-- from another state is still pending: its new address is then pending too.
create or replace function kl_internal.record_moves(
    p_from      kl_internal.states,
    p_to        kl_internal.states,
    p_ids       bigint[],
    p_addresses text[]
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with moved as (
        select distinct o.address as source, m.address as target
        from unnest(p_ids, p_addresses) as m (id, address)
        join kl_internal.objects as o on o.state_id = p_from.id and o.id = m.id
        join kl_internal.blocks as b on b.state_id = o.state_id and b.digest = o.block
        where b.mode = 'managed'
    ),
    sides (state_id, address, has_arrived, other_state, other_address, version_no) as (
        select p_from.id, m.source, false, kl_internal.short_name(p_to), m.target, p_from.version_no
        from moved as m
        where p_from.id <> p_to.id
        union all
        select p_to.id, m.target, true, kl_internal.short_name(p_from), m.source, p_to.version_no
        from moved as m
        where p_from.id <> p_to.id
        union all
        select p.state_id, m.target, true, p.other_state, p.other_address, p_to.version_no
        from moved as m
        join kl_internal.pending_moves as p
            on p.state_id = p_from.id and p.path = kl_internal.address_path(m.source)
        where p_from.id = p_to.id and p.has_arrived
    )
    insert into kl_internal.pending_moves (
        state_id, path, address, has_arrived, other_state, other_address, version_no
    )
    select
        s.state_id, kl_internal.address_path(s.address), s.address, s.has_arrived, s.other_state,
        s.other_address, s.version_no + 1
    from sides as s
    on conflict (state_id, path) do update
    set has_arrived = excluded.has_arrived, other_state = excluded.other_state,
        other_address = excluded.other_address, version_no = excluded.version_no;
$$;
