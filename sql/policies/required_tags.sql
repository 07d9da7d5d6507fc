-- Every AWS object with the attribute tags_all has the tags owner and environment.
-- Each missing tag has its own row, so adding one leaves the message of the other unchanged.
-- A tag may have an empty value, so this reads attributes instead of properties.
--
-- Limits:
-- - An object is reported if its plan lacks the default tags. That can happen if a default tag is
--   unknown, or is empty in a new state.
-- - Sensitive tags pass, and aws_autoscaling_group is not checked.
with required (tags) as (
    values (string_to_array('owner environment', ' '))
),
missing as materialized (
    select
        object.state_id, object.state_name, object.address, object.provider, tag,
        object.tags is null and not object.attributes ? 'tags_all' as has_unknown_defaults,
        object.tags in ('{}', object.attributes -> 'tags') as shows_no_defaults,
        object.resource_id is null as is_new
    from kl.planned_resources as object
    -- One empty or unknown value makes the column tags null, but the keys may still be known.
    cross join lateral (
        select case
            when object.is_planned and object.tags_status = 'unknown' then nullif(
                coalesce(object.attributes -> 'tags_all', object.attributes -> 'tags'),
                '"(sensitive value)"'
            )
            else object.tags
        end
    ) as visible (tags)
    cross join unnest((select tags from required)) as tag
    where not visible.tags ? tag  -- unknown or masked tags are null, so they are not missing
        and not visible.tags ?& (select tags from required)  -- for speed
        and not object.unknown_paths && array['tags.' || tag, 'tags_all.' || tag]
        and (object.attributes ? 'tags_all' or 'tags_all' = any (object.unknown_paths))
),
-- If one tag is empty or unknown, an object's plan may show no default tags. The other objects of
-- its provider tell which ones it will get.
others as materialized (
    select stored.state_name, stored.provider, stored.tags, stored.attributes -> 'tags' as own_tags
    from kl.planned_resources as stored
    where not stored.is_planned and stored.attributes ? 'tags_all' and stored.state_id = any (array(
        select state_id from missing where is_new and shows_no_defaults or has_unknown_defaults
    ))
    union
    select
        change.state_name, change.provider, side.attributes -> 'tags_all',
        side.attributes -> 'tags'
    from kl.planned_changes as change
    cross join lateral (
        values (change.attributes), (change.previous_attributes)
    ) as side (attributes)
),
examples as materialized (
    select * from others where jsonb_typeof(tags) = 'object' and own_tags <> '"(sensitive value)"'
),
default_tags as (
    select distinct example.state_name, example.provider, tag
    from examples as example
    cross join jsonb_object_keys(example.tags) as tag
    where not example.own_tags ? tag
),
-- An existing object tells that itself: its refresh moves each former default tag to its own tags.
kept_defaults as (
    select change.state_name, change.address, tag
    from kl.planned_changes as change
    cross join unnest((select tags from required)) as tag
    where 'tags_all' = any (change.unknown_paths)
        and change.previous_attributes -> 'tags_all' ? tag
        and not change.previous_attributes -> 'tags' ? tag
)
select state_name, address, format('the tag %s is missing', tag) as message
from missing
where case
    when shows_no_defaults and (state_name, address, tag) in (table kept_defaults) then false
    when (is_new and shows_no_defaults or has_unknown_defaults)
        and (state_name, provider, tag) in (table default_tags) then false
    when has_unknown_defaults  -- without an example, only the apply can tell
        then (state_name, provider) in (select state_name, provider from examples)
    else true
end;
