-- The moves that have taken an object away from an address of a state. Inlined.
create or replace function kl_internal.moves_from(p_state_id uuid, p_address text)
returns setof kl_internal.moves
language sql stable rows 1
as $$
    select move.*
    from kl_internal.moves as move
    where move.state_id = p_state_id and hashtext(move.from_address) = hashtext(p_address)
        and move.from_address = p_address and not move.has_arrived
    offset 0;  -- forces an index lookup by address instead of by version
$$;
