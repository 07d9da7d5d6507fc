-- The periods of time in which the history views include each state. In these comments, a "source"
-- is the state file in another backend from which a state was imported.

-- The periods in which the history may show each state's objects. That is all time, except:
-- - while the state was deleted;
-- - while its current version was one that is pruned or encrypted;
-- - while another import of the same source is shown instead (kl_internal.repeated_imports).
-- A null valid_from or valid_to means that the period has no start or no end.
create or replace view kl_internal.known_periods as
select state.id as state_id, state.name as state_name, known.valid_from, known.valid_to
from kl_internal.states as state
left join (
    select repeated.state_id, range_agg(repeated.period) as periods
    from kl_internal.repeated_periods as repeated
    group by repeated.state_id
) as repeated on repeated.state_id = state.id
cross join lateral kl_internal.readable_periods(
    state.id, state.deleted_at, state.pruned_versions, repeated.periods
) as known
order by known.valid_from;  -- a sort materializes the rows, so no nested loop recomputes them

-- One state's rows of kl_internal.known_periods. The first three arguments are its columns, and
-- p_repeated has its kl_internal.repeated_periods, or is null.
create or replace function kl_internal.readable_periods(
    p_state_id   uuid,
    p_deleted_at timestamptz,
    p_pruned     int8multirange,
    p_repeated   tstzmultirange
)
returns table (valid_from timestamptz, valid_to timestamptz)
language plpgsql stable rows 1
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    with excluded (period) as (
        select tstzrange(p_deleted_at, null) where p_deleted_at is not null
        union all
        -- If a state was deleted and later undeleted, exclude the time in between.
        select tstzrange(undone.deleted_at, undone.occurred_at)
        from (
            select
                event.kind, event.occurred_at,
                lag(event.occurred_at) over (order by event.id) as deleted_at
            from kl_internal.events as event
            where event.state_id = p_state_id and event.kind in ('delete', 'undelete')
        ) as undone
        where undone.kind = 'undelete' and undone.deleted_at < undone.occurred_at
        union all
        select tstzrange(least(began.created_at, ended.created_at), ended.created_at)
        from kl_internal.unreadable_versions(p_state_id, p_pruned) as series
        cross join lateral kl_internal.version_of(p_state_id, lower(series.versions)) as began
        left join lateral kl_internal.version_of(p_state_id, upper(series.versions)) as ended
            on true
        union all
        select unnest(p_repeated)
    )
    select lower(known.period), upper(known.period)
    from unnest(tstzmultirange(tstzrange(null, null)) - (
        select coalesce(range_agg(excluded.period), '{}') from excluded
    )) as known (period);
end;
$$;

-- The ranges of a state's versions that are pruned (p_pruned) or encrypted. Inlined.
create or replace function kl_internal.unreadable_versions(p_state_id uuid, p_pruned int8multirange)
returns table (versions int8range)
language sql stable
as $$
    select unnest(
        coalesce(range_agg(int8range(version.version_no, version.version_no, '[]')), '{}')
            + p_pruned
    )
    from kl_internal.state_versions as version
    where version.state_id = p_state_id and version.encrypted;
$$;

-- The states that had earlier versions than the oldest one in Kilolock. Of two imports of one
-- source, only the one that begins earlier is included. Purged states are omitted.
create or replace view kl_internal.unknown_histories as
select oldest.state_id, oldest.created_at as known_from
from kl_internal.state_versions as oldest
-- The first condition selects an index. The CASE keeps the search for repeated imports from running
-- if no state begins midway.
where kl_internal.begins_midway(oldest) and case when kl_internal.begins_midway(oldest) then
    not exists (select from kl_internal.purged_states as purged where purged.id = oldest.state_id)
    and oldest.state_id not in (
        select case
            when deleted.created_at < repeat.repeated_from then repeat.new_id else repeat.deleted_id
        end
        from kl_internal.repeated_imports() as repeat
        join kl_internal.state_versions as deleted
            on deleted.state_id = repeat.deleted_id and deleted.version_no = 1
    )
end;

