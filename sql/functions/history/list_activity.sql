-- Find one page of kl.activity, at a cost that depends on the size of the page, and not on the
-- length of the history or the number of other states. A query on the view cannot promise that,
-- because its limit does not reach the planner behind the security barrier.
--
-- Changes are ordered by their key: created_at, state_id and version_no. A caller that searches all
-- states follows one index in that order. For any other, most entries of that index may belong to
-- other states, so the function merges the histories of the searched states instead.

create or replace function kl.list_activity(
    p_prefix           text default '',
    p_author           text default null,
    p_since            timestamptz default null,
    p_until            timestamptz default null,
    p_limit            integer default 100,
    p_until_state_id   uuid default null,
    p_until_version_no bigint default null,
    p_as_of            timestamptz default null
)
returns setof kl.activity
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_prefix constant text := coalesce(p_prefix, '');
    v_search constant kl_internal.activity_search := (
        p_author, coalesce(p_since, '-infinity'), coalesce(p_as_of, 'infinity'), p_limit
    );
    -- No state has the nil UUID, so by default the changes at exactly p_until are excluded.
    v_before constant kl_internal.change_key := (
        coalesce(p_until, 'infinity'),
        coalesce(p_until_state_id, '00000000-0000-0000-0000-000000000000'),
        coalesce(p_until_version_no, 0)
    );
    v_keys   kl_internal.change_key[];
