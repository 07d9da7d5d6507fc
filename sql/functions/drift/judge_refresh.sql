-- These functions update drift for kl.commit_refresh. They build "readings", each of which pairs a
-- stored object with the live object that its provider returned. They then "judge" the readings,
-- which opens, updates or ends findings, and report the result.

-- Judge the objects that a refresh has read. Returns the refresh's state, version, run and times,
-- with which kl_internal.refresh_changes finds the affected findings.
-- p_version_no: the version that the refresh has written. It is null after a failure or in a dry
-- run, and the live objects are then still in the staging table.
-- p_read: the stored objects that were read. p_kept: the deleted objects that stay in the state.
-- The other arguments are those of kl.commit_refresh.
create or replace function kl_internal.judge_refresh(
    p_run        kl_internal.refresh_runs,
    p_version_no bigint,
    p_read       bigint[],
    p_gone       bigint[],
    p_kept       bigint[],
    p_doubtful   bigint[],
    p_upgraded   bigint[],
    p_blocks     jsonb,
    p_plan       jsonb
)
returns kl_internal.reading_origin
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
set jit = off
as $$
declare
    v_state_id constant uuid := p_run.state_id;
    v_origin   constant kl_internal.reading_origin := kl_internal.new_reading_origin(
        p_state_id => v_state_id,
        p_version_no => coalesce(
            p_version_no, (kl_internal.current_version(v_state_id)).version_no
        ),
        p_is_stored => p_version_no is not null,
        p_run_id => p_run.id,
        p_is_first => kl_internal.is_first_reading(v_state_id, p_run.slice, p_blocks is not null),
        p_read_at => p_run.started_at,
        p_judged_at => clock_timestamp()
    );
    v_live_ids bigint[];
    v_readings kl_internal.reading[];
    v_upgraded kl_internal.reading;
begin
    if p_blocks is not null then
        perform kl_internal.record_block_arguments(v_state_id, p_blocks, p_run.slice = '');
    end if;
    if p_version_no is null then
        v_live_ids := kl_internal.keep_staged_unstored(v_state_id);
        perform kl_internal.insert_claims(v_state_id, v_live_ids);
    else
        v_live_ids := kl_internal.opened_ids(kl_internal.current_version(v_state_id));
    end if;
    v_readings := kl_internal.refresh_readings(
        v_state_id, p_read, v_live_ids, p_gone, p_kept, p_doubtful
    );

    -- In p_upgraded, only the schema version has changed. An upgrade may rename any attribute, so
    -- record it as harmless, and then compare the upgraded object with itself.
    for v_upgraded in
        select reading.*
        from unnest(v_readings) as reading
        where reading.stored_id in (select unnest(p_upgraded))
            and reading.live_id <> reading.stored_id
    loop
        perform kl_internal.note_harmless_change(v_origin, v_upgraded, live, 'normalized')
        from kl_internal.object_of(v_state_id, v_upgraded.live_id) as live;
    end loop;
    perform kl_internal.judge_readings(v_origin, array(
        select case
            when reading.stored_id in (select unnest(p_upgraded))
                then kl_internal.new_reading(
                    p_stored_id => reading.live_id, p_live_id => reading.live_id
                )
            else reading
        end
        from unnest(v_readings) as reading
    ));

    if p_blocks is not null then
        perform kl_internal.end_unconfigured_deletions(
            v_origin, kl_internal.configured_paths(v_state_id, p_run.slice), p_blocks, p_gone
        );
    end if;
    if p_blocks is not null and p_plan is not null then
        perform kl_internal.adopt_planned(v_origin, p_run.slice, p_plan);
    end if;
    if p_version_no is null then
        delete from kl_internal.claims as claim
        where claim.state_id = v_state_id and claim.id = any (v_live_ids);
    end if;
    perform kl_internal.forget_unstored(v_state_id);
    return v_origin;
end;
$$;

