-- How much has changed outside Terraform, by state?
-- As of the last refresh. older: drift that a later apply left unchanged.
select
    d.state_name,
    count(*) filter (where d.drift_kind = 'changed') as changed,
    count(*) filter (where d.drift_kind = 'deleted') as deleted,
    count(*) filter (where d.is_older) as older,
    max(d.detected_at) as last_detected_at,
    d.short_name
from kl.drift as d
where d.drift_kind in ('changed', 'deleted')
group by d.short_name, d.state_name
order by count(*) desc, d.short_name;
