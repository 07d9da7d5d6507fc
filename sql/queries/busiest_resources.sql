-- Which resources changed most often in the last 90 days?
-- contents: how often the resource was created or changed.
select
    h.state_name,
    h.address,
    count(*) as contents,
    max(h.created_at) as last_change_at
from kl.resource_changes as h
where h.action <> 'removed' and h.deposed_key is null and h.state_deleted_at is null
    and h.created_at >= now() - interval '90 days'
group by h.state_id, h.state_name, h.address
having count(*) > 1
order by contents desc, h.state_name, h.address
limit 50;