-- Whether no refresh has judged this state or slice yet. With p_has_configuration, only earlier
-- refreshes in the root module count. Only they know which arguments a block sets, and so can find
-- a stored element, such as a firewall rule, that neither its block nor another resource manages.
create or replace function kl_internal.is_first_reading(
    p_state_id          uuid,
    p_slice             text,
    p_has_configuration boolean
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select not exists (
        select
        from kl_internal.refresh_runs as earlier
        where earlier.state_id = p_state_id and earlier.slice in (p_slice, '')
            and earlier.had_configuration >= p_has_configuration
    );
$$;

-- Return a reading for each stored object in p_read, paired with the object in p_live at the same
-- path, or with itself if there is none. p_gone: the objects that were not found. p_kept: the gone
-- objects that stay in the state. p_doubtful: those that may have been sought in the wrong account.
create or replace function kl_internal.refresh_readings(
    p_state_id uuid,
    p_read     bigint[],
    p_live     bigint[],
    p_gone     bigint[],
    p_kept     bigint[],
    p_doubtful bigint[]
)
returns kl_internal.reading[]
language sql stable
set search_path = pg_catalog, pg_temp
set jit = off
as $$
    select array(
        select kl_internal.new_reading(
            -- If the contents are equal, use the live ID on both sides, so that the object counts
            -- as unchanged. On a mirror, a removed object may have been restored under a new ID.
            p_stored_id => case when live.digest = stored.digest then live.id else stored.id end,
            p_live_id => case when stored.id not in (select unnest(p_gone)) then
                coalesce(live.id, stored.id)
            end,
            p_is_kept => stored.id in (select unnest(p_kept)),
            p_is_doubtful => stored.id in (select unnest(p_doubtful))
        )
        from (
            select object.id, object.path, object.digest
            from unnest(p_read) as given (id)
            cross join lateral kl_internal.object_of(p_state_id, given.id) as object
        ) as stored
        -- Use a full join, because PostgreSQL never runs one as a nested loop.
        full join (
            select object.id, object.path, object.digest
            from unnest(p_live) as given (id)
            cross join lateral kl_internal.object_of(p_state_id, given.id) as object
        ) as live on live.path = stored.path
        where (stored.id is null) is false  -- unlike "is not null", this keeps the full join
    );
$$;

-- End the findings of deleted objects that were deposed, or whose block has left the configuration.
-- The exception is p_gone, the objects that this refresh did not find. They are still in
-- Terraform's state, so the next refresh would report them again.
create or replace function kl_internal.end_unconfigured_deletions(
    p_origin kl_internal.reading_origin,
    p_paths  kl_internal.paths,
    p_blocks jsonb,
    p_gone   bigint[]
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.end_findings(p_origin, array(
        select finding.id
        from kl_internal.drift as finding
        where finding.watched_state = p_origin.state_id and finding.kind = 'deleted'
            and p_paths @> finding.path
            and (
                not p_blocks ? kl_internal.without_keys(finding.address)
                or finding.deposed is not null
            )
            and finding.path not in (
                select gone.path
                from unnest(p_gone) as given (id)
                cross join lateral kl_internal.object_of(p_origin.state_id, given.id) as gone
            )
    ), 'adopted');
$$;

-- The paths that the root module of a state or a slice manages. For a whole state, this excludes
-- the permanent slices, because each has its own root module.
create or replace function kl_internal.configured_paths(p_state_id uuid, p_slice text)
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select (kl_internal.find_slice(p_state_id, p_slice)).writes - coalesce(
        range_agg((kl_internal.find_slice(p_state_id, slice.name)).writes), '{}'
    )
    from kl_internal.slices as slice
    where slice.state_id = p_state_id and slice.permanent and p_slice = '';
$$;

-- The column "changes" of kl.commit_refresh: each object for which the refresh has opened, updated
-- or ended a row, or whose deletion is still not confirmed.
create or replace function kl_internal.refresh_changes(
    p_origin kl_internal.reading_origin,
    p_kept   bigint[]
)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with touched as (
        select distinct on (finding.path)
            finding.path, finding.address, finding.deposed, judged.is_kept, case
                when finding.settled_at is null then finding.kind
                -- Report "settled" only if kl drift lists no other finding of the object.
                else kl_internal.listed_kind(p_origin.state_id, finding.path)
            end as kind
        from kl_internal.drift as finding
        cross join lateral (
            select finding.kind = 'deleted' and finding.settled_at is null
                and (finding.after_id in (select unnest(p_kept))) is true
        ) as judged (is_kept)
        where finding.state_id = p_origin.state_id
            and (
                finding.run_id = p_origin.run_id and finding.settled_at is null
                or finding.settled_at = p_origin.judged_at or judged.is_kept
            )
        -- Prefer the kinds that kl drift lists, even if the finding has just ended.
        order by
            finding.path, finding.kind not in ('changed', 'deleted'),
            finding.kind <> 'tolerated', finding.settled_at is not null,
            kl_internal.kind_rank(finding.kind)
    )
    select coalesce(json_agg(json_build_object(
        'address', touched.address, 'deposed', touched.deposed, 'is_kept', touched.is_kept,
        'kind', touched.kind
    ) order by touched.path), '[]')
    from touched;
$$;

-- The most serious kind with which kl drift lists an object, or "settled".
create or replace function kl_internal.listed_kind(p_state_id uuid, p_path text)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce((
        select finding.kind
        from kl_internal.drift as finding
        where finding.state_id = p_state_id
            and finding.id = kl_internal.leading_finding(p_state_id, p_path, null)
            and finding.kind in ('changed', 'deleted', 'tolerated')
    ), 'settled');
$$;
