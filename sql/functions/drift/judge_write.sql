-- The rule: drift is a change that a provider has reported and Terraform has not made. It stays
-- open until there is evidence that it is over, or until a user accepts it (accept_drift.sql).
--
-- A refresh stores what it finds, so the state no longer shows the difference. A row of the table
-- drift therefore keeps both sides: before_id is the object before the change, and after_id is the
-- current object, or null if the refresh has removed it. open_state is null once the row is
-- settled.
--
-- 1. Find. Each managed object that a refresh changes or removes has drift, of a kind that
--    drift_kind.sql decides. kl apply reports the drift that its plan found (announce_drift.sql).
-- 2. Settle. There are two kinds of evidence: a refresh finds the previous values again, or another
--    write changes the object's attributes or taint, removes it, or creates a deleted one again.
-- 3. Follow. If a write only moves the object within its state, or changes its dependencies or
--    private data, the drift stays open, and goes with the object. So it does after an edit
--    (edited_drift.sql).
-- 4. Age. An apply that leaves the object unchanged is no evidence, because it may have used
--    -target. The drift stays open. Within the apply's scopes, it is listed as older (left_no).
--
-- An import from another backend has its own rule (imports/mirrored_drift.sql).
--
-- Example, for one instance:
--
--     version  write    size    drift
--     1        apply    small
--     2        refresh  large   found: small -> large
--     3        refresh  huge    the same row: small -> huge
--     4        apply    huge    still open, but older
--     5        apply    medium  settled by "apply"

