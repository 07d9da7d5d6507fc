-- The tables change_index and location_counts are caches, so that the history views need not
-- compare and mask every version. change_index has each revision's masked attributes and its diff,
-- in the row of the version that wrote it. A value that must leave the database therefore needs
-- drop_changes, also for the versions whose diffs show it. A stale row is never shown, because:
-- 1. A transaction that changes a version's objects or their masks adds the version to the queue
--    change_backlog.
-- 2. Views ignore the stored rows of the queued versions, and compute those rows instead.
-- 3. index_changes removes versions from the queue first, and computes their rows in a later
--    snapshot. A change that this snapshot misses has queued its version again.
-- Only changing versions can have rows (core/changing_versions.sql), so the others are skipped.

-- Rebuild change_index and location_counts for a state's versions in change_backlog. After the time
-- p_until, stop and queue the remaining versions again. Returns 1, or 0 after an error or if a lock
-- was not available.
create or replace function kl_internal.index_changes(p_state_id uuid, p_until timestamptz)
returns integer
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set enable_mergejoin = off  -- a merge join would read all older versions for each object
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_versions   int8multirange;
    v_version_no bigint;
begin
    if not pg_try_advisory_xact_lock(kl_internal.filler_key(p_state_id)) then
        return 0;
    end if;
    -- Block new provider schemas until the commit. Storing a schema invalidates only the rows that
    -- its transaction can see, so it would miss our uncommitted rows.
    lock table kl_internal.resource_schemas in share mode nowait;
    with taken as (
        delete from kl_internal.change_backlog as backlog
        where backlog.state_id = p_state_id
        returning backlog.versions
    )
    select range_agg(taken.versions) into v_versions from taken;

    for v_version_no in
        select version.version_no
        from kl_internal.changing_versions_in(p_state_id, v_versions) as version
        order by version.version_no
    loop
        delete from kl_internal.change_index as stale
        where stale.state_id = p_state_id and stale.version_no = v_version_no;
        delete from kl_internal.location_counts as stale
        where stale.state_id = p_state_id and stale.version_no = v_version_no;

        insert into kl_internal.change_index
        select computed.*
        from kl_internal.computed_changes as computed
        where computed.state_id = p_state_id and computed.version_no = v_version_no;
        insert into kl_internal.location_counts
        select counted.* from kl_internal.count_locations(p_state_id, v_version_no) as counted;

        if clock_timestamp() > p_until then
            perform kl_internal.invalidate_versions(
                p_state_id, v_versions * int8multirange(int8range(v_version_no + 1, null))
            );
            exit;
        end if;
    end loop;
    return 1;
exception
    when lock_not_available then
        return 0;
    -- Only warn, so that kl.fill_cache continues with the other states. Omit the error's message,
    -- which could contain secret values.
    when others then
        raise warning 'could not index the changes of state %: SQLSTATE %', p_state_id, sqlstate;
        return 0;
end;
$$;