begin
    perform kl_internal.require_permission('state:view');
    perform kl_internal.require_connected();
    if (p_limit >= 0) is not true then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'the limit must be 0 or more';
    end if;

    if v_prefix = '' and exists (
        select from kl_internal.readable_places() as readable where '' = any (readable.prefixes)
    ) then
        v_keys := kl_internal.latest_of_all_states(v_search, v_before);
    else
        v_keys := kl_internal.latest_of_states(v_search, v_before, array(
            select distinct state.id
            from kl_internal.searched_places(v_prefix) as place
            cross join lateral unnest(place.prefixes) as prefix (name)
            cross join lateral kl_internal.states_under(place.environment_id, prefix.name)
                as state (id)
        ));
    end if;

    return query
    select described.*
    from unnest(v_keys) as latest
    cross join lateral (
        select save.*
        from kl_internal.described_saves as save
        where save.state_id = latest.state_id and save.version_no = latest.version_no
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as described
    union all
    select remote.*
    from kl_internal.placed_environments as placed
    join kl_internal.searched_places(v_prefix) as place on place.environment_id = placed.id
    cross join lateral kl_internal.latest_elsewhere(
        v_search, v_before, placed.public_id, place.prefixes
    ) as remote
    order by created_at desc, state_id desc, version_no desc
    limit p_limit;
end;
$$;

comment on function kl.list_activity(
    text, text, timestamptz, timestamptz, integer, uuid, bigint, timestamptz
) is
'List the latest changes of all states that the caller may see, newest first, as in kl.activity.

p_prefix: the start of state_name, or ws_.../env_.../ and that start. p_author: the exact value of
author. p_since is inclusive, and p_until is exclusive. For the next page, pass created_at, state_id
and version_no of the last row as p_until, p_until_state_id and p_until_version_no. A running apply
moves to the top with each save. To keep its place, pass the time of the first page as p_as_of; this
has no effect on environments in other databases.
Raises: KL001, KL101, KL102.
Tags: analysts, report.';

-- The prefixes of the state names to search in each environment: those that start with p_prefix,
-- and that the caller may read. An environment without any has no row.
create or replace function kl_internal.searched_places(p_prefix text)
returns table (environment_id uuid, prefixes text[])
language sql stable rows 5
set search_path = pg_catalog, pg_temp
as $$
    select environment.id, array_agg(
        case when granted.prefix ^@ asked.prefix then granted.prefix else asked.prefix end
    )
    from kl_internal.readable_places() as readable
    cross join kl_internal.environments as environment
    join kl_internal.workspaces as workspace on workspace.id = environment.workspace_id
    cross join lateral concat(workspace.public_id, '/', environment.public_id, '/')
        as qualifier (prefix)
    cross join lateral (
        select case
            when p_prefix ^@ qualifier.prefix then substr(p_prefix, length(qualifier.prefix) + 1)
            else p_prefix
        end
    ) as asked (prefix)
    cross join lateral (
        select unnest(readable.prefixes)
        union all
        select substr(placed.prefix, length(environment.id::text) + 1)
        from unnest(readable.placed_prefixes) as placed (prefix)
        where placed.prefix ^@ environment.id::text
    ) as granted (prefix)
    where granted.prefix ^@ asked.prefix or asked.prefix ^@ granted.prefix
    group by environment.id;
$$;

-- The IDs of the states whose names start with p_prefix, including deleted ones.
create or replace function kl_internal.states_under(p_environment_id uuid, p_prefix text)
returns setof uuid
language plpgsql stable rows 10
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- only a constant prefix becomes an index range
as $$
begin
    return query
    select state.id
    from kl_internal.states as state
    where state.environment_id = p_environment_id
        -- The index has the names without the end mark (core/state_prefixes.sql).
        and state.name collate "C" ^@ rtrim(p_prefix, kl_internal.ended_name(''))
        and kl_internal.ended_name(state.name) ^@ p_prefix;
end;
$$;

-- The keys of the changes that match p_search and precede p_before. Inlined.
-- p_has_author: whether p_search has an author. The planner must know that to choose the index.
create or replace function kl_internal.matching_changes(
    p_search     kl_internal.activity_search,
    p_before     kl_internal.change_key,
    p_has_author boolean
)
returns setof kl_internal.change_key
language sql stable
as $$
    select save.created_at, save.state_id, save.version_no
    from kl_internal.authored_saves as save
    where save.created_at between p_search.since and p_before.created_at
        and (save.created_at, save.state_id, save.version_no)
            < (p_before.created_at, p_before.state_id, p_before.version_no)
        and (
            not p_has_author
            -- The index has only the start of an author, whose length is not limited.
            or left(save.author, 200) = left(p_search.author, 200)
                and save.author = p_search.author
        )
        and kl_internal.ends_change(save.state_id, save.version_no, p_search.as_of);
$$;

-- The keys of the latest matching changes of all states in this database.
create or replace function kl_internal.latest_of_all_states(
    p_search kl_internal.activity_search,
    p_before kl_internal.change_key
)
returns kl_internal.change_key[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_sort = off  -- forces an index that has the order, whatever the row estimates
set plan_cache_mode = force_custom_plan  -- the index depends on whether an author is given
as $$
begin
    return array(
        select (change.created_at, change.state_id, change.version_no)::kl_internal.change_key
        from kl_internal.matching_changes(p_search, p_before, p_search.author is not null) as change
        order by change.created_at desc, change.state_id desc, change.version_no desc
        limit p_search.max_rows
    );
end;
$$;

-- The keys of the latest matching changes of some states. Each state offers its latest change as a
-- candidate. The newest candidate is taken, and its state offers the change before it. That needs
-- one lookup for each state, and one for each row of the result.
create or replace function kl_internal.latest_of_states(
    p_search    kl_internal.activity_search,
    p_before    kl_internal.change_key,
    p_state_ids uuid[]
)
returns kl_internal.change_key[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_candidates kl_internal.change_key[];  -- newest first
    v_taken      kl_internal.change_key[] := '{}';
begin
    v_candidates := array(
        select change
        from unnest(p_state_ids) as state (id)
        cross join lateral kl_internal.previous_change(p_search, p_before, state.id) as change
        order by change desc
        limit p_search.max_rows
    );
    while v_candidates <> '{}' and cardinality(v_taken) < p_search.max_rows loop
        v_taken := v_taken || v_candidates[1];
        v_candidates := array(
            select candidate from unnest(v_candidates[2:]) as candidate
            union all
            select change
            from kl_internal.previous_change(p_search, v_candidates[1], v_candidates[1].state_id)
                as change
            order by 1 desc
        );
    end loop;
    return v_taken;
end;
$$;

-- The key of a state's latest matching change before p_before, if it has one.
create or replace function kl_internal.previous_change(
    p_search   kl_internal.activity_search,
    p_before   kl_internal.change_key,
    p_state_id uuid
)
returns setof kl_internal.change_key
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
set enable_sort = off  -- forces an index that has the order, whatever the row estimates
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    -- Each statement keeps its own plan, with its own index.
    if p_search.author is null then
        return query
        select change.*
        from kl_internal.matching_changes(p_search, p_before, false) as change
        where change.state_id = p_state_id
        order by change.created_at desc, change.version_no desc
        limit 1;
    else
        return query
        select change.*
        from kl_internal.matching_changes(p_search, p_before, true) as change
        where change.state_id = p_state_id
        order by change.created_at desc, change.version_no desc
        limit 1;
    end if;
end;
$$;

-- The latest matching changes of an environment in another database, from its foreign table
-- (connect_databases.sql). p_prefixes must have only prefixes that the caller may read.
create or replace function kl_internal.latest_elsewhere(
    p_search   kl_internal.activity_search,
    p_before   kl_internal.change_key,
    p_server   text,
    p_prefixes text[]
)
returns setof kl.activity
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_sort = off  -- the other database must sort, or it would describe all of its changes
as $$
declare
    v_table constant regclass := format('%I.activity', 'kl_' || p_server)::regclass;
begin
    -- postgres_fdw cannot send a comparison of rows.
    return query execute format(
        'select * from %s where kl_internal.ended_name(state_name) ^@ any ($1)'
            ' and ($2 is null or author = $2)'
            ' and created_at between $3 and $4'
            ' and (created_at < $4 or state_id < $5 or state_id = $5 and version_no < $6)'
            ' order by created_at desc, state_id desc, version_no desc limit $7',
        v_table
    ) using
        p_prefixes, p_search.author, p_search.since, p_before.created_at, p_before.state_id,
        p_before.version_no, p_search.max_rows;
end;
$$;
