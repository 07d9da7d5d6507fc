-- A state mv changes an address without a git commit, so only kl_internal.moves can tell a later
-- plan or repair where the object went. Unlike a row of pending_moves, the record stays after the
-- configuration has been updated.

-- Record the old and new address of each moved object, in both states. p_ids has the objects' row
-- IDs, and p_addresses their new addresses. p_from and p_to are the states' rows from before the
-- move, and are equal for a move within one state.
create or replace function kl_internal.record_move_ends(
    p_from      kl_internal.states,
    p_to        kl_internal.states,
    p_ids       bigint[],
    p_addresses text[]
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with sides (state_id, version_no, other_state, has_arrived) as (
        select
            p_from.id, p_from.version_no + 1,
            case when p_from.id <> p_to.id then kl_internal.short_name(p_to) end, false
        union all
        select p_to.id, p_to.version_no + 1, kl_internal.short_name(p_from), true
        where p_from.id <> p_to.id
    )
    insert into kl_internal.moves (
        state_id, version_no, other_state, has_arrived, from_address, to_address
    )
    select distinct side.*, object.address, move.address
    from unnest(p_ids, p_addresses) as move (id, address)
    cross join lateral kl_internal.object_of(p_from.id, move.id) as object
    cross join sides as side;
$$;

-- Record the moves of a terraform state mv. That command only uploads a state document, so the
-- moves come from the links between objects and their predecessors (inventory/predecessors.sql).
create or replace function kl_internal.record_client_moves(p_version kl_internal.state_versions)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.moves (state_id, version_no, from_address, to_address)
    select distinct p_version.state_id, p_version.version_no, link.previous_address, object.address
    from unnest(kl_internal.opened_ids(p_version)) as opened (id)
    cross join lateral kl_internal.link_to(p_version.state_id, opened.id) as link
    cross join lateral kl_internal.object_of(p_version.state_id, opened.id) as object
    where link.relation = 'moved';
$$;

-- The command that reverses a move between states, or null if its addresses were not recorded.
create or replace function kl_internal.command_to_move_back(
    p_state      kl_internal.states,
    p_version_no bigint
)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select format(
        case
            when move.has_arrived then 'kl state mv -state %1$s -to-state %2$s %3$s'
            else 'kl state mv -state %2$s -to-state %1$s %3$s'
        end,
        kl_internal.shell_word(kl_internal.short_name(p_state)),
        kl_internal.shell_word(move.other_state),
        string_agg(
            kl_internal.shell_word(move.to_address) || ' '
                || kl_internal.shell_word(move.from_address),
            ' ' order by move.to_address
        )
    )
    from kl_internal.moves as move
    where move.state_id = p_state.id and move.version_no = p_version_no
    group by move.has_arrived, move.other_state;
$$;
