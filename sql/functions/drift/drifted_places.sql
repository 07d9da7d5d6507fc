-- List the individual differences, called places, within a finding that covers a whole collection
-- or dynamic value. A place is a path, with a value that was gained or lost there. The path has no
-- indexes, because the elements may have shifted.
--
-- Example, from [{"name": "app", "image": "v1"}]:
--
--     the drifted value                                 its places
--     [{"name": "app", "image": "v2", "user": "root"}]  + [app].image v2, + [app].user root
--     [{"name": "app"}]                                 - [app].image v1
--
-- Each place is returned as a string that begins with t for gained (+), or f for lost (-).
-- p_ignored: a regular expression for the paths to leave out (kl_internal.ignored_pattern).
create or replace function kl_internal.drifted_places(
    p_old     jsonb,
    p_new     jsonb,
    p_schema  jsonb,
    p_ignored text
)
returns text[]
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    with places as (
        select leaf.path, leaf.value, bool_and(side.is_new) as is_gained
        from (values (p_old, false), (p_new, true)) as side (value, is_new)
        cross join kl_internal.leaves_of(kl_internal.plain_form(
            kl_internal.without_ignored(side.value, p_ignored), p_schema, p_arguments_only => true
        )) as leaf
        group by leaf.path, leaf.value
        having count(distinct side.is_new) = 1
    )
    select array(
        select concat_ws(' ', place.is_gained, place.path, place.value)
        from places as place
        -- If a value was replaced, list only the new value.
        where place.is_gained
            or place.path not in (select other.path from places as other where other.is_gained)
    );
$$;

-- Whether p_other still has at least one of the changes that lead from p_intended, the value before
-- the drift, to p_drifted.
create or replace function kl_internal.keeps_drift(
    p_intended jsonb,
    p_drifted  jsonb,
    p_other    jsonb,
    p_schema   jsonb,
    p_ignored  text
)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.drifted_places(p_intended, p_drifted, p_schema, p_ignored)
        && kl_internal.drifted_places(p_intended, p_other, p_schema, p_ignored);
$$;

-- The strings, numbers, Booleans and policy statements in a value, with their paths. Instead of a
-- list index, a path has the element's field "name", as in [app], or else [].
create or replace function kl_internal.leaves_of(p_value jsonb)
returns table (path text, value jsonb)
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    with recursive nested (path, value) as (
        select '', p_value
        union all
        select outer_value.path || inner_value.step, inner_value.value
        from nested as outer_value
        cross join lateral (
            select '.' || name, outer_value.value -> name
            from kl_internal.member_names(outer_value.value, null) as name
            union all
            select concat('[', item ->> 'name', ']'), item
            from jsonb_path_query(outer_value.value, 'strict $[*]', silent => true) as item
            union all
            select '.Statement', to_jsonb(statement::text)
            from jsonb_path_query(kl_internal.parsed_document(outer_value.value), '$.Statement[*]')
                as statement
        ) as inner_value (step, value)
    )
    select nested.path, nested.value
    from nested
    where jsonb_typeof(nested.value) in ('string', 'number', 'boolean')
        and (kl_internal.parsed_document(nested.value) ? 'Statement') is not true;
$$;
