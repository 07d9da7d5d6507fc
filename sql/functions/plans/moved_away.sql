-- A plan that creates the old address of a moved object may come from a checkout that predates the
-- move. This file finds the object; only the client knows whether its plan keeps the new address.

create or replace function kl.moved_away(
    p_state     text,
    p_addresses text[],
    p_actor     text,
    p_slice     text default ''
)
returns table (address text, new_address text, actor text, version_no bigint, only_warns boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_paths    constant kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
    v_caller   constant text := kl_internal.acting_credential();
begin
    return query
    select
        given.address, object.address,
        case
            when starts_with(mover.credential, 'token:') and v_caller <> mover.credential
                then format('%s (token %s)', version.actor, version.identity ->> 'token_name')
            else version.actor
        end,
        move.version_no,
        move.is_inherited or kl_internal.is_same_actor(
            mover.credential, v_caller,
            kl_internal.actor_key(version.actor, false) = kl_internal.actor_key(p_actor, false)
        )
    from unnest(p_addresses) as given (address)
    cross join lateral (
        select move.*
        from kl_internal.moves_from(v_state_id, given.address) as move
        order by move.version_no desc
        limit 1
    ) as move
    cross join lateral kl_internal.path_after_moves(move) as destination (path)
    cross join lateral kl_internal.open_object(v_state_id, destination.path) as object
    cross join lateral kl_internal.version_of(v_state_id, move.version_no) as version
    cross join kl_internal.credential_of(version.principal, version.identity) as mover (credential)
    where v_paths @> object.path and not exists (
        -- Skip an address that has had an object again since the move, because it no longer stands
        -- for the moved object.
        select
        from kl_internal.objects_ever_at(
            v_state_id, array[kl_internal.address_path(given.address)]
        ) as reused
        where reused.opened_no >= move.version_no
    )
    order by given.address;
end;
$$;

comment on function kl.moved_away(text, text[], text, text) is
'Find the objects that a state mv has moved from p_addresses to other addresses in the same state.

only_warns: reverting the move does not stop an apply, because p_actor made the move, or an upgrade
derived it from the history. Persons and tokens tell actors apart, as in kl.last_runs.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

-- Return an object's address, encoded by address_path, after p_move and all its later moves.
-- Returns null if the object has left the state.
create or replace function kl_internal.path_after_moves(p_move kl_internal.moves)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_move kl_internal.moves%rowtype := p_move;
    v_next kl_internal.moves%rowtype;
begin
    while v_move.other_state is null loop
        select later.* into v_next
        from kl_internal.moves_from(v_move.state_id, v_move.to_address) as later
        where later.version_no > v_move.version_no
        order by later.version_no
        limit 1;
        if not found then
            return kl_internal.address_path(v_move.to_address);
        end if;
        v_move := v_next;
    end loop;
    return null;
end;
$$;