-- Return the "repeated imports": each deleted state whose source was imported again, into a new
-- state that the caller may read. To avoid counting objects twice, the history shows only the new
-- state from repeated_from, the date of its first version. The exception is own_period, in which
-- the deleted state was written in Kilolock instead of in that source, and is the one shown.
create or replace function kl_internal.repeated_imports()
returns table (deleted_id uuid, new_id uuid, repeated_from timestamptz, own_period tstzmultirange)
language plpgsql stable rows 5
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
as $$
begin
    return query
    select deleted.id, again.id, oldest.created_at, (
        select coalesce(range_agg(tstzrange(own.created_at, deleted.deleted_at)), '{}')
        from kl_internal.changing_versions as own
        where own.state_id = deleted.id and not own.imported and own.source <> 'refresh'
            and not own.pruned and own.created_at < deleted.deleted_at
    )
    from kl_internal.permitted_states as deleted
    cross join lateral kl_internal.states_of_same_source(deleted.id, deleted.origin, (
        select max(version.version_no)
        from kl_internal.changing_versions as version
        where version.state_id = deleted.id and version.imported
    )) as same (id)
    join kl_internal.permitted_states as again
        on again.id = same.id
        and coalesce(again.deleted_at, 'infinity') > deleted.deleted_at
    cross join lateral kl_internal.version_of(again.id, 1) as oldest
    where deleted.deleted_at is not null and deleted.origin is not null;
end;
$$;

-- Return the IDs of the other states that were imported from the location p_origin, or that
-- imported the same document as version p_version_no of p_state_id. The second test finds a state
-- file that was renamed or copied.
create or replace function kl_internal.states_of_same_source(
    p_state_id   uuid,
    p_origin     text,
    p_version_no bigint
)
returns setof uuid
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    select other.id
    from kl_internal.states as other
    where other.origin = p_origin and other.id <> p_state_id
    union
    select other.state_id
    from kl_internal.version_of(p_state_id, p_version_no) as own
    join kl_internal.state_versions as other
        on (other.digest, other.lineage, other.serial) = (own.digest, own.lineage, own.serial)
    where other.imported and other.state_id <> p_state_id and own.object_count > 0;
end;
$$;

-- The periods in which the history omits a state, because it shows the other state of a repeated
-- import instead (kl_internal.repeated_imports).
create or replace view kl_internal.repeated_periods as
select
    repeat.deleted_id as state_id,
    tstzmultirange(tstzrange(repeat.repeated_from, null)) - repeat.own_period as period
from kl_internal.repeated_imports() as repeat
union all
select repeat.new_id, repeat.own_period from kl_internal.repeated_imports() as repeat;

-- For each state of a repeated import, return the periods in which the history shows it instead of
-- the other state: all time outside its kl_internal.repeated_periods.
create or replace function kl_internal.unrepeated_periods()
returns table (state_id uuid, valid_from timestamptz, valid_to timestamptz)
language sql stable rows 5
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
    select counted.state_id, lower(counted.period), upper(counted.period)
    from (
        select
            repeated.state_id,
            unnest(tstzmultirange(tstzrange(null, null)) - range_agg(repeated.period)) as period
        from kl_internal.repeated_periods as repeated
        group by repeated.state_id
    ) as counted;
$$;

-- Return the pairs of versions that both states of a repeated import have. Two flags let the
-- history views list each version only once:
-- - has_its_date: the new state's version is not dated later than the deleted state's. (A copied
--   file may have a later date.) If true, kl.state_versions omits the deleted state's version.
-- - lacks_history: the new state begins with this version, and the deleted state began earlier. If
--   true, kl.resource_changes omits the new state's version, which only seems to add all objects.
--   If false, it omits the deleted state's version.
create or replace function kl_internal.repeated_versions()
returns table (
    deleted_id    uuid,
    deleted_no    bigint,
    new_id        uuid,
    new_no        bigint,
    has_its_date  boolean,
    lacks_history boolean
)
language plpgsql stable rows 20
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
as $$
begin
    return query
    select
        deleted.state_id, deleted.version_no, again.state_id, again.version_no,
        again.created_at <= deleted.created_at,
        again.version_no = 1 and (deleted.version_no > 1 or again.created_at > deleted.created_at)
    from kl_internal.repeated_imports() as repeat
    join kl_internal.changing_versions as deleted
        on deleted.state_id = repeat.deleted_id and deleted.imported
    cross join lateral (
        select again.*
        from kl_internal.changing_versions as again
        where again.state_id = repeat.new_id and again.imported
            and (again.serial, again.lineage) = (deleted.serial, deleted.lineage)
        -- Take the version that is closest in time, because a forced push can repeat a serial.
        order by abs(extract(epoch from again.created_at - deleted.created_at))
        limit 1
    ) as again;
end;
$$;
