-- Comparing addresses makes a move look like a removal and an addition. These functions follow the
-- links of inventory/predecessors.sql instead, which say which revisions belong to one object.

-- The rows of kl_internal.own_changes, except that an object which has moved is one row, at its
-- address in p_to_no. previous_address is its address in p_from_no, and null in all other rows.
create or replace function kl_internal.followed_changes(
    p_state_id uuid,
    p_from_no  bigint,
    p_to_no    bigint,
    p_others   int8multirange
)
returns table (
    path             text,
    address          text,
    deposed          text,
    block            uuid,
    old_id           bigint,
    new_id           bigint,
    previous_address text
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
as $$
declare
    v_low        constant bigint := least(p_from_no, p_to_no);
    v_high       constant bigint := greatest(p_from_no, p_to_no);
    v_is_forward constant boolean := p_from_no <= p_to_no;
begin
    if v_low = 0 or not exists (
        select
        from kl_internal.objects as written
        cross join lateral kl_internal.link_to(p_state_id, written.id) as link
        where written.state_id = p_state_id and written.opened_no > v_low
            and written.opened_no <= v_high and link.relation = 'moved'
    ) then
        return query
        select change.*, null::text
        from kl_internal.own_changes(p_state_id, p_from_no, p_to_no, p_others) as change;
        return;
    end if;
    return query
    with changes as materialized (
        select
            change.*, case when v_is_forward then change.new_id else change.old_id end as later_id,
            case when v_is_forward then change.old_id else change.new_id end as earlier_id
        from kl_internal.own_changes(p_state_id, p_from_no, p_to_no, p_others) as change
    ),
    -- Each later revision, with the revision of the same object that it has superseded.
    origins as (
        select later.later_id, later.address, (
            select revision.id
            from kl_internal.earlier_revisions(p_state_id, later.later_id, v_low) as revision
            where revision.id in (select earlier.earlier_id from changes as earlier)
            order by revision.distance
            limit 1
        ) as earlier_id
        from changes as later
        where later.later_id is not null
    ),
    moves as materialized (
        select distinct on (origin.earlier_id)
            case when v_is_forward then origin.earlier_id else origin.later_id end as old_id,
            case when v_is_forward then origin.later_id else origin.earlier_id end as new_id
        from origins as origin
        cross join lateral kl_internal.object_of(p_state_id, origin.earlier_id) as earlier
        where earlier.address <> origin.address
        order by origin.earlier_id, origin.later_id
    )
    select new.path, new.address, new.deposed, new.block, old.id, new.id, old.address
    from moves as move
    cross join lateral kl_internal.object_of(p_state_id, move.old_id) as old
    cross join lateral kl_internal.object_of(p_state_id, move.new_id) as new
    union all
    -- Another object may have left or taken the address of a moved one.
    select rest.*, null
    from (
        select
            change.path, change.address, change.deposed, change.block,
            case when change.old_id not in (select move.old_id from moves as move)
                then change.old_id
            end as old_id,
            case when change.new_id not in (select move.new_id from moves as move)
                then change.new_id
            end as new_id
        from changes as change
    ) as rest
    where coalesce(rest.old_id, rest.new_id) is not null;
end;
$$;

-- The revision p_id and the earlier revisions of the same object, at any address, back to the one
-- that version p_down_to had. distance is 0 for p_id. relation says how a revision follows the next
-- earlier one, as in kl_internal.predecessors. The list ends where the object was created, arrived
-- from another state, or was pruned. Inlined.
create or replace function kl_internal.earlier_revisions(
    p_state_id uuid,
    p_id       bigint,
    p_down_to  bigint default 0
)
returns table (id bigint, opened_no bigint, relation text, distance integer)
language sql stable rows 5
as $$
    with recursive revisions (id, opened_no, relation, distance, previous_id) as (
        select null::bigint, null::bigint, null::text, -1, p_id
        union all
        select object.id, object.opened_no, link.relation, later.distance + 1, case
            when object.opened_no <= p_down_to or link.relation = 'successor' then null
            -- Outputs have no links, and never move.
            when starts_with(object.address, 'output.') then (
                select replaced.id
                from kl_internal.objects as replaced
                where replaced.state_id = p_state_id and replaced.closed_no = object.opened_no
                    and replaced.path = object.path
            )
            else link.previous_id
        end
        from revisions as later
        cross join lateral kl_internal.object_of(p_state_id, later.previous_id) as object
        left join lateral kl_internal.link_to(p_state_id, object.id) as link on true
    )
    select revision.id, revision.opened_no, revision.relation, revision.distance
    from revisions as revision
    where revision.distance >= 0;
$$;

-- A key that sorts paths and names as people expect, with [2] before [10], and ship_2 before
-- ship_10. It pads each number to 20 digits. Use it with collate "C". Inlined.
create or replace function kl_internal.natural_key(p_text text)
returns text
language sql immutable parallel safe
as $$
    select pg_catalog.regexp_replace(
        pg_catalog.regexp_replace(p_text, '[0-9]+', pg_catalog.repeat('0', 20) || '\&', 'g'),
        '0*([0-9]{20})', '\1', 'g'
    );
$$;
