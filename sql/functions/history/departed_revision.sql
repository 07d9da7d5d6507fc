-- A link of inventory/predecessors.sql names no row of another state. So for an object that
-- kl state mv -to-state has brought here, this function finds its last revision in the state that
-- it left, by the record that the move wrote in both states (repairs/recorded_moves.sql). A move
-- locks both states and writes the destination first, so the departure is the first one after the
-- arrival.
--
-- There is no row for any other link, nor if that revision is pruned, or its state is deleted, in
-- another database, or hidden from the caller.
create or replace function kl_internal.departed_revision(p_link kl_internal.predecessors)
returns table (state_id uuid, id bigint)
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_arrival  record;
    v_other_id uuid;
begin
    select move.other_state, object.address, object.deposed, version.created_at into v_arrival
    from kl_internal.object_of(p_link.state_id, p_link.id) as object
    cross join lateral kl_internal.version_of(p_link.state_id, object.opened_no) as version
    cross join lateral (
        select move.other_state
        from kl_internal.moves as move
        where move.state_id = p_link.state_id and move.version_no = object.opened_no
            and move.has_arrived
        limit 1  -- all arrivals of a version come from one state
    ) as move;
    if not found then
        return;
    end if;
    select other.id into v_other_id
    from kl_internal.named_environments as environment
    join kl_internal.visible_states as other
        on other.environment_id = environment.id
        and other.name = substr(v_arrival.other_state, length(environment.state_prefix) + 1)
    where starts_with(v_arrival.other_state, environment.state_prefix)
        and other.created_at <= v_arrival.created_at;  -- a later state may have reused the name

    return query
    select departed.state_id, departed.id
    from (
        select min(move.version_no)
        from kl_internal.moves_from(v_other_id, p_link.previous_address) as move
        cross join lateral kl_internal.version_of(v_other_id, move.version_no) as version
        where move.other_state is not null and move.to_address = v_arrival.address
            and version.created_at >= v_arrival.created_at
    ) as departure (version_no)
    join kl_internal.objects as departed
        on departed.state_id = v_other_id and departed.closed_no = departure.version_no
        and departed.path = kl_internal.object_path(p_link.previous_address, v_arrival.deposed);
end;
$$;
