-- The rule: a provider's read opens a finding for each part of an object that differs from its
-- intended value, and ends the findings of the parts that do not. A part is a field or an element
-- (fields.sql).
--
-- The intended value is the stored one, unless the part already has a finding. A refresh stores the
-- drifted value, so afterwards only the finding's before_id has the intended one. judge_parts.sql
-- makes the decision for each part.
--
-- A "reading" pairs a stored object with what its provider returned. To "judge" it is to apply this
-- rule. An "owner" is a resource that manages a part of another object, as an aws_route manages one
-- route in a route table's "shared" collection of routes (shared_arguments.sql).

-- Open, update or end the findings of the objects in p_readings.
-- p_origin: the refresh or write that the readings come from.
-- p_are_unset: treat the compared arguments as not set by the objects' resource blocks. The caller
-- passes true if a plan has shown that.
create or replace function kl_internal.judge_readings(
    p_origin    kl_internal.reading_origin,
    p_readings  kl_internal.reading[],
    p_are_unset boolean default false
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id constant uuid := p_origin.state_id;
    v_item     record;
    v_kind     text[];
    v_schema   jsonb;
    v_shared   jsonb;
    -- When the last successful refresh of the whole state began. A missing element is not drift if
    -- its owner was removed after this time. Earlier removals are disregarded, because that refresh
    -- has already stored their effect.
    v_last_at  constant timestamptz := (
        select run.started_at from kl_internal.last_stored_refresh(v_state_id, '') as run
    );
begin
    -- Update kl_internal.claims, the index in which owners are looked up.
    perform kl_internal.index_claims(v_state_id);
    for v_item in
        with policies as materialized (
            select shared.type, shared.argument
            from kl_internal.shared_arguments as shared
            where kl_internal.is_plain_policy(shared.argument, shared.options)
        )
        select
            reading, object, array[block.type, coalesce(object.provider, block.provider)] as kind
        from unnest(p_readings) as reading
        cross join lateral kl_internal.object_of(
            v_state_id, coalesce(reading.live_id, reading.stored_id)
        ) as object
        cross join lateral kl_internal.block_of(v_state_id, object.block) as block
        -- Skip an unchanged object without findings, unless it may have a part that lacks an owner:
        -- an element of a shared collection, or a non-empty policy (parts_to_judge.sql).
        where block.mode = 'managed' and (
            reading.live_id is distinct from reading.stored_id
            or block.type in (
                select shared.type
                from kl_internal.shared_arguments as shared
                where shared.key is not null
            )
            or exists (
                select
                from policies as policy
                where policy.type = block.type and not kl_internal.is_empty(
                    kl_internal.real_attributes(v_state_id, object.id) -> policy.argument
                )
            )
            or (select count(*) > 0 from kl_internal.watched_findings(v_state_id, object.path))
        )
        order by kind
    loop
        if (v_item.reading).live_id is null then
            perform kl_internal.judge_deletion(p_origin, v_item.reading, v_item.object);
            continue;
        end if;
        if v_item.kind is distinct from v_kind then
            v_kind := v_item.kind;
            v_schema := kl_internal.type_block(v_state_id, v_kind[1], v_kind[2]);
            v_shared := kl_internal.shared_arguments_of(v_kind[1]);
        end if;
        perform kl_internal.judge_object(
            p_origin, v_item.reading, v_item.object, v_schema, v_shared, p_are_unset, v_last_at
        );
    end loop;
end;
$$;

-- Judge each part of an object that still exists. If the object has changed, but no finding covers
-- any of the change, record it as "computed" or "normalized".
-- p_shared: the result of kl_internal.shared_arguments_of for the object's type.
-- p_are_unset: treat all arguments as not set by the object's block.
-- p_last_at: when the last successful refresh of the whole state began.
create or replace function kl_internal.judge_object(
    p_origin    kl_internal.reading_origin,
    p_reading   kl_internal.reading,
    p_live      kl_internal.objects,
    p_schema    jsonb,
    p_shared    jsonb,
    p_are_unset boolean,
    p_last_at   timestamptz
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_state_id   constant uuid := p_origin.state_id;
    v_is_same    constant boolean := p_reading.stored_id = p_reading.live_id;
    v_live       constant jsonb := kl_internal.real_attributes(v_state_id, p_reading.live_id);
    v_stored     constant jsonb := case
        when v_is_same then v_live
        else kl_internal.real_attributes(v_state_id, p_reading.stored_id)
    end;
    v_ignored    constant text := kl_internal.ignored_pattern(v_state_id, p_live.address);
    v_values     constant jsonb := kl_internal.watched_values(v_state_id, p_live.path, p_shared);
    v_judged     constant jsonb := kl_internal.judged_values(v_live, p_shared);
    v_compared   constant kl_internal.compared_object := kl_internal.new_compared_object(
        p_state_id => v_state_id,
        p_path => p_live.path::text,
        p_stored_id => p_reading.stored_id,
        p_live_id => p_reading.live_id,
        p_stored => case
            when v_is_same then v_judged
            else kl_internal.judged_values(v_stored, p_shared)
        end,
        p_live => v_judged,
        p_schema => p_schema,
        p_shared => p_shared,
        p_ignored => v_ignored,
        p_set_arguments => case
            when p_are_unset then '{}'
            when p_shared is not null then kl_internal.arguments_set_for(v_state_id, p_live.address)
        end,
        p_last_read_at => p_last_at
    );
    v_part       kl_internal.part;
    -- Whether the object is unchanged, or a finding accounts for some of its change.
    v_is_covered boolean := v_is_same;
begin
    -- The object exists, so end any finding that says it was deleted.
    perform kl_internal.end_findings(p_origin, array(
        select finding.id
        from kl_internal.watched_findings(v_state_id, p_live.path) as finding
        where finding.kind = 'deleted'
    ));
    if v_values is not null then
        perform kl_internal.widen_findings(v_state_id, p_live.path, p_reading.live_id);
    end if;
    for v_part in
        select part.*
        from kl_internal.parts_to_judge(p_origin, v_compared) as part
        where p_reading.arguments is null
            or kl_internal.effective_name(v_live, part.argument) = any (p_reading.arguments)
    loop
        if kl_internal.judge_part(
            p_origin, p_reading, p_live, v_part, p_schema, v_values, v_ignored
        ) then
            v_is_covered := v_is_covered or v_part.stored <> v_part.live;
        end if;
    end loop;
    if not v_is_covered and p_reading.arguments is null then
        perform kl_internal.note_harmless_change(p_origin, p_reading, p_live, case
            when kl_internal.value_change(v_stored, v_live, p_schema) is null then 'normalized'
            else 'computed'
        end);
    end if;
end;
$$;

-- Record a change that needs no attention, such as a new schema version, or a security group rule
-- that another resource manages. An object has at most one such open row, for its last change.
create or replace function kl_internal.note_harmless_change(
    p_origin  kl_internal.reading_origin,
    p_reading kl_internal.reading,
    p_live    kl_internal.objects,
    p_kind    text
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    delete from kl_internal.drift as note
    where note.open_state = p_origin.state_id and note.path = p_live.path
        and note.argument = '' and note.kind <> 'deleted';
    insert into kl_internal.drift (
        state_id, path, address, deposed, kind, before_id, after_id, found_no, found_at, run_id,
        is_stored
    )
    values (
        p_origin.state_id, p_live.path, p_live.address, p_live.deposed, p_kind, p_reading.stored_id,
        p_reading.live_id, p_origin.version_no, p_origin.judged_at, p_origin.run_id,
        p_origin.is_stored
    );
end;
$$;

-- Open or update the "deleted" finding of an object that its provider did not find. If nothing
-- confirms the deletion (p_reading.is_kept), the object stays in the state, and the finding's
-- after_id refers to it. Once the deletion is confirmed, after_id is null, and the object's other
-- findings end.
create or replace function kl_internal.judge_deletion(
    p_origin  kl_internal.reading_origin,
    p_reading kl_internal.reading,
    p_stored  kl_internal.objects
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_kept_id constant bigint := case when p_reading.is_kept then p_stored.id end;
begin
    -- Record no unconfirmed deletion if the client suspects the wrong account or region
    -- (is_doubtful), and the object has an open changed or tolerated finding. That finding stays as
    -- it is.
    if p_reading.is_kept and p_reading.is_doubtful and exists (
        select
        from kl_internal.watched_findings(p_origin.state_id, p_stored.path) as finding
        where finding.kind in ('changed', 'tolerated') and finding.settled_at is null
    ) then
        return;
    end if;
    -- A failed refresh removes nothing, so the object keeps its other findings.
    if not p_reading.is_kept and p_origin.is_stored then
        perform kl_internal.end_findings(p_origin, array(
            select finding.id
            from kl_internal.watched_findings(p_origin.state_id, p_stored.path) as finding
            where finding.kind <> 'deleted'
        ));
    end if;

    update kl_internal.drift as finding
    set after_id = v_kept_id, before_id = p_stored.id,  -- lost_objects.sql reads it again
        -- Assign the finding to the refresh that confirms the deletion, so that this refresh
        -- reports it again.
        run_id = case
            when finding.after_id is not null and v_kept_id is null then p_origin.run_id
            else finding.run_id
        end
    where finding.watched_state = p_origin.state_id and finding.path = p_stored.path
        and finding.kind = 'deleted';
    if not found then
        insert into kl_internal.drift (
            state_id, path, address, deposed, kind, before_id, after_id, found_no, found_at, run_id,
            is_stored
        )
        values (
            p_origin.state_id, p_stored.path, p_stored.address, p_stored.deposed, 'deleted',
            p_stored.id, v_kept_id, p_origin.version_no, p_origin.judged_at, p_origin.run_id,
            p_origin.is_stored
        );
    end if;
end;
$$;

-- End the findings p_ids, so that later refreshes and writes disregard them. An accepted finding
-- keeps the time and the reason of its acceptance. p_by: the value for kl.drift_history.settled_by.
create or replace function kl_internal.end_findings(
    p_origin kl_internal.reading_origin,
    p_ids    bigint[],
    p_by     text default 'refresh'
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_id bigint;
begin
    -- Update one row at a time, because a generic plan for "= any" may scan the whole state.
    foreach v_id in array p_ids loop
        update kl_internal.drift as finding
        set settled_no = p_origin.version_no, settled_by = coalesce(finding.settled_by, p_by),
            settled_at = coalesce(finding.settled_at, p_origin.judged_at)
        where finding.state_id = p_origin.state_id and finding.id = v_id;
    end loop;
end;
$$;

-- An object's "watched" findings: those that are open, or accepted and not yet ended. An accepted
-- finding is watched so that no refresh reports its value again. Inlined.
create or replace function kl_internal.watched_findings(p_state_id uuid, p_path text)
returns setof kl_internal.drift
language sql stable rows 1
as $$
    select finding.*
    from kl_internal.drift as finding
    where finding.watched_state = p_state_id and finding.path = p_path
    offset 0;  -- forces an index lookup, whatever the row estimates
$$;
