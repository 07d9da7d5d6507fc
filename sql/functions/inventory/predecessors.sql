-- A "content" is a row of kl_internal.objects: one object's values during a range of versions. A
-- write only closes (ends) some contents and opens (inserts) others, and does not say what happened
-- to the real objects. So this function links each content that p_version opened to an earlier one,
-- its predecessor, in the table kl_internal.predecessors. It takes the first of these that exists:
--
-- 1. The same object at the same address (object_identity.sql). The relation is "updated" if an
--    argument or the taint has changed (record_bookkeeping.sql has the exact rule), "bookkeeping"
--    after any other difference, such as a new dependency, or else "identical".
-- 2. The same object at another address: "moved". Becoming deposed is "bookkeeping".
-- 3. The last object that had the address: "restored" if it is the same object, which had only left
--    the state, or else "successor". A successor within the same run is a replacement.
--
-- If kl apply wrote the version, its plan overrules these guesses (history/planned_actions.sql).
--
-- Except for a successor, the content inherits the time at which its object was first seen, and
-- whether that is its real age (unknown_ages.sql).
--
-- Example: v1 has a (cloud ID 1) and b (ID 2). v2 has c (ID 1), and v3 adds b (ID 3). Then c has
-- moved from a, and was first seen in v1. The new b is the successor of the old b, first seen in
-- v3.
create or replace function kl_internal.record_predecessors(p_version kl_internal.state_versions)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_closed  bigint[];
    v_opened  bigint[];
    v_run_id  uuid;
    v_rest    record;
    -- The opened contents at whose addresses the plan creates objects. Null without a plan.
    v_created bigint[];
    v_paired  bigint := 0;
begin
    perform kl_internal.record_unknown_past(p_version);
    if p_version.version_no = 1 then
        return;
    end if;
    v_opened := kl_internal.opened_ids(p_version);
    if v_opened = '{}' then
        return;
    end if;
    v_closed := kl_internal.closed_ids(p_version, kl_internal.compared_version(p_version));
    v_run_id := kl_internal.planned_run(p_version);
    if v_run_id is not null then
        v_rest := kl_internal.record_planned_moves(
            p_version.state_id, v_run_id, v_closed, v_opened
        );
        v_closed := v_rest.p_closed;
        v_opened := v_rest.p_opened;
        v_created := array(
            select planned.id
            from kl_internal.planned_contents(p_version.state_id, v_run_id, v_opened) as planned
            where planned.is_created
        );
    end if;
    if v_closed <> '{}' then
        v_paired := kl_internal.pair_objects(
            p_version.state_id, v_closed, p_version, v_opened, v_created
        );
    end if;
    if v_paired < cardinality(v_opened) then
        perform kl_internal.record_successors(p_version, v_opened, v_created);
    end if;
end;
$$;

-- Link the opened contents to the closed contents of the same objects: first at the same address
-- (step 1), then at other addresses (step 2). Returns the number of pairs. p_created: the opened
-- contents at whose addresses the version's plan creates objects, or null if it has no known plan.
create or replace function kl_internal.pair_objects(
    p_old_state_id uuid,
    p_closed       bigint[],
    p_version      kl_internal.state_versions,
    p_opened       bigint[],
    p_created      bigint[] default null
)
returns bigint
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot know the number of objects
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_is_one_state constant boolean := p_old_state_id = p_version.state_id;
    v_pairs        bigint := 0;
    v_moves        bigint := 0;
    v_old_ids      bigint[];
    v_new_ids      bigint[];
