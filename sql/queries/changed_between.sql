-- What changed in all states between two dates?
-- Set the dates in period. changes: attributes that differ, with secrets masked.
with period as (
    select
        date_trunc('day', now()) - interval '1 day' as since,
        now() as until
),
-- Sorted first, so that a row limit also limits how many states are compared.
written as (
    select v.state_id, v.state_name, min(v.created_at) as first_at, max(v.created_at) as last_at
    from period as p
    inner join kl.state_versions as v on v.created_at >= p.since and v.created_at < p.until
    group by v.state_id, v.state_name
    order by v.state_name
)
select
    c.created_at,
    w.state_name,
    c.actor,
    c.change,
    c.address,
    c.changes
from written as w
cross join lateral (
    select c.created_at, c.actor, c.change, c.address, c.changes, c.version_no, c.path
    from kl.resource_changes as c
    where c.state_id = w.state_id and c.created_at between w.first_at and w.last_at
    offset 0
) as c
order by w.state_name, c.version_no, c.path collate "C";
