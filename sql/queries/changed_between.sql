-- What changed in all states between two dates?
-- Set the dates in period. changes: attributes that differ, with secrets masked.
with period as (
    select
        date_trunc('day', now()) - interval '1 day' as since,
        now() as until
),
-- Sorted first, so that a row limit also limits how many versions are compared.
versions as (
    select v.state_id, v.state_name, v.version_no
    from period as p
    inner join kl.state_versions as v on v.created_at >= p.since and v.created_at < p.until
    order by v.state_name, v.version_no
)
select
    c.created_at,
    v.state_name,
    c.actor,
    c.change,
    c.address,
    c.changes
from versions as v
cross join lateral (
    select c.*
    from kl.resource_changes as c
    where c.state_id = v.state_id and c.version_no = v.version_no
    offset 0
) as c
order by v.state_name, v.version_no, c.path collate "C";