begin
    -- Step 1, which a move between two states skips. It leaves only the unpaired contents in
    -- p_closed and p_opened, for step 2.
    if v_is_one_state or p_version.source <> 'move' then
        with compared as materialized (
            select
                closed.id as old_id, opened.id as new_id, closed.first_seen_at, closed.changed_at,
                closed.is_found, opened.mode = 'managed' as is_managed,
                case when closed.id is not null and opened.id is not null then coalesce(
                    kl_internal.relation_in_place(
                        closed, opened, p_version,
                        p_created is not null and opened.id not in (select unnest(p_created))
                    ),
                    case when p_version.source = 'rollback'
                        and kl_internal.had_content(p_version.state_id, closed.id, opened.id)
                        then 'updated'
                    end
                ) end as relation
            from kl_internal.identities_of(p_old_state_id, p_closed) as closed
            full join kl_internal.identities_of(p_version.state_id, p_opened) as opened
                on opened.path = closed.path
        ),
        recorded as (
            insert into kl_internal.predecessors
            select
                p_version.state_id, pair.new_id, case when v_is_one_state then pair.old_id end,
                pair.first_seen_at,
                case when pair.relation <> 'updated' then pair.changed_at end, pair.relation,
                null, pair.is_found
            from compared as pair
            where pair.relation is not null
        )
        select
            count(pair.relation),
            array_remove(array_agg(pair.old_id) filter (where pair.relation is null), null),
            array_remove(array_agg(pair.new_id) filter (where pair.relation is null), null),
            array_agg(pair.old_id) filter (where pair.relation = 'updated' and pair.is_managed),
            array_agg(pair.new_id) filter (where pair.relation = 'updated' and pair.is_managed)
        into v_pairs, p_closed, p_opened, v_old_ids, v_new_ids
        from compared as pair;
        perform kl_internal.record_bookkeeping(
            p_old_state_id, v_old_ids, p_version.state_id, v_new_ids
        );
    end if;
    if p_created <> '{}' then
        -- An object that the plan creates has not moved, even if it has a destroyed one's name. But
        -- one that the plan moves and replaces may be saved between those two steps.
        p_opened := array(
            select unnest(p_opened)
            except
            select planned.id
            from kl_internal.planned_contents(
                p_version.state_id, kl_internal.planned_run(p_version), p_opened
            ) as planned
            where planned.is_created and planned.moved_from is null
        );
    end if;
    if p_closed <> '{}' and p_opened <> '{}' then
        insert into kl_internal.predecessors
        select move.*
        from kl_internal.find_moves(p_old_state_id, p_closed, p_version.state_id, p_opened) as move;
        get diagnostics v_moves = row_count;
    end if;
    return v_pairs + v_moves;
end;
$$;

