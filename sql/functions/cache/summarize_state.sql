-- Two facts depend on all objects of a state: the account and region of each provider configuration
-- (agreed_locations.sql), and the references by name (name_links.sql). Together they are the
-- state's *summary*, which is stored in location_cache and name_link_cache. An outdated summary is
-- never shown, because:
-- 1. A summary is computed from the masked objects, and any change of those enters cache_backlog.
-- 2. The filler that takes a batch from there adds the state to summary_backlog.
-- 3. For a state in either queue, views ignore the stored summary, and compute it on demand.
-- 4. One statement takes a state from summary_backlog and computes its summary, under the filler's
--    lock. A change that its snapshot misses is still in cache_backlog.

-- Store the summary of a state in summary_backlog. Returns 1, or 0 if it has not done so.
create or replace function kl_internal.summarize_state(p_state_id uuid)
returns integer
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_count integer;
begin
    if not pg_try_advisory_xact_lock(kl_internal.filler_key(p_state_id)) then
        return 0;
    end if;
    -- Another filler may have been first.
    if not exists (
        select from kl_internal.summary_backlog as queued where queued.state_id = p_state_id
    ) then
        return 0;
    end if;
    delete from kl_internal.location_cache as stored where stored.state_id = p_state_id;
    delete from kl_internal.name_link_cache as stored where stored.state_id = p_state_id;
    with taken as (
        delete from kl_internal.summary_backlog as queued
        where queued.state_id = p_state_id
            and exists (select from kl_internal.summarizable_states as s where s.id = p_state_id)
        returning queued.state_id
    ),
    locations as (
        insert into kl_internal.location_cache
        select taken.state_id, agreed.*
        from taken
        cross join lateral kl_internal.agreed_locations(taken.state_id) as agreed
    ),
    links as (
        insert into kl_internal.name_link_cache
        select taken.state_id, link.*
        from taken
        cross join lateral kl_internal.name_links(taken.state_id) as link
    )
    select count(*) into v_count from taken;
    return v_count;
exception
    -- Only warn, so that kl.fill_cache continues with the other states. Omit the error's message,
    -- which could contain secret values.
    when others then
        raise warning 'could not summarize state %: SQLSTATE %', p_state_id, sqlstate;
        return 0;
end;
$$;

-- The states in summary_backlog that are ready for summarize_state. A state waits until its objects
-- are cached. A deleted or encrypted state gets an empty summary: if it stayed queued, each query
-- would read the names of all states that were ever deleted.
create or replace view kl_internal.summarizable_states as
select state.id
from kl_internal.permitted_states as state
where state.id = any (array(
    select queued.state_id from kl_internal.summary_backlog as queued
    except
    select batch.state_id from kl_internal.cache_backlog as batch
));

-- The states whose summary a query must compute, among those that the caller may read.
create or replace view kl_internal.unsummarized_states as
select state.id, state.name
from kl_internal.states as state
where state.id = any (array(select * from kl_internal.outdated_summaries()));

-- The IDs of unsummarized_states. This is a function so that the planner expects few rows, whatever
-- the statistics of the queues.
create or replace function kl_internal.outdated_summaries()
returns setof uuid
language plpgsql stable rows 10
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
declare
    v_queued constant uuid[] := array(
        select queued.state_id from kl_internal.summary_backlog as queued
        union
        select batch.state_id from kl_internal.cache_backlog as batch
    );
begin
    if v_queued <> '{}' then
        return query
        select state.id from kl_internal.clear_states as state where state.id = any (v_queued);
    end if;
end;
$$;

-- Outdate the summary of a state whose objects are visible again, because it is no longer deleted
-- or encrypted. The empty batch takes the steps in this file's header, so the caller needs no lock.
create or replace function kl_internal.invalidate_summary(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.cache_backlog (state_id, object_ids) values (p_state_id, '{}');
$$;

-- Delete a state's summary. The caller holds the filler's lock, and invalidates the state.
create or replace function kl_internal.drop_summary(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    delete from kl_internal.location_cache as stored where stored.state_id = p_state_id;
    delete from kl_internal.name_link_cache as stored where stored.state_id = p_state_id;
    delete from kl_internal.summary_backlog as queued where queued.state_id = p_state_id;
$$;

-- Return one row if the stored summary of a state is in use, but differs from the computed one.
create or replace function kl_internal.damaged_summary(p_state kl_internal.states)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        p_state.version_no, null, null,
        'the cached accounts, regions or references do not match the objects; repair them in SQL'
            ' with kl.reset_cache(STATE)'
    where exists (select from kl_internal.clear_states as state where state.id = p_state.id)
        and p_state.id not in (select * from kl_internal.outdated_summaries())
        and array(
            select stored::text
            from kl_internal.location_cache as stored
            where stored.state_id = p_state.id
            union all
            select stored::text
            from kl_internal.name_link_cache as stored
            where stored.state_id = p_state.id
            order by 1
        ) <> array(
            select row(p_state.id, agreed.*)::text
            from kl_internal.agreed_locations(p_state.id) as agreed
            union all
            select row(p_state.id, link.*)::text from kl_internal.name_links(p_state.id) as link
            order by 1
        );
$$;
