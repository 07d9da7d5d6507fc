-- Which states have not been applied or refreshed for thirty days?
-- age: the time since the last apply or refresh. Null: there was none.
select
    f.state_name,
    f.last_write_at,
    f.last_apply_at,
    f.last_refresh_at,
    f.age
from kl.freshness as f
where f.age is null
    or f.age > interval '30 days'
order by f.age desc nulls first, f.state_name;