-- Update the drift of a state for a new version. write_version calls this for every write.
-- p_source: the kind of write. p_scopes: the paths that the client's document or apply covers.
create or replace function kl_internal.settle_drift(
    p_state_id   uuid,
    p_version_no bigint,
    p_source     text,
    p_scopes     kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_ended         bigint[];
    v_has_announced boolean := false;
begin
    -- Step 1. explain_drift and apply_drift_rules give harmless drift a kind that is not listed.
    if p_source = 'refresh' then
        perform kl_internal.find_drift(p_state_id, p_version_no);
        -- Only a pushed document has scopes. commit_refresh makes these calls itself, later.
        if p_scopes <> '{}' then
            perform kl_internal.explain_drift(p_state_id);
            perform kl_internal.apply_drift_rules(p_state_id);
        end if;
    else
        v_has_announced := kl_internal.record_announced_drift(p_state_id, p_version_no);
    end if;
    if not exists (select from kl_internal.drift as drift where drift.open_state = p_state_id) then
        return;
    end if;

    if p_source in ('edit', 'rollback') then
        perform kl_internal.carry_edited_drift(p_state_id, p_version_no, p_source);
    end if;
    -- Steps 2 and 3. Drift that already points to the new objects is not affected.
    v_ended := kl_internal.follow_drift(p_state_id, p_version_no) || array(
        -- Deleted objects that were created again.
        select deletion.id
        from kl_internal.objects as opened
        cross join lateral (
            select drift.id
            from kl_internal.drift as drift
            where drift.open_state = p_state_id and drift.path = opened.path
                and drift.after_id is null
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as deletion
        where opened.state_id = p_state_id and opened.opened_no = p_version_no
    );
    if p_source <> 'refresh' or p_scopes <> '{}' then  -- commit_refresh calls rejoin_drift instead
        v_ended := v_ended || kl_internal.overwritten_drift(p_state_id, p_version_no);
    end if;
    update kl_internal.drift as drift
    set settled_no = p_version_no, settled_by = p_source, settled_at = clock_timestamp()
    where drift.state_id = p_state_id and drift.id = any (v_ended);
    if v_has_announced then
        perform kl_internal.explain_drift(p_state_id);
        perform kl_internal.apply_drift_rules(p_state_id);
    end if;

    perform kl_internal.age_drift(p_state_id, p_version_no, p_scopes);
end;
$$;

-- Step 1: record the drift of the objects that a version closed. This also settles the drift of
-- objects that are back at their previous values.
-- p_closed: only these objects count, and p_paths has the path of each in the new version.
create or replace function kl_internal.find_drift(
    p_state_id   uuid,
    p_version_no bigint,
    p_closed     bigint[] default null,
    p_paths      text[] default null
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate the row count
as $$
    with found as materialized (
        select
            coalesce(opened.path, closed.path) as path,
            coalesce(opened.address, closed.address) as address, closed.deposed,
            earlier.id as drift_id, baseline.id as before_id, opened.id as after_id,
            case
                when opened.id is null then 'deleted'
                else kl_internal.drift_kind(
                    p_state_id, baseline.body, opened.body, block.type,
                    coalesce(opened.provider, block.provider)
                )
            end as kind,
            earlier.kind <> 'normalized' as was_different
        from kl_internal.objects as closed
        left join unnest(p_closed, p_paths) as chosen (id, path) on chosen.id = closed.id
        cross join lateral (
            select block.type, block.provider
            from kl_internal.blocks as block
            where block.state_id = p_state_id and block.digest = closed.block
                and block.mode = 'managed'
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as block
        -- The object as the provider has reported it. There is none if it is gone.
        left join lateral (
            select object.id, object.path, object.address, object.body, object.provider
            from kl_internal.objects as object
            where object.state_id = p_state_id and object.path = coalesce(chosen.path, closed.path)
                and object.closed_no is null
            offset 0
        ) as opened on true
        -- An object with open drift is compared with its content before that drift. Harmless drift
        -- starts anew instead, so that it is not reported as a part of a real change.
        left join lateral (
            select drift.id, drift.kind, case
                when drift.kind = 'normalized' then null
                when drift.kind = 'computed' and opened.id is not null and kl_internal.drift_kind(
                    p_state_id, closed.body, opened.body, block.type,
                    coalesce(opened.provider, block.provider)
                ) = 'changed' then null
                else drift.before_id
            end as before_id
            from kl_internal.drift as drift
            where drift.open_state = p_state_id and drift.path = closed.path
                and drift.after_id = closed.id
            offset 0
        ) as earlier on true
        cross join lateral kl_internal.object_of(
            p_state_id, coalesce(earlier.before_id, closed.id)
        ) as baseline
        where closed.state_id = p_state_id and closed.closed_no = p_version_no
            and (p_closed is null or chosen.id is not null)
    ),
    -- The kind "normalized" means that no value differs from the baseline.
    back_to_baseline as (
        update kl_internal.drift as drift
        set settled_no = p_version_no, settled_by = 'refresh', settled_at = clock_timestamp()
        from found
        where drift.state_id = p_state_id and drift.id = found.drift_id
            and found.was_different and found.kind = 'normalized'
    ),
    drifted_again as (
        update kl_internal.drift as drift
        set kind = found.kind, before_id = found.before_id, after_id = found.after_id,
            found_no = p_version_no, left_no = null, path = found.path, address = found.address,
            reported_id = null
        from found
        where drift.state_id = p_state_id and drift.id = found.drift_id
            and not (found.was_different and found.kind = 'normalized')
    )
    insert into kl_internal.drift (
        state_id, path, address, deposed, kind, before_id, after_id, found_no
    )
    select
        p_state_id, found.path, found.address, found.deposed, found.kind, found.before_id,
        found.after_id, p_version_no
    from found
    where found.drift_id is null;
$$;

-- Step 3: for each drifted object that a version closed, find an opened one with the same
-- attributes and taint, and point the drift to it. Returns the IDs of the drift that has no such
-- successor.
create or replace function kl_internal.follow_drift(
    p_state_id   uuid,
    p_version_no bigint
)
returns bigint[]
language sql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate the row count
as $$
    with closed as materialized (
        select
            drift.id as drift_id, object.path, block.type,
            kl_internal.object_values(object.body) as object_values
        from kl_internal.objects as object
        cross join lateral (
            select drift.id
            from kl_internal.drift as drift
            where drift.open_state = p_state_id and drift.path = object.path
                and drift.after_id = object.id
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as drift
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        where object.state_id = p_state_id and object.closed_no = p_version_no
    ),
    opened as materialized (
        select
            object.id, object.path, object.address, object.deposed, block.type,
            kl_internal.object_values(object.body) as object_values
        from kl_internal.objects as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        where object.state_id = p_state_id and object.opened_no = p_version_no
            and block.type in (select closed.type from closed)
    ),
    stayed as materialized (
        select closed.drift_id, opened.id as after_id
        from closed
        join opened on opened.path = closed.path
        where closed.object_values -> 'status' = opened.object_values -> 'status'
            and kl_internal.value_change(
                closed.object_values -> 'attributes', opened.object_values -> 'attributes'
            ) is null
    ),
    -- The others may have moved. Several may have the same values, so twin_no pairs each only once.
    departed as (
        select closed.*, row_number() over (
            partition by closed.type, closed.object_values order by closed.path
        ) as twin_no
        from closed
        left join stayed on stayed.drift_id = closed.drift_id
        where stayed.drift_id is null
    ),
    arrived as (
        select opened.*, row_number() over (
            partition by opened.type, opened.object_values order by opened.path
        ) as twin_no
        from opened
        left join stayed on stayed.after_id = opened.id
        where stayed.drift_id is null
    ),
    moved as (
        select departed.drift_id, arrived.id as after_id
        from departed
        join arrived using (type, object_values, twin_no)
    ),
    followed as (
        update kl_internal.drift as drift
        set path = opened.path, address = opened.address, deposed = opened.deposed,
            after_id = opened.id
        from (select * from stayed union all select * from moved) as successor
        join opened on opened.id = successor.after_id
        where drift.state_id = p_state_id and drift.id = successor.drift_id
        returning drift.id
    )
    select array(select closed.drift_id from closed except select followed.id from followed);
$$;

-- Step 4: if an apply wrote the version, the drift that is still open in its scopes becomes older.
create or replace function kl_internal.age_drift(
    p_state_id   uuid,
    p_version_no bigint,
    p_scopes     kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    update kl_internal.drift as aged
    set left_no = p_version_no
    where aged.state_id = p_state_id and aged.id = any (array(  -- a join may become a nested loop
        select left_alone.id
        from unnest(p_scopes) as scope (range)
        cross join lateral (
            select drift.id
            from kl_internal.drift as drift
            where drift.open_state = p_state_id and drift.left_no is null
                and drift.path >= coalesce(lower(scope.range), '')
                and drift.path < coalesce(upper(scope.range), kl_internal.after_all_paths())
                -- Drift that this run has found itself is not older: no user has seen it yet.
                and not (select kl_internal.saves_of_run(p_state_id, p_version_no))
                    @> drift.found_no
            offset 0
        ) as left_alone
    )) and exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.version_no = p_version_no and (
            version.source = 'apply'
            -- Without a lock, an apply cannot be distinguished from other commands.
            or (version.source = 'http_backend' and version.operation is null)
        )
    );
end;
$$;