-- Add these versions to change_backlog, so that their rows in change_index and location_counts are
-- ignored until they are rebuilt. The caller needs no lock.
create or replace function kl_internal.invalidate_versions(
    p_state_id uuid,
    p_versions int8multirange
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_versions <> '{}' then
        insert into kl_internal.change_backlog (state_id, versions)
        values (p_state_id, kl_internal.with_next_imports(p_state_id, p_versions));
    end if;
end;
$$;

-- Add the import that follows each refresh of a mirrored state. That import is compared with the
-- version before those refreshes, so its diff shows revisions that they have written or ended.
create or replace function kl_internal.with_next_imports(p_state_id uuid, p_versions int8multirange)
returns int8multirange
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return p_versions + (
        select coalesce(range_agg(int8range(import.version_no, import.version_no, '[]')), '{}')
        from unnest(p_versions) as span (versions)
        cross join lateral kl_internal.version_of(p_state_id, upper(span.versions) - 1) as last
        cross join lateral (
            select later.version_no
            from kl_internal.changing_versions as later
            where last.is_mirror_refresh and later.state_id = p_state_id
                and later.version_no > last.version_no and not later.is_mirror_refresh
            order by later.version_no
            limit 1
        ) as import
    );
end;
$$;

-- Delete these versions' rows of change_index and location_counts, and queue them for rebuilding.
create or replace function kl_internal.drop_changes(p_state_id uuid, p_versions int8multirange)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform pg_advisory_xact_lock(kl_internal.filler_key(p_state_id));
    p_versions := kl_internal.with_next_imports(p_state_id, p_versions);
    delete from kl_internal.change_index as stale
    where stale.state_id = p_state_id and p_versions @> stale.version_no;
    delete from kl_internal.location_counts as stale
    where stale.state_id = p_state_id and p_versions @> stale.version_no;
    perform kl_internal.invalidate_versions(p_state_id, p_versions);
end;
$$;

-- The rows of change_index that the caller may read, except those of the stale versions in
-- change_backlog. Both conditions are written as filters instead of joins, so that a query can read
-- the rows in order from the index on created_at.
create or replace view kl_internal.indexed_changes as
select indexed.*
from kl_internal.change_index as indexed
where case
    when (
        -- The name alone decides for a grant that covers all environments. For the EXISTS, the
        -- planner may read all states.
        kl_internal.ended_name(indexed.state_name) ^@ any (
            (select place.prefixes from kl_internal.readable_places() as place)::text[]
        ) or exists (
            select from kl_internal.permitted_states as state where state.id = indexed.state_id
        )
    ) and (
        (
            (
                select jsonb_object_agg(queued.state_id, queued.versions)
                from kl_internal.queued_changes as queued
            ) ->> indexed.state_id::text
        )::int8multirange @> indexed.version_no
    ) is not true
    then true
end is not null;  -- the CASE keeps the conditions out of the planner's row estimate

-- The changes of the versions in change_backlog, which indexed_changes omits, computed on demand.
create or replace view kl_internal.unindexed_changes as
select
    version.state_id, version.version_no, version.created_at, computed.old_id, computed.new_id,
    version.state_name, computed.address, computed.deposed, computed.type, computed.change,
    computed.action, computed.is_inventory, computed.is_global, computed.hidden_cause,
    computed.resource_id, computed.hidden_attributes, computed.hidden_word_paths,
    computed.attributes, computed.hidden_words, computed.tags, computed.tags_status,
    computed.account, computed.region, computed.compared_id,
    null::jsonb as changes  -- kl.resource_changes computes it after the query's conditions
from (
    -- Sort before the comparison, so that a query for the latest changes stops at its limit.
    select version.* from kl_internal.unindexed_versions() as version
    order by version.created_at desc
) as version
cross join lateral (
    select computed.*
    from kl_internal.computed_changes as computed
    where computed.state_id = version.state_id and computed.version_no = version.version_no
    offset 0  -- keeps the planner from computing the changes of all versions
) as computed;

-- The versions in change_backlog that the caller may read. This is a function so that the planner
-- uses a fixed row estimate, and not the unreliable statistics of a queue table.
create or replace function kl_internal.unindexed_versions()
returns table (state_id uuid, state_name text, version_no bigint, created_at timestamptz)
language plpgsql stable rows 5
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    select state.id, state.name, version.version_no, version.created_at
    from kl_internal.queued_changes as queued
    join kl_internal.permitted_states as state on state.id = queued.state_id
    cross join lateral kl_internal.changing_versions_in(state.id, queued.versions) as version;
end;
$$;

create or replace view kl_internal.queued_changes as
select backlog.state_id, range_agg(backlog.versions) as versions
from kl_internal.change_backlog as backlog
group by backlog.state_id;

-- Compute the rows that change_index should have, in its column order.
create or replace view kl_internal.computed_changes as
select
    version.state_id, version.version_no, version.created_at, changed.old_id, changed.new_id,
    state.name as state_name, changed.address, changed.deposed, changed.type, changed.change,
    changed.action, changed.is_inventory,
    kl_internal.object_region('managed', changed.type, shown.attributes)
        is not distinct from 'global' as is_global,
    shown.hidden_cause,
    kl_internal.indexable(kl_internal.resource_id(changed.type, shown.attributes)) as resource_id,
    shown.hidden_attributes,
    kl_internal.hidden_word_paths(shown.attributes, shown.hidden_words) as hidden_word_paths,
    case when changed.new_id is not null then shown.attributes end as attributes,
    shown.hidden_words, kl_internal.object_tags(changed.type, shown.attributes) as tags,
    kl_internal.tags_status(changed.type, shown.attributes) as tags_status,
    kl_internal.object_account('managed', changed.type, shown.attributes) as account,
    kl_internal.object_region('managed', changed.type, shown.attributes) as region,
    changed.compared_id,
    case when changed.compared_id is not null then kl_internal.attribute_changes_of(
        version.state_id, changed.compared_id, changed.new_id, shown.attributes
    ) end as changes
from kl_internal.state_versions as version
left join kl_internal.states as state on state.id = version.state_id
cross join lateral kl_internal.version_changes(version.state_id, version.version_no) as changed
cross join lateral (
    select shown.*
    from kl_internal.shown_objects as shown
    where shown.state_id = version.state_id and shown.id = coalesce(changed.new_id, changed.old_id)
    offset 0  -- masks the object once for all columns, and only if a query reads one of them
) as shown;

-- The masked form of each past or current object. It comes from resource_cache or change_index,
-- unless their rows are queued as stale. Other objects are masked on demand.
create or replace view kl_internal.shown_objects as
select
    object.state_id, object.id,
    coalesce(cached.attributes, past.attributes, computed.attributes) as attributes,
    coalesce(cached.hidden_cause, past.hidden_cause, computed.hidden_cause) as hidden_cause,
    coalesce(cached.hidden_attributes, past.hidden_attributes, computed.hidden_attributes)
        as hidden_attributes,
    coalesce(cached.hidden_words, past.hidden_words, computed.hidden_words) as hidden_words
from kl_internal.objects as object
left join kl_internal.resource_cache as cached
    on cached.state_id = object.state_id and cached.id = object.id
    and cached.state_id not in (select backlog.state_id from kl_internal.cache_backlog as backlog)
left join lateral (
    select
        past.new_id, past.attributes, past.hidden_cause, past.hidden_attributes, past.hidden_words
    from kl_internal.change_index as past
    where cached.id is null and past.state_id = object.state_id and past.new_id = object.id
        and past.version_no = object.opened_no and not exists (
            select
            from kl_internal.change_backlog as backlog
            where backlog.state_id = past.state_id and backlog.versions @> past.version_no
        )
    limit 1
) as past on true
left join lateral (
    select
        content.attributes, content.hidden_cause, content.hidden_attributes, content.hidden_words
    from kl_internal.contents as content
    where cached.id is null and past.new_id is null
        and content.state_id = object.state_id and content.id = object.id
    offset 0
) as computed on true;
