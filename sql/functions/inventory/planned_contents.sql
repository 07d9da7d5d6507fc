-- What the plan of kl apply says about the contents that one of its versions has opened.
-- history/planned_actions.sql records the plan, and predecessors.sql uses the answer.

-- The run that wrote a version, or null if the actions of its plan are unknown.
create or replace function kl_internal.planned_run(p_version kl_internal.state_versions)
returns uuid
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    return (
        select run.id
        from kl_internal.apply_runs as run
        where run.state_id = p_version.state_id and run.replaced_ids is not null
            and run.id = kl_internal.uuid_or_null(p_version.run_id)
    );
end;
$$;

-- One row for each of the contents p_opened whose object the plan of the run p_run_id changes.
create or replace function kl_internal.planned_contents(
    p_state_id uuid,
    p_run_id   uuid,
    p_opened   bigint[]
)
returns table (id bigint, is_created boolean, moved_from uuid)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    select object.id, planned.is_created, planned.moved_from
    from unnest(p_opened) as opened (id)
    cross join lateral kl_internal.object_of(p_state_id, opened.id) as object
    cross join lateral (
        select planned.is_created, planned.moved_from
        from kl_internal.run_objects as planned
        where planned.state_id = p_state_id and planned.run_id = p_run_id
            and planned.path_digest = kl_internal.text_digest(object.path)
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as planned;
end;
$$;

-- Link each object that the plan only moves, or moves and updates, to its content at the old
-- address. Returns the contents of p_closed and p_opened that remain.
create or replace function kl_internal.record_planned_moves(
    p_state_id     uuid,
    p_run_id       uuid,
    inout p_closed bigint[],
    inout p_opened bigint[]
)
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot know the number of objects
as $$
declare
    v_moved constant bigint[] := array(
        select planned.id
        from kl_internal.planned_contents(p_state_id, p_run_id, p_opened) as planned
        where planned.moved_from is not null and not planned.is_created
    );
begin
    if v_moved = '{}' then
        return;
    end if;
    with recorded as (
        insert into kl_internal.predecessors (
            state_id, id, previous_id, first_seen_at, relation, previous_address, is_found
        )
        select
            p_state_id, planned.id, closed.id, closed.first_seen_at, 'moved', closed.address,
            closed.is_found
        from kl_internal.planned_contents(p_state_id, p_run_id, v_moved) as planned
        join kl_internal.identities_of(p_state_id, p_closed) as closed
            on kl_internal.text_digest(closed.path) = planned.moved_from
        -- A content that this run has written belongs to the next object at the old address.
        where p_run_id::text is distinct from (
            select version.run_id
            from kl_internal.object_of(p_state_id, closed.id) as object
            cross join lateral kl_internal.version_of(p_state_id, object.opened_no) as version
        )
        returning id, previous_id
    )
    select
        array(select unnest(p_closed) except select link.previous_id from recorded as link),
        array(select unnest(p_opened) except select link.id from recorded as link)
    into p_closed, p_opened;
end;
$$;