-- Whether the object that a rollback overwrites (content p_closed) once had the values that the
-- rollback restores (content p_restored). If so, the caller treats both as the same object, even if
-- an edit or a refresh has changed its ID in between.
create or replace function kl_internal.had_content(
    p_state_id uuid,
    p_closed   bigint,
    p_restored bigint
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller turns it off
set enable_seqscan = off  -- the table grows
as $$
declare
    v_earlier constant bigint[] := array(
        select past.id
        from kl_internal.object_of(p_state_id, p_restored) as restored
        cross join lateral (
            select past.id, past.digest
            from kl_internal.objects as past
            where past.state_id = p_state_id and past.closed_no is not null
                and past.path = restored.path
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as past
        where past.digest = restored.digest
    );
begin
    return exists (
        select
        from kl_internal.identities_of(p_state_id, v_earlier) as earlier
        join kl_internal.identities_of(p_state_id, array[p_closed]) as closed using (first_seen_at)
    );
end;
$$;

-- Step 2: return a row for kl_internal.predecessors for each object that was closed at one address
-- and opened at another. If several objects have the same cloud ID, they are paired in the order of
-- their attributes. Inlined.
create or replace function kl_internal.find_moves(
    p_old_state_id uuid,
    p_closed       bigint[],
    p_state_id     uuid,
    p_opened       bigint[]
)
returns setof kl_internal.predecessors
language sql stable
as $$
    with ranked as materialized (
        select
            side.is_closed, object.id, object.path, object.address, object.kind, object.arn,
            object.unique_id, object.creation_mark, object.first_seen_at, object.changed_at,
            object.is_found, identity.key,
            row_number() over (
                partition by side.is_closed, object.kind, identity.key
                order by
                    object.arn, object.creation_mark, object.document -> 'attributes', object.path
            ) as rank
        from (values (true, p_old_state_id, p_closed), (false, p_state_id, p_opened))
            as side (is_closed, state_id, ids)
        cross join lateral kl_internal.identities_of(side.state_id, side.ids) as object
        cross join lateral kl_internal.text_digest(coalesce(
            object.unique_id, object.parent || '/' || object.object_id,
            object.document ->> 'attributes'
        )) as identity (key)
    ),
    candidates as materialized (
        select closed.*, opened.id as new_id, opened.path as new_path, opened.address as new_address
        from ranked as closed
        join ranked as opened
            on (opened.kind, opened.key, opened.rank) = (closed.kind, closed.key, closed.rank)
        where closed.is_closed and not opened.is_closed
            and (p_old_state_id, closed.path) <> (p_state_id, opened.path)
            and (closed.creation_mark <> opened.creation_mark) is not true
            and (closed.arn <> opened.arn and closed.unique_id is null) is not true
    ),
    -- Find the resource blocks whose instances only seem to move, and report no moves for them. If
    -- count runs over a list that loses its first name, the other names shift down by one index,
    -- but Terraform has replaced those instances. The sign is a move to an address whose previous
    -- object has not moved away, which Terraform never does.
    shifted as (
        select kl_internal.config_path(candidate.new_address) as config_path
        from candidates as candidate
        join ranked as occupant on occupant.is_closed and occupant.path = candidate.new_path
        where p_old_state_id = p_state_id
            and not exists (select from candidates as other where other.id = occupant.id)
    )
    select
        p_state_id, move.new_id, case when p_old_state_id = p_state_id then move.id end,
        move.first_seen_at, case when kept.has_same_address then move.changed_at end,
        case when kept.has_same_address then 'bookkeeping' else 'moved' end,
        case when not kept.has_same_address then move.address end, move.is_found
    from candidates as move
    cross join lateral (
        select (p_old_state_id, move.address) = (p_state_id, move.new_address)
    ) as kept (has_same_address)
    where not exists (
        select from shifted where shifted.config_path = kl_internal.config_path(move.new_address)
    );
$$;

-- Step 3: link each opened content that has no predecessor yet to the last one at its address,
-- unless that object has moved to another address. p_created: as for pair_objects.
create or replace function kl_internal.record_successors(
    p_version kl_internal.state_versions,
    p_opened  bigint[],
    p_created bigint[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_earlier int8multirange;
begin
    with pairs as materialized (
        select
            opened.id as new_id, previous.id as old_id, previous.closed_no,
            restored.first_seen_at, restored.is_found
        from unnest(p_opened) as opened (id)
        cross join lateral (
            select past.id, past.closed_no
            from (
                select past.id, past.closed_no
                from kl_internal.objects as past
                where past.state_id = p_version.state_id and past.closed_no is not null
                    and past.path = (
                        select object.path
                        from kl_internal.objects as object
                        where object.state_id = p_version.state_id and object.id = opened.id
                    )
                offset 0  -- forces the index on path, not the index on version
            ) as past
            where past.closed_no <= p_version.version_no and not exists (
                select
                from kl_internal.predecessors as link
                where link.state_id = p_version.state_id and link.id = opened.id
            )
            order by past.closed_no desc
            limit 1
        ) as previous
        cross join lateral kl_internal.version_of(p_version.state_id, previous.closed_no) as ending
        left join lateral (
            select forgotten.first_seen_at, forgotten.is_found
            from kl_internal.identities_of(p_version.state_id, array[previous.id]) as forgotten
            cross join kl_internal.identities_of(p_version.state_id, array[opened.id]) as back
            where previous.closed_no < p_version.version_no
                and opened.id not in (select unnest(p_created))
                and kl_internal.relation_in_place(forgotten, back, p_version) is not null
                -- An equal cloud ID may be a reused name, as for a bucket, so it does not prove
                -- that the same object is back. Require an equal unique ID, or an operation that
                -- changes only the state, such as state rm.
                and (
                    forgotten.unique_id = back.unique_id
                    or ending.source in ('remove', 'move') or ending.operation = 'state-rm'
                    or p_version.source = 'rollback' or p_version.operation = 'state-push'
                )
            -- "offset 0" skips both identity lookups unless an earlier version vacated the address.
            offset 0
        ) as restored on true
        where not exists (
            select
            from kl_internal.links_from(p_version.state_id, previous.id) as link
            where link.relation = 'moved'
        )
    ),
    recorded as (
        insert into kl_internal.predecessors (
            state_id, id, previous_id, first_seen_at, is_found, relation
        )
        select
            p_version.state_id, pair.new_id, pair.old_id, pair.first_seen_at,
            pair.is_found is true,
            case when pair.first_seen_at is null then 'successor' else 'restored' end
        from pairs as pair
    )
    select range_agg(int8range(pair.closed_no, pair.closed_no, '[]')) into v_earlier
    from pairs as pair
    where pair.closed_no < p_version.version_no;
    -- Queue the earlier versions that removed the previous objects, so that their rows in
    -- kl_internal.indexed_changes are recomputed. What was recorded as a removal may now be the
    -- first half of a replacement.
    perform kl_internal.invalidate_versions(p_version.state_id, v_earlier);
end;
$$;

-- The rows of kl_internal.predecessors whose predecessor is the content p_id. Inlined.
create or replace function kl_internal.links_from(p_state_id uuid, p_id bigint)
returns setof kl_internal.predecessors
language sql stable rows 1
as $$
    select link.*
    from (
        select link.*
        from kl_internal.predecessors as link
        where link.previous_id = p_id
        offset 0  -- forces the index on previous_id, even if statistics say the state is empty
    ) as link
    where link.state_id = p_state_id;
$$;
