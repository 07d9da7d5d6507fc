-- Kilolock warns if a query's result may be incomplete, for example because of masked values.
-- Computing the warnings must cost far less than the query, so it reads only one example object of
-- each *outline*. An outline consists of the attribute names and the positions of masked values,
-- which most objects of a type share. The index of resource_cache on type includes a digest of the
-- outline, so that index alone can count the objects of each outline.

-- The current objects of some states, grouped by type and outline, with one example for each group.
-- p_types: null for all. Each object in another database is its own group, and has no hidden_cause
-- (the reason why strings are masked as a precaution). If p_counts is false, a group's count and
-- states may cover only its example, which saves reading the whole index.
create or replace function kl_internal.object_groups(
    p_types     text[],
    p_state_ids uuid[],
    p_counts    boolean default true
)
returns setof kl_internal.object_group
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew, to use the index on type and the current value of kl.local (the setting that
-- makes views skip other databases).
set plan_cache_mode = force_custom_plan
set enable_nestloop = on  -- nested loops may have been turned off for the user's query
as $$
declare
    v_cached    uuid[];
    v_uncached  uuid[];
    v_elsewhere uuid[];
    v_counts    boolean;
begin
    -- Sort the states into three arrays: up to date in resource_cache, with some objects in
    -- cache_backlog, and stored in another database.
    select
        array_agg(state.id) filter (where backlog.state_id is null),
        array_agg(state.id) filter (where backlog.state_id is not null),
        array_agg(wanted.id) filter (where state.id is null)
    into v_cached, v_uncached, v_elsewhere
    from unnest(p_state_ids) as wanted (id)
    left join kl_internal.states as state on state.id = wanted.id
    left join (select distinct batch.state_id from kl_internal.cache_backlog as batch) as backlog
        on backlog.state_id = state.id;
    v_cached := array_remove(v_cached, null);
    v_counts := p_counts or coalesce(cardinality(v_cached), 0) <= 3;

    return query
    select
        example.mode, alike.type, alike.objects, alike.state_ids, example.attributes,
        example.hidden_cause, example.hidden_attributes
    from (
        select * from kl_internal.counted_outlines(p_types, v_cached) where v_counts
        union all
        select * from kl_internal.present_outlines(p_types, v_cached) where not v_counts
        union all
        select object.type, object.outline, count(*), array_agg(distinct object.state_id)
        from kl_internal.fresh_cache as object
        where v_uncached is not null and object.state_id = any (v_uncached)
            and (p_types is null or object.type = any (p_types))
        group by object.type, object.outline
    ) as alike
    cross join lateral (
        select object.mode, object.attributes, object.hidden_cause, object.hidden_attributes
        from kl_internal.fresh_cache as object
        where (object.type, object.outline, object.state_id)
            = (alike.type, alike.outline, alike.state_ids[1])
        limit 1
    ) as example;

    if v_uncached is not null then
        return query
        select
            object.mode, object.type, count(*), array_agg(distinct object.state_id),
            (array_agg(object.attributes))[1], min(object.hidden_cause),
            (array_agg(object.hidden_attributes))[1]
        from kl_internal.uncached_resources as object
        where object.state_id = any (v_uncached)
            and (p_types is null or object.type = any (p_types))
        group by object.mode, object.type, object.outline;
    end if;
    if v_elsewhere is not null then
        return query
        select
            object.mode, object.type, 1::bigint, array[object.state_id], object.attributes,
            null, null::jsonb
        from kl_internal.secured_resources as object
        where object.state_id = any (v_elsewhere)
            and (p_types is null or object.type = any (p_types));
    end if;
end;
$$;

-- The cached objects of some states, counted by type and outline. Inlined.
create or replace function kl_internal.counted_outlines(p_types text[], p_state_ids uuid[])
returns table (type text, outline uuid, objects bigint, state_ids uuid[])
language sql stable
as $$
    select counted.type, counted.outline, sum(counted.objects)::bigint, array_agg(counted.state_id)
    from (
        select object.type, object.outline, object.state_id, count(*) as objects
        from kl_internal.resource_cache as object
        where (p_types is null or object.type = any (p_types))
            -- With three states or fewer, filter by state here, so that an index can be used. This
            -- affects only speed, because the outer WHERE always filters by state.
            and (cardinality(p_state_ids) > 3 or object.state_id = any (p_state_ids))
        group by object.type, object.outline, object.state_id
        offset 0  -- tests the state once for each group, and not for each object
    ) as counted
    where counted.state_id = any (p_state_ids)
    group by counted.type, counted.outline;
