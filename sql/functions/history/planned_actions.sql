-- Two versions of a state do not always show what happened between them. A database that was
-- dropped and created again can have the same attributes, and a renamed one has another ID. But
-- kl apply has the plan, so its actions decide:
--
-- 1. When the run begins, record_planned_actions stores what the plan creates and moves.
-- 2. At each save, inventory/predecessors.sql follows the planned moves, and treats every object
--    that the plan does not create as the one that was there before.
-- 3. Terraform also saves before a replacement, and may fail before it gets to one. So a save shows
--    a replacement only if the attributes do. At the end of the run, record_replacements adds the
--    others: all after a success, and otherwise those that Terraform has reported as done.

-- Step 1. p_objects: as for kl.begin_scoped_apply, which has already filled run_objects.
create or replace function kl_internal.record_planned_actions(
    p_state_id uuid,
    p_run_id   uuid,
    p_objects  json
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_planned  record;
    v_replaced bigint[] := '{}';
begin
    if p_objects -> 0 -> 'actions' is null then
        return;
    end if;
    for v_planned in
        select
            kl_internal.object_path(given.address, given.deposed) as path,
            'create' = any (given.actions) as is_created, stored.id, stored.path as stored_path
        from json_to_recordset(p_objects)
            as given (address text, deposed text, moved_from text, actions text[])
        left join lateral kl_internal.open_object(
            p_state_id,
            kl_internal.object_path(coalesce(given.moved_from, given.address), given.deposed)
        ) as stored on true
        where 'create' = any (given.actions) or given.moved_from is not null
    loop
        update kl_internal.run_objects as planned
        set is_created = v_planned.is_created,
            moved_from = coalesce(
                kl_internal.text_digest(nullif(v_planned.stored_path, v_planned.path)),
                planned.moved_from
            )
        where planned.state_id = p_state_id and planned.run_id = p_run_id
            and planned.path_digest = kl_internal.text_digest(v_planned.path);
        if v_planned.is_created and v_planned.id is not null then
            v_replaced := v_replaced || v_planned.id;
        end if;
    end loop;
    update kl_internal.apply_runs as run
    set replaced_ids = v_replaced
    where run.state_id = p_state_id and run.id = p_run_id;
end;
$$;

-- Step 3. p_reached: the only addresses at which the run has carried out its plan, or null for all.
-- The caller holds the row lock of the state.
create or replace function kl_internal.record_replacements(
    p_run     kl_internal.apply_runs,
    p_reached text[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_missed    record;
    v_unwritten bigint[];
begin
    -- Find the current rows of the objects that the history still takes for the replaced ones.
    for v_missed in
        select content.id, content.version_no, version.run_id
        from unnest(p_run.replaced_ids) as replaced (id)
        cross join lateral kl_internal.later_contents(p_run.state_id, replaced.id) as content
        cross join lateral kl_internal.version_of(p_run.state_id, content.version_no) as version
        -- A replaced object that is still deposed has another path than its address.
        where content.closed_no is null and (p_reached is null or content.path in (
            select kl_internal.address_path(reached.address)
            from unnest(p_reached) as reached (address)
        ))
    loop
        if v_missed.run_id is distinct from p_run.id::text then
            v_unwritten := v_unwritten || v_missed.id;
            continue;
        end if;
        update kl_internal.predecessors as link
        set relation = 'successor', first_seen_at = null, changed_at = null,
            previous_address = null, is_found = false
        where link.state_id = p_run.state_id and link.id = v_missed.id;
        perform kl_internal.invalidate_versions(
            p_run.state_id,
            int8multirange(int8range(v_missed.version_no, v_missed.version_no, '[]'))
        );
    end loop;
    if v_unwritten is not null then
        perform kl_internal.write_again(p_run, v_unwritten);
    end if;
end;
$$;

-- Give new rows to objects that equal the ones which they have replaced, in a version with the
-- operation "replace". Terraform has saved nothing new for them. The document and its serial stay
-- the same, so no client notices this version.
create or replace function kl_internal.write_again(p_run kl_internal.apply_runs, p_ids bigint[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_base constant kl_internal.state_versions := kl_internal.current_version(p_run.state_id);
    v_head kl_internal.document_head;
begin
    if v_base.encrypted then
        return;
    end if;
    perform kl_internal.stage_copies(p_run.state_id, p_ids);

    v_head.serial := v_base.serial;
    perform set_config('kl.actor', p_run.actor, true);
    perform kl_internal.write_version(
        p_run.state_id,
        kl_internal.new_origin(
            p_source => 'apply', p_operation => 'replace', p_run_id => p_run.id::text
        ),
        p_ids, '{}', v_head
    );
end;
$$;
