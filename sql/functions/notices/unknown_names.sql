-- The warnings of kl.name_notices for names that occur in no object and in no known schema. p_path
-- is an attribute path that the statement reads, and p_objects has one example of each group of
-- similar objects. name_notices.sql describes both.

-- One warning for each type or LIKE pattern in p_types that is unknown. p_has_past: past objects
-- count, too. p_modes: the modes (managed, data) that the statement's views show. They matter
-- because many plural names, such as aws_iam_roles, exist only as data sources. p_visible: only the
-- states with one of these name prefixes count; null for all.
create or replace function kl_internal.describe_types(
    p_types       text[],
    p_environment text,
    p_visible     text[],
    p_has_past    boolean,
    p_modes       text[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew. A cached plan would keep an old value of kl.local, the setting that makes
-- views skip other databases.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_unknown text[] := array(
        select unnest(p_types)
        except
        select 'terraform_remote_state' where 'data' = any (p_modes)  -- it has no schema
        except
        select known.type
        from kl_internal.type_shapes as known
        where known.type = any (p_types) and known.mode = any (p_modes)
        except
        select pattern.text
        from unnest(p_types) as pattern (text)
        where pattern.text ~ '[%\\]' and (p_has_past or exists (
            select
            from kl_internal.type_shapes as known
            where known.type like pattern.text and known.mode = any (p_modes)
        ))
    );
    v_states  uuid[];
    v_used    text[];
begin
    if v_unknown = '{}' then
        return;
    end if;
    v_states := kl_internal.states_in_focus(p_environment, null, p_visible);
    v_unknown := array(
        select unnest(v_unknown)
        except
        select alike.type
        from kl_internal.object_groups(v_unknown, v_states) as alike
        where alike.mode = any (p_modes)
        except
        select cached.type from kl_internal.cached_blocks(v_unknown, v_states) as cached
        except
        select planned.type from kl_internal.plan_objects as planned
    );
    if v_unknown <> '{}' and p_has_past then
        v_unknown := array(
            select unnest(v_unknown)
            except
            select past.type
            from kl.resource_history as past
            where past.type = any (v_unknown) and past.mode = any (p_modes)
        );
    end if;
    if v_unknown = '{}' then
        return;
    end if;
    v_used := array(
        select alike.type
        from kl_internal.object_groups(null, v_states, p_counts => false) as alike
        where alike.mode = any (p_modes)
    );
    return query
    select format(
        case
            when named.type = 'terraform_remote_state' or exists (
                select from kl_internal.type_shapes as known where known.type = named.type
            ) then '%s is a data source, and this view has only managed objects%s'
            else 'no object and no known schema has the type %s%s'
        end,
        named.type,
        '; the nearest name is ' || kl_internal.suggest_type(named.type, v_used, p_modes)
    )
    from unnest(v_unknown) as named (type)
    where named.type !~ '[%\\]' or not exists (
        select
        from (
            select unnest(v_used)
            union all
            select cached.type from kl_internal.cached_blocks(null, v_states) as cached
            union all
            select planned.type from kl_internal.plan_objects as planned
        ) as known (type)
        where known.type like named.type
    )
    order by named.type;
end;
$$;

-- The warning for a path that no current object has, or null if the path may be right.
--
-- The path is followed through the example objects, any plan that is being checked, and the
-- schemas. The attempt that matches the most steps decides. So a path is not reported merely
-- because some other type lacks its first step.
-- p_has_data_sources, p_has_past: the statement also reads data sources, or past objects.
create or replace function kl_internal.describe_unknown_path(
    p_path             jsonb,
    p_objects          kl_internal.object_group[],
    p_state_ids        uuid[],
    p_has_data_sources boolean,
    p_has_past         boolean
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_named  constant text[] := kl_internal.strings_of(p_path -> 'types');
    v_steps  constant jsonb := p_path -> 'steps';
    v_types  constant text[] := coalesce(v_named, array(
        select distinct alike.type
        from unnest(p_objects) as alike
        where alike.attributes ? (v_steps ->> 0)
    ));
    v_result record;
begin
    with schemas as materialized (
        select known.*
        from kl_internal.known_shapes(v_types, p_state_ids, v_steps) as known
        where known.mode = 'managed' or p_has_data_sources
    ),
    walked as (
        select reached.*
        from unnest(p_objects) as alike
        cross join lateral kl_internal.follow_path(alike.attributes, p_path) as reached
        -- Ignore an object's outcome "open" (the key may belong to a map) if its type has a schema.
        -- Only a schema distinguishes a map from a single nested block.
        where reached.outcome <> 'open' or alike.type not in (select schemas.type from schemas)
        union all
        select reached.*
        from schemas
        cross join lateral kl_internal.follow_path(schemas.shape, p_path, true) as reached
        union all
        select reached.*
        from kl_internal.planned_examples(v_named) as example
        cross join lateral kl_internal.follow_path(example, p_path) as reached
        union all
        select 0, 'lacking', '{}' where v_named is null  -- there may be no object at all
    )
    select walked.depth, walked.outcome, jsonb_agg(walked.block) as blocks
    into v_result
    from walked
    group by walked.depth, walked.outcome
    order by walked.depth desc, array_position(
        '{found, masked, open, list, lacking, single, masked above, unset}', walked.outcome
    )
    limit 1;

    if not found or v_result.outcome not in ('list', 'lacking', 'single') then
        return null;
    elsif v_named is null and v_result.depth = 0
        and kl_internal.is_known_attribute(v_steps ->> 0, p_state_ids, p_has_data_sources)
    then
        return null;
    elsif v_result.outcome = 'list' then
        return kl_internal.describe_missing_index(p_path, v_result.depth, v_types, p_objects);
    elsif p_has_past and v_result.outcome = 'lacking' then
        if kl_internal.had_path(v_named, v_steps, v_result.depth) then
            return null;
        end if;
    end if;
    return kl_internal.describe_mistake(p_path, v_result.depth, v_result.outcome, v_result.blocks);
end;
$$;

-- Format the warning for a wrong path. p_depth is the number of valid steps, p_outcome is from
-- follow_path ("single" for a step into a scalar, or "lacking" for a missing key), and p_blocks has
-- the JSON objects that lack the next step. Their keys are the candidates for a suggestion.
create or replace function kl_internal.describe_mistake(
    p_path    jsonb,
    p_depth   integer,
    p_outcome text,
    p_blocks  jsonb
)
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_steps  constant jsonb := p_path -> 'steps';
    v_keys   constant text[] := kl_internal.strings_of(v_steps);
    v_whole  constant text := kl_internal.dotted_path(v_steps);
    v_parent constant text := kl_internal.dotted_path(v_steps, p_depth);
begin
    if p_outcome = 'single' then
        return format(
            '%s is a single value, so %s finds nothing; if it holds JSON, read'
                ' nullif(%I #>> %L, ''(sensitive value)'')::jsonb',
            v_parent, v_whole, coalesce(p_path ->> 'column', 'properties'),
            v_keys[coalesce((p_path ->> 'column_depth')::integer, 0) + 1:p_depth]
        );
    elsif p_depth > 0 and jsonb_typeof(v_steps -> p_depth) = 'number' then
        return format('%s is no list, so %s finds nothing; remove the index', v_parent, v_whole);
    end if;
    return format(
        'no object%s has the attribute %s; %s',
        ' of ' || kl_internal.first_names(kl_internal.strings_of(p_path -> 'types')),
        kl_internal.dotted_path(v_steps, p_depth + 1),
        coalesce(
            'the nearest name is ' || kl_internal.nearest_name(v_keys[p_depth + 1], array(
                select distinct jsonb_object_keys(block)
                from jsonb_array_elements(p_blocks) as block
            )),
            'the view type_attributes lists those that exist'
        )
    );
end;
$$;

-- Whether a past object had the first p_depth + 1 steps of a path. The caller has found that
-- current objects have only the first p_depth.
create or replace function kl_internal.had_path(p_types text[], p_steps jsonb, p_depth integer)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew. A cached plan would keep an old value of kl.local, the setting that makes
-- views skip other databases.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_start constant text[] := (kl_internal.strings_of(p_steps))[:p_depth + 1];
begin
    return exists (
        select
        from kl.resource_history as past
        where (p_types is null or past.type = any (p_types))
            and past.delete_version_no is not null and past.attributes #> v_start is not null
    );
end;
$$;

-- The attributes of one example object of each type in the setting kl.plan, which holds the plans
-- being checked. A plan omits attributes with unknown values, so they are added as null.
create or replace function kl_internal.planned_examples(p_types text[])
returns setof jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if current_setting('kl.plan', true) <> '' then
        return query
        select distinct on (planned.type) (
            select coalesce(jsonb_object_agg(split_part(path, '.', 1), null::jsonb), '{}')
            from unnest(planned.unknown_paths) as path
        ) || coalesce(planned.after, planned.before)
        from kl_internal.plan_objects as planned
        where (p_types is null or planned.type = any (p_types))
            and jsonb_typeof(coalesce(planned.after, planned.before)) = 'object';
    end if;
end;
$$;

-- Return the shapes of p_types from all known schemas. A shape is a schema reduced to attribute
-- names, nesting and sensitivity (see kl.import_provider_schemas). Only the nested blocks along the
-- path p_steps are included, because a whole shape can take half a megabyte.
create or replace function kl_internal.known_shapes(
    p_types     text[],
    p_state_ids uuid[],
    p_steps     jsonb
)
returns table (mode text, type text, shape jsonb)
language plpgsql stable rows 10
set search_path = pg_catalog, pg_temp
as $$
declare
    v_along jsonb := '"value"';
begin
    for v_no in reverse jsonb_array_length(p_steps) - 1 .. 0 loop
        v_along := jsonb_build_object(p_steps ->> v_no, v_along);
    end loop;
    return query
    select
        known.mode, known.type, kl_internal.shape_along(jsonb_array_elements(known.shapes), p_steps)
    from kl_internal.type_shapes as known
    where known.type = any (p_types)
    union all
    select 'managed', cached.type, kl_internal.block_shape(cached.block, v_along)
    from kl_internal.cached_blocks(p_types, p_state_ids) as cached;
end;
$$;

-- Return p_shape with everything off the path p_steps replaced by false, the shape of a scalar.
create or replace function kl_internal.shape_along(p_shape jsonb, p_steps jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    if p_steps = '[]' then
        return 'false';
    elsif jsonb_typeof(p_shape) = 'array' and p_shape <> '[]' then
        return jsonb_build_array(kl_internal.shape_along(
            p_shape -> 0,
            case jsonb_typeof(p_steps -> 0) when 'number' then p_steps - 0 else p_steps end
        ));
    elsif jsonb_typeof(p_shape) = 'object' then
        return (
            select coalesce(jsonb_object_agg(name, case name
                when p_steps ->> 0 then kl_internal.shape_along(p_shape -> name, p_steps - 0)
                else 'false'
            end), '{}')
            from jsonb_object_keys(p_shape) as name
        );
    end if;
    return p_shape;
end;
$$;

-- The provider schemas that refreshes have cached: the shared ones, and those that belong to the
-- states p_state_ids. A null p_types means all types. Inlined.
create or replace function kl_internal.cached_blocks(p_types text[], p_state_ids uuid[])
returns table (type text, block jsonb)
language sql stable
as $$
    select shared.type, shared.schema -> 'block'
    from kl_internal.resource_schemas as shared
    where p_types is null or shared.type = any (p_types)
    union all
    select own.type, own.schema -> 'block'
    from kl_internal.state_schemas as own
    where own.state_id = any (p_state_ids) and (p_types is null or own.type = any (p_types));
$$;

-- Whether any type in any known schema has a top-level attribute or block named p_name.
create or replace function kl_internal.is_known_attribute(
    p_name             text,
    p_state_ids        uuid[],
    p_has_data_sources boolean
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the planner expects an early match, and would unpack every schema
as $$
declare
    v_in_block constant jsonpath := format(
        '$ ? (@.attributes.name == %1$s || @.block_types.type_name == %1$s)', to_jsonb(p_name)
    );
begin
    return exists (
        select
        from kl_internal.type_shapes as known
        where (known.mode = 'managed' or p_has_data_sources)
            and jsonb_path_query_array(known.shapes, '$[*].keyvalue().key') ? p_name
    ) or exists (
        select
        from kl_internal.cached_blocks(null, p_state_ids) as cached
        where cached.block @? v_in_block
    );
end;
$$;
