-- Return one row for each object whose masked copy or diff in change_index is wrong, missing or
-- left over. Versions in change_backlog are not checked.
--
-- computed_changes takes the masked attributes from the caches, so the first query cannot find a
-- wrong copy of a past revision. The second one masks those revisions again, and damaged_cache does
-- so for the current ones.
create or replace function kl_internal.damaged_history(p_state_id uuid)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with checked as (
        select '{[1,)}'::int8multirange - coalesce(range_agg(backlog.versions), '{}') as versions
        from kl_internal.change_backlog as backlog
        where backlog.state_id = p_state_id
    ),
    stored as not materialized (
        select indexed.*
        from kl_internal.change_index as indexed
        where indexed.state_id = p_state_id
            and (select checked.versions from checked) @> indexed.version_no
    ),
    both_sides as (
        select true as is_stored, stored.* from stored
        union all
        select false, computed.*
        from checked
        cross join lateral kl_internal.changing_versions_in(p_state_id, checked.versions) as version
        cross join lateral (
            select computed.*
            from kl_internal.computed_changes as computed
            where computed.state_id = p_state_id and computed.version_no = version.version_no
            offset 0  -- keeps the planner from computing the changes of all versions
        ) as computed
    ),
    damaged as (
        select side.version_no, side.address, side.deposed
        from both_sides as side
        group by side.version_no, side.address, side.deposed, kl_internal.text_digest(row(
            side.old_id, side.new_id, side.resource_id, side.attributes, side.tags,
            side.tags_status, side.account, side.region, side.changes
        )::text)
        having count(*) filter (where side.is_stored) <> count(*) filter (where not side.is_stored)

        union

        select stored.version_no, stored.address, stored.deposed
        from stored
        cross join lateral kl_internal.content_of(p_state_id, stored.new_id) as content
        where content.closed_no is not null and (
            stored.attributes, stored.hidden_cause, stored.hidden_attributes, stored.hidden_words
        ) is distinct from (
            content.attributes, content.hidden_cause, content.hidden_attributes,
            content.hidden_words
        )
    )
    select
        min(damaged.version_no), damaged.address, damaged.deposed,
        'the cached history does not match the object; repair it in SQL with kl.reset_cache(STATE)'
    from damaged
    group by damaged.address, damaged.deposed;
$$;