$$;

-- Like counted_outlines, but finds only one object of each outline, and reports the count 1. It
-- skips from one outline in the index to the next. Inlined.
create or replace function kl_internal.present_outlines(p_types text[], p_state_ids uuid[])
returns table (type text, outline uuid, objects bigint, state_ids uuid[])
language sql stable
as $$
    with recursive outlines (type, outline) as (
        (
            select object.type, object.outline
            from kl_internal.resource_cache as object
            order by object.type, object.outline
            limit 1
        )
        union all
        select later.*
        from outlines as earlier
        cross join lateral (
            select object.type, object.outline
            from kl_internal.resource_cache as object
            where (object.type, object.outline) > (earlier.type, earlier.outline)
            order by object.type, object.outline
            limit 1
        ) as later
    )
    select alike.type, alike.outline, 1::bigint, array[seen.state_id]
    from outlines as alike
    cross join lateral (
        select object.state_id
        from kl_internal.resource_cache as object
        where object.type = alike.type and object.outline = alike.outline
            -- "is true" keeps the planner from making a separate index lookup for each state.
            and (object.state_id = any (p_state_ids)) is true
        order by object.state_id
        limit 1
    ) as seen
    where p_types is null or alike.type = any (p_types);
$$;

-- Return the IDs of the unencrypted states that the caller may read, for kl_internal.object_groups.
-- Each argument that is not null narrows the result: p_environment to one environment, p_names to
-- these state names, and p_visible to names with one of these prefixes.
create or replace function kl_internal.states_in_focus(
    p_environment text,
    p_names       text[],
    p_visible     text[] default null
)
returns uuid[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew. A cached plan would keep an old value of kl.local, the setting that makes
-- views skip other databases.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_environment text;
begin
    if p_environment is not null then
        v_environment := (kl_internal.named_environment(p_environment)).public_id;
    end if;
    return array(
        select state.state_id
        from kl_internal.secured_states as state
        where not state.encrypted
            and (v_environment is null or state.env_public_id = v_environment)
            and (p_names is null or state.state_name = any (p_names))
            and (p_visible is null or kl_internal.ended_name(state.state_name) ^@ any (p_visible))
    );
end;
$$;

-- Return the digest of an object's outline: its attribute names, the names in its first level of
-- nested blocks, and the positions of its masked values. Map keys do not count as names. Deeper
-- blocks are skipped to save time, because this runs for every cached object. p_hidden_cause and
-- p_hidden_attributes say why and where strings are masked as a precaution (masking/contents.sql).
create or replace function kl_internal.outline_of(
    p_mode              text,
    p_attributes        jsonb,
    p_hidden_cause      text,
    p_hidden_attributes jsonb
)
returns uuid
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_mask   constant text := '(sensitive value)';
    v_names  text;
    v_masked text;
begin
    if jsonb_typeof(p_attributes) = 'object' then
        select string_agg(
            case jsonb_typeof(p_attributes -> name -> 0)
                when 'object'
                    then name || array(select jsonb_object_keys(p_attributes -> name -> 0))::text
                else name
            end,
            ','
        )
        into v_names
        from jsonb_object_keys(p_attributes) as name;
    end if;
    -- Add the positions of masked values. Skip the attributes in p_hidden_attributes, because their
    -- masks cause no warning besides the one for p_hidden_cause. If there is a cause but no list of
    -- attributes, any attribute may be affected, so skip all.
    if v_names is not null and (p_hidden_cause is null or p_hidden_attributes is not null)
        and strpos(p_attributes::text, v_mask) > 0
    then
        -- Identify a masked value inside a block or a map by its key, which is the last quoted word
        -- before the mask in the JSON text.
        select string_agg(
            concat(field.key, field.value = v_mask, split_part(before.text, '"', -3)), ','
        )
        into v_masked
        from jsonb_each_text(p_attributes) as field
        cross join lateral unnest(
            trim_array(string_to_array(field.value || ' ', v_mask), 1)
        ) as before (text)
        where strpos(field.value, v_mask) > 0 and (p_hidden_attributes ? field.key) is not true;
    end if;
    return kl_internal.text_digest(
        concat_ws(' ', p_mode, p_hidden_cause, p_hidden_attributes, v_names, v_masked)
    );
end;
$$;
