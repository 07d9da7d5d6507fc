-- Every AWS object with the attribute tags_all has the tags owner and environment.
-- Each missing tag has its own row, so adding one leaves the message of the other unchanged.
with required (tags) as (
    values (string_to_array('owner environment', ' '))
),
missing as materialized (
    select
        r.state_id, r.state_name, r.address, r.provider, tag,
        r.resource_id is null and r.tags in ('{}', r.attributes -> 'tags') as may_lack_defaults
    from kl.planned_resources as r
    cross join unnest((select tags from required)) as tag
    where not r.tags ? tag  -- unknown or masked tags are null, so they are not missing
        and not r.tags ?& (select tags from required)  -- for speed
        and (r.attributes ? 'tags_all' or 'tags_all' = any (r.unknown_paths))
),
-- If one default tag is empty or unknown, a new object's plan shows none of them. The stored
-- objects of its provider tell which ones it will get.
default_tags as materialized (
    select distinct r.state_id, r.provider, tag
    from kl.inventory as r
    cross join jsonb_object_keys(r.tags) as tag
    where r.state_id = any (array(select state_id from missing where may_lack_defaults))
        and not r.attributes -> 'tags' ? tag and r.attributes -> 'tags' <> '"(sensitive value)"'
)
select m.state_name, m.address, format('the tag %s is missing', m.tag) as message
from missing as m
where (m.may_lack_defaults and (m.state_id, m.provider, m.tag) in (table default_tags)) is not true;
