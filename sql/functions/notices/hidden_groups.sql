-- A hidden string is masked because it is unknown whether it is sensitive (masking/contents.sql). A
-- group is a set of objects with the same type, attribute names and positions of masked values
-- (cache/object_groups.sql).

-- Summarize the current objects of this database that have hidden strings in p_attributes.
-- p_environment, p_states and p_types select the objects. For each argument, null means all.
--
-- Returns one row for each state and cause of masking, such as "no schema" (see masking_causes).
-- The first row of each cause has the number of objects and their types, for all states together.
-- The other rows have 0 and null.
--
-- If the affected types have too many objects (see has_few_objects), the count may be skipped,
-- because it would take longer than a user's query that uses an index. The column objects is then
-- null in every row, and the returned states are only examples.
create or replace function kl_internal.hidden_groups(
    p_environment text,
    p_states      text[],
    p_types       text[],
    p_attributes  text[]
)
returns table (short_name text, cause text, objects bigint, types text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_has_backlog constant boolean := exists (select from kl_internal.cache_backlog as batch);
    v_state_ids   uuid[];
    v_groups      kl_internal.object_group[];
    v_types       text[];
    v_counts      boolean;
begin
    if not v_has_backlog and not exists (
        select from kl_internal.resource_cache as object where object.hidden_cause is not null
    ) then
        return;
    end if;
    v_state_ids := kl_internal.states_in_focus(p_environment, p_states);
    if v_has_backlog then
        v_state_ids := kl_internal.states_that_may_hide(v_state_ids);
    end if;
    -- Count the objects if resource_cache is not up to date, or if there are few states or objects.
    v_counts := v_has_backlog or cardinality(v_state_ids) <= 3
        or kl_internal.has_few_objects(p_types);
    v_groups := kl_internal.groups_that_hide(p_types, v_state_ids, p_attributes, v_counts);
    if cardinality(v_groups) = 0 then
        return;
    end if;
    v_types := array(select distinct alike.type from unnest(v_groups) as alike);
    if not v_counts and kl_internal.has_few_objects(v_types) then
        v_counts := true;
        v_groups := kl_internal.groups_that_hide(v_types, v_state_ids, p_attributes, v_counts);
    end if;

    return query
    select
        environment.state_prefix || state.name, masking.cause,
        case when not v_counts then null when affected.no = 1 then total.objects else 0 end,
        case affected.no when 1 then total.types end
    from (
        select
            alike.hidden_cause, sum(alike.objects)::bigint as objects,
            string_agg(distinct alike.type, ', ') as types
        from unnest(v_groups) as alike
        group by alike.hidden_cause
    ) as total
    join kl_internal.masking_causes as masking on masking.hidden_cause = total.hidden_cause
    cross join lateral unnest(array(
        select distinct unnest(alike.state_ids)
        from unnest(v_groups) as alike
        where alike.hidden_cause = total.hidden_cause
    )) with ordinality as affected (id, no)
    join kl_internal.states as state on state.id = affected.id
    join kl_internal.named_environments as environment on environment.id = state.environment_id;
end;
$$;

-- p_state_ids without the states in cache_backlog that have no hidden strings. After an upgrade all
-- states are there, and grouping their objects would mask each one. This test masks only the
-- stale objects with incomplete marks (masking/contents.sql).
create or replace function kl_internal.states_that_may_hide(p_state_ids uuid[])
returns uuid[]
language sql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
as $$
    select array(
        select state.id
        from unnest(p_state_ids) as state (id)
        where state.id not in (select batch.state_id from kl_internal.cache_backlog as batch)
            or exists (
                select
                from kl_internal.current_resources as object
                where object.state_id = state.id and object.hidden_cause is not null
                offset 0  -- keeps the planner from testing the objects of all states
            )
    );
$$;

-- The groups of kl_internal.object_groups that may have hidden strings in p_attributes. If p_counts
-- is false, a group's count and states may cover only one example object.
create or replace function kl_internal.groups_that_hide(
    p_types      text[],
    p_state_ids  uuid[],
    p_attributes text[],
    p_counts     boolean
)
returns kl_internal.object_group[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select alike
        from kl_internal.object_groups(p_types, p_state_ids, p_counts) as alike
        where alike.hidden_cause is not null
            and coalesce(alike.hidden_attributes ?| p_attributes, true)
    );
$$;

-- Whether resource_cache has at most 10,000 objects of p_types. Null means all types.
create or replace function kl_internal.has_few_objects(p_types text[])
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- to use the index on type
as $$
begin
    return not exists (
        select
        from kl_internal.resource_cache as object
        where p_types is null or object.type = any (p_types)
        order by object.type
        offset 10000
    );
end;
$$;
