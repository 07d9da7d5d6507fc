-- A plan of a block with instance keys takes no lock, because the instances that it needs are not
-- known yet. After the plan, kl calls kl.is_locked to learn whether a lock on those instances would
-- have had to wait.

create or replace function kl.is_locked(p_state text, p_addresses text[], p_blocks text[])
returns boolean
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_locked   constant kl_internal.paths := kl_internal.written_by_others(v_state_id);
begin
    if v_locked = '{}' then
        return false;
    end if;
    -- To detect a lock on a whole block, test the block's address without a key: a lock on
    -- aws_instance.web covers aws_instance.web itself, but a lock on aws_instance.web[0] does not.
    return v_locked && kl_internal.instance_paths(v_state_id, p_addresses) or exists (
        select
        from unnest(p_blocks) as block (address)
        where v_locked @> kl_internal.address_path(block.address)
    );
end;
$$;

comment on function kl.is_locked(text, text[], text[]) is
'Check whether a write lock covers any object at p_addresses, or an entire block of p_blocks.

A lock on single instances of p_blocks does not count.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Return all address ranges of a state that are reserved for writing. They all belong to other
-- clients, because this is called only for a client that holds no reservation.
create or replace function kl_internal.written_by_others(p_state_id uuid)
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(range_agg(held.writes), '{}')
    from kl_internal.reservations as held
    where held.state_id = p_state_id and not held.waits
        and coalesce(held.expires_at > now(), true);
$$;
