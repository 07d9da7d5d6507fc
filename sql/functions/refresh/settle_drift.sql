-- Update the drift of a state for a new version. Drift ends only on evidence: a refresh found the
-- previous values, or another write changed its attributes or taint, created it or removed it.
-- p_scopes: the paths that the write covers.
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
    if p_source = 'refresh' then
        perform kl_internal.find_drift(p_state_id, p_version_no);
        if p_scopes <> '{}' then  -- a pushed document; commit_refresh first records its deletions
            perform kl_internal.explain_drift(p_state_id);
            perform kl_internal.apply_drift_rules(p_state_id);
        end if;
    else
        v_has_announced := kl_internal.record_announced_drift(p_state_id, p_version_no);
    end if;
    if not exists (
        select from kl_internal.drift as d where d.open_state = p_state_id
    ) then
        return;
    end if;

    v_ended := kl_internal.follow_drift(p_state_id, p_version_no) || array(
        -- Deleted objects that were recreated.
        select d.id
        from kl_internal.objects as o
        cross join lateral (
            select d.id
            from kl_internal.drift as d
            where d.open_state = p_state_id and d.path = o.path and d.after_id is null
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as d
        where o.state_id = p_state_id and o.opened_no = p_version_no
    );
    update kl_internal.drift as d
    set settled_no = p_version_no, settled_by = p_source, settled_at = clock_timestamp()
    where d.state_id = p_state_id and d.id = any (v_ended);
    if v_has_announced then
        perform kl_internal.explain_drift(p_state_id);
        perform kl_internal.apply_drift_rules(p_state_id);
    end if;

    -- The apply may have used -target, so it settles no drift of objects that it left unchanged.
    -- Drift that this run has found itself is not older: nobody has had a chance to see it.
    update kl_internal.drift as d
    set left_no = p_version_no
    where d.state_id = p_state_id and d.id = any (array(  -- a join may become a nested loop
        select l.id
        from unnest(p_scopes) as r (range)
        cross join lateral (
            select l.id
            from kl_internal.drift as l
            where l.open_state = p_state_id and l.left_no is null
                and not (select kl_internal.saves_of_run(p_state_id, p_version_no)) @> l.found_no
                and l.path >= coalesce(lower(r.range), '')
                and l.path < coalesce(upper(r.range), chr(1114111))
            offset 0
        ) as l
    )) and exists (
        select
        from kl_internal.state_versions as v
        where v.state_id = p_state_id and v.version_no = p_version_no
            -- Without a lock, an apply cannot be distinguished from other commands.
            and (v.source = 'apply' or (v.source = 'http_backend' and v.operation is null))
    );
end;
$$;

-- Record the drift that a refresh found. An object that had drifted before is compared with its
-- content before that drift, unless that drift was harmless: undoing an echo is a change too.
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
            coalesce(n.path, o.path) as path, coalesce(n.address, o.address) as address, o.deposed,
            d.id as drift_id, b.id as before_id, n.id as after_id,
            case
                when n.id is null then 'deleted'
                else kl_internal.drift_kind(
                    p_state_id, b.body, n.body, t.type, coalesce(n.provider, t.provider)
                )
            end as kind,
            d.kind <> 'normalized' as was_different
        from kl_internal.objects as o
        left join unnest(p_closed, p_paths) as chosen (id, path) on chosen.id = o.id
        cross join lateral (
            select t.type, t.provider
            from kl_internal.blocks as t
            where t.state_id = p_state_id and t.digest = o.block and t.mode = 'managed'
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as t
        left join lateral (
            select n.id, n.path, n.address, n.body, n.provider
            from kl_internal.objects as n
            where n.state_id = p_state_id and n.path = coalesce(chosen.path, o.path)
                and n.closed_no is null
            offset 0
        ) as n on true
        left join lateral (
            select d.id, d.kind, case
                when d.kind = 'normalized' then null
                when d.kind = 'computed' and n.id is not null and kl_internal.drift_kind(
                    p_state_id, o.body, n.body, t.type, coalesce(n.provider, t.provider)
                ) = 'changed' then null
                else d.before_id
            end as before_id
            from kl_internal.drift as d
            where d.open_state = p_state_id and d.path = o.path and d.after_id = o.id
            offset 0
        ) as d on true
        cross join lateral (
            select b.id, b.body
            from kl_internal.objects as b
            where b.state_id = p_state_id and b.id = coalesce(d.before_id, o.id)
            offset 0
        ) as b
        where o.state_id = p_state_id and o.closed_no = p_version_no
            and (p_closed is null or chosen.id is not null)
    ),
    known as (
        update kl_internal.drift as d
        set kind = f.kind, before_id = f.before_id, after_id = f.after_id, found_no = p_version_no,
            left_no = null, path = f.path, address = f.address
        from found as f
        where d.state_id = p_state_id and d.id = f.drift_id
            and not (f.was_different and f.kind = 'normalized')
    ),
    settled as (
        update kl_internal.drift as d
        set settled_no = p_version_no, settled_by = 'refresh', settled_at = clock_timestamp()
        from found as f
        where d.state_id = p_state_id and d.id = f.drift_id
            and f.was_different and f.kind = 'normalized'
    )
    insert into kl_internal.drift (
        state_id, path, address, deposed, kind, before_id, after_id, found_no
    )
    select p_state_id, f.path, f.address, f.deposed, f.kind, f.before_id, f.after_id, p_version_no
    from found as f
    where f.drift_id is null;
$$;

-- Follow the drifted objects that a version closed. They may continue with other dependencies or
-- private data, or at another address. Returns the drift of those that ended.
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
        select d.id, o.path, b.type, kl_internal.object_values(o.body) as object_values
        from kl_internal.objects as o
        cross join lateral (
            select d.id
            from kl_internal.drift as d
            where d.open_state = p_state_id and d.path = o.path and d.after_id = o.id
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as d
        cross join lateral (
            select b.type
            from kl_internal.blocks as b
            where b.state_id = p_state_id and b.digest = o.block
            offset 0
        ) as b
        where o.state_id = p_state_id and o.closed_no = p_version_no
    ),
    opened as materialized (
        select
            n.id, n.path, n.address, n.deposed, b.type,
            kl_internal.object_values(n.body) as object_values
        from kl_internal.objects as n
        cross join lateral (
            select b.type
            from kl_internal.blocks as b
            where b.state_id = p_state_id and b.digest = n.block
            offset 0
        ) as b
        where n.state_id = p_state_id and n.opened_no = p_version_no
            and b.type in (select c.type from closed as c)
    ),
    stayed as materialized (
        select c.id, n.id as after_id
        from closed as c
        join opened as n on n.path = c.path
        where c.object_values -> 'status' = n.object_values -> 'status'
            and kl_internal.value_change(
                c.object_values -> 'attributes', n.object_values -> 'attributes'
            ) is null
    ),
    moved as (
        select c.id, n.id as after_id
        from (
            select
                c.*,
                row_number() over (partition by c.type, c.object_values order by c.path) as no
            from closed as c
            left join stayed as s on s.id = c.id
            where s.id is null
        ) as c
        join (
            select
                n.*,
                row_number() over (partition by n.type, n.object_values order by n.path) as no
            from opened as n
            left join stayed as s on s.after_id = n.id
            where s.id is null
        ) as n
            -- Two objects may have the same values. The number pairs each of them once.
            on n.type = c.type and n.object_values = c.object_values and n.no = c.no
    ),
    followed as (
        update kl_internal.drift as d
        set path = n.path, address = n.address, deposed = n.deposed, after_id = n.id
        from (select * from stayed union all select * from moved) as f
        join opened as n on n.id = f.after_id
        where d.state_id = p_state_id and d.id = f.id
        returning d.id
    )
    select array(select c.id from closed as c except select f.id from followed as f);
$$;
